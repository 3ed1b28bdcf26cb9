//! The default mode: through the API server.

use super::{UndeleteArgs, render, write_until_interrupted};
use crate::{
    context::{CommandContext, block_on},
    loss::on_loss,
    output::escape_to_one_line,
    report::{Exit, Failure},
    selection::suggest,
};
use etcd_schema::KeyValue;
use history::RestorePoint;
use inspect::{Selection, View};
use std::{env, path::PathBuf, sync::Once};
use tokio::sync::OnceCell;
use undelete::{
    Action, Backup, LiveRevision, Plan, Target, Warning,
    api::{Client, dry_run, execute, find_added, find_lost, read_live, read_revision, record_undo},
};

/// Words in the API server's errors, and the way out where repeating alone would not help.
const FAILURE_HINTS: [(&str, &str); 4] = [
    (render::ACCESS_DENIED, render::WAY_IN),
    (
        "failed calling webhook",
        "if a webhook blocks its own server, set its failurePolicy to Ignore until that server \
         runs, or bypass it with `lifeboat undelete --raw`",
    ),
    (
        "conversion webhook for",
        "a custom resource in an older version needs its CRD's conversion webhook: wait until that \
         runs, or restore it first",
    ),
    (
        "violates PodSecurity",
        "a Pod may be older than its namespace's pod-security.kubernetes.io/enforce label: lower \
         the label until the Pod is restored",
    ),
];

/// Returns and reports this control plane's kubeconfig, if kubectl would find no configuration.
pub(super) fn find_admin_kubeconfig(context: &CommandContext) -> Option<PathBuf> {
    let is_set = |name| context.variables.get(name).is_some();
    let has_own = ["KUBECONFIG", "KUBERNETES_SERVICE_HOST"].into_iter().any(is_set)
        || env::home_dir().is_some_and(|it| it.join(".kube/config").exists());
    let file = hosts::platform::default_admin_kubeconfigs().find(|it| !has_own && it.exists())?;
    static REPORTED: Once = Once::new();
    REPORTED.call_once(|| info_line!("using this host's admin kubeconfig, {}", file.display()));
    Some(file)
}

impl UndeleteArgs {
    pub(super) fn write_through_api(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(), Failure> {
        // Loaded on first use, so that plain etcd keys are reported before a missing kubeconfig.
        let client = OnceCell::new();
        let name = self.context.as_deref();
        let file = || self.kubeconfig.clone().or_else(|| find_admin_kubeconfig(context));
        let connect =
            || client.get_or_try_init(async || Client::new(file().as_deref(), name).await);
        let find = async |view: &View, keys: &[KeyValue<'_>]| -> Result<_, Failure> {
            if keys.iter().all(|kv| view.locate(kv.key).is_none()) {
                return Ok(None);
            }
            Ok(Some(find_lost(connect().await?, view, keys).await?))
        };
        block_on(async {
            let inspector = self.open_source(context).await?;
            let read = async || match connect().await {
                Ok(client) => Ok(read_revision(client).await?),
                Err(_) => Ok(LiveRevision::NotConsulted),
            };
            let lag = self.wait_for_history(&inspector, read).await?;
            let (states, before_deletion) = self.choose_states(&inspector, selection, find).await?;
            let (mut backup, source) = self.read_backup(&states, selection)?;
            let client = connect().await?;
            let live = read_live(client, &mut backup).await?;
            let mut plan = undelete::plan(&backup, &live, self.replace, source, client.target());
            plan.add_lag(lag);
            backup.check_decrypted(&plan)?;
            dry_run(client, (&backup, &live), &mut plan).await?;
            if self.since.is_none() && self.to_namespace.is_none() {
                plan.warnings.extend(find_added(client, &states[0].view, selection).await?);
            }
            if let Some(at) = before_deletion.filter(|_| plan.only_replaces()) {
                render::print_plan(context, &plan, self.dry_run)?;
                return Err(refuse_old_state(&at));
            }
            if !self.approve(context, &plan)? {
                return Ok(());
            }
            carry_out(context, client, &backup, &plan, self.yes && name.is_none()).await
        })
    }
}

/// Writes an approved plan, and reports the result. It is unattended if the user has neither seen
/// the plan nor named the cluster.
pub(super) async fn carry_out(
    context: &CommandContext,
    client: &Client,
    backup: &Backup,
    plan: &Plan,
    is_unattended: bool,
) -> Result<(), Failure> {
    if is_unattended {
        check_cluster_is_meant(plan)?;
    }
    let report = write_until_interrupted(plan, execute(client, backup, plan, on_loss())).await;
    if let Err(cause) = record_undo(client, plan, report.as_ref().ok()).await {
        let cause = escape_to_one_line(&cause);
        info_line!("note: cannot record this undo, so it may be listed in parts: {cause}");
    }
    let report = report?;
    render::print_warnings(&report.warnings);
    for (label, objects) in [("failed", &report.failures), ("not as before", &report.differences)] {
        for found in objects {
            let line = format!("{}: {}", found.object, found.cause);
            stderr_line!("{label}: {}", escape_to_one_line(&line));
        }
    }
    let differing = report.differences.len();
    let restored = report.restored.saturating_sub(differing);
    let text = render::describe_restored(restored, plan, &report.warnings, "objects");
    render::print_outcome(context, plan, &report, &text)?;
    if report.failures.is_empty() {
        render::print_next_steps(plan);
        render::check_result(plan)?;
        return check_read_back(plan, differing);
    }
    let mut help = format!("fix the causes, and {}", render::describe_repetition(plan));
    if !backup.is_undo {
        help += "\nhelp: to edit an object first, write it to a file with --as-manifests DIR";
    }
    for (words, hint) in FAILURE_HINTS {
        if report.failures.iter().any(|failure| failure.cause.contains(words)) {
            help += &format!("\nhelp: {}", suggest(hint));
        }
    }
    let message = format!("{} of {} objects failed", report.failures.len(), plan.changes());
    Err(Failure::new(Exit::Failed, message, help))
}

fn check_read_back(plan: &Plan, differing: usize) -> Result<(), Failure> {
    let subject = match differing {
        0 => return Ok(()),
        1 => "1 object is".to_owned(),
        _ => format!("{differing} objects are"),
    };
    let mut help = format!(
        "check for an admission webhook, a controller such as Argo CD, a changed CRD or an \
         immutable field; to see what still differs, {}",
        render::describe_repetition(plan)
    );
    if plan.warnings.iter().any(|warning| matches!(warning, Warning::AddressMayChange { .. })) {
        help.insert_str(
            0,
            "if an external address has changed, update DNS or request the old one\nhelp: ",
        );
    }
    let message = format!("{subject} not as before, although the API server accepted all writes");
    Err(Failure::new(Exit::Refused, message, help))
}

/// Without a prompt, nobody reads the plan's warning before the objects are written.
fn check_cluster_is_meant(plan: &Plan) -> Result<(), Failure> {
    // A Pod has no current context that could be the wrong one, and no way to name one.
    let is_in_pod = matches!(plan.target, Target::ApiServer { context: None, .. });
    let is_doubtful = match is_in_pod {
        true => {
            let overwrites = plan.entries.iter().any(|it| it.action == Action::Replace);
            plan.is_for_other_cluster() && overwrites
        }
        false => {
            plan.may_be_for_other_cluster() && (plan.changes() > 0 || plan.source.change.is_some())
        }
    };
    if !is_doubtful {
        return Ok(());
    }
    let verb = if plan.is_for_other_cluster() { "is not" } else { "may not be" };
    Err(Failure::new(
        Exit::Refused,
        format!("refusing to write to a cluster that {verb} the one that was backed up"),
        "name the intended cluster with --context NAME; nothing was changed",
    ))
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
