//! The default mode: through the API server.

use super::{UndeleteArgs, render, write_until_interrupted};
use crate::{
    context::CommandContext,
    output::escape_to_one_line,
    report::{Exit, Failure},
};
use etcd_schema::KeyValue;
use history::RestorePoint;
use inspect::{Selection, View};
use tokio::sync::OnceCell;
use undelete::{
    Action,
    api::{Client, count_lost, execute, read_live},
};

impl UndeleteArgs {
    pub(super) fn write_through_api(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(), Failure> {
        // Loaded on first use, so that plain etcd keys are reported before a missing kubeconfig.
        let client = OnceCell::new();
        let (file, name) = (self.kubeconfig.as_deref(), self.context.as_deref());
        let connect = || client.get_or_try_init(|| Client::new(file, name));
        let count = async |view: &View, keys: &[KeyValue<'_>]| -> Result<_, Failure> {
            if keys.iter().all(|kv| view.locate(kv.key).is_none()) {
                return Ok(None);
            }
            Ok(Some(count_lost(connect().await?, view, keys).await?))
        };
        context.block_on(async {
            let (view, before_deletion) = self.choose_view(selection, count).await?;
            let (mut backup, source) = self.read_backup(&view, selection)?;
            let client = connect().await?;
            let live = read_live(client, &mut backup).await?;
            let plan = undelete::plan(&backup, &live, self.replace, source, client.target());
            backup.check_decrypted(&plan)?;
            if let Some(at) = before_deletion.filter(|_| plan.only_replaces()) {
                render::print_plan(context, &plan, self.dry_run)?;
                let refusal = refuse_old_state(&at);
                if self.dry_run {
                    refusal.warn();
                    return Ok(());
                }
                return Err(refusal);
            }
            if !self.approve(context, &plan)? {
                return Ok(());
            }
            let replaces = plan.entries.iter().any(|entry| entry.action == Action::Replace);
            if replaces && plan.is_for_other_cluster() && self.yes && name.is_none() {
                return Err(Failure::new(
                    Exit::Refused,
                    "refusing to overwrite objects in a cluster other than the one that was backed up",
                    "if this is the right cluster, name it with --context NAME; nothing was changed",
                ));
            }
            let report = write_until_interrupted(execute(client, &backup, &plan)).await?;
            render::print_warnings(&report.warnings);
            for failure in &report.failures {
                let line = format!("{}: {}", failure.object, failure.cause);
                stderr_line!("failed: {}", escape_to_one_line(&line));
            }
            let text = render::describe_restored(report.restored, &plan, "objects");
            render::print_outcome(context, &plan, &report, &text)?;
            if report.failures.is_empty() {
                return render::check_problems(&plan);
            }
            Err(Failure::new(
                Exit::Failed,
                format!("{} of {} objects failed", report.failures.len(), plan.changes()),
                "fix the causes and repeat the command, which continues this run; to edit an \
                 object first, write it to a file with --as-manifests DIR",
            ))
        })
    }
}

/// Nothing is missing, so the deletion was undone, and the state before it may be of any age.
fn refuse_old_state(at: &RestorePoint) -> Failure {
    Failure::new(
        Exit::Refused,
        "refusing to overwrite objects with their state before a deletion that is already undone; \
         nothing was changed",
        format!(
            "to confirm this state, pass --at {}; to choose another, find its --at with `lifeboat \
             inspect versions`, or pass --at latest",
            hosts::quote(&at.to_string())
        ),
    )
}
