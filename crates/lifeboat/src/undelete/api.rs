//! The default mode: through the API server.

use super::{UndeleteArgs, render};
use crate::{
    context::CommandContext,
    output::escape_to_one_line,
    report::{Exit, Failure},
};
use inspect::Selection;
use undelete::api::{Client, execute, read_live};

impl UndeleteArgs {
    pub(super) fn write_through_api(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(), Failure> {
        let (backup, source) = self.read_backup(context, selection)?;
        context.block_on(async {
            let client = Client::new(self.kubeconfig.as_deref(), self.context.as_deref()).await?;
            let live = read_live(&client, &backup).await?;
            let plan = undelete::plan(&backup, &live, self.replace, source, client.target());
            if !self.approve(context, &plan)? {
                return Ok(());
            }
            let report = execute(&client, &backup, &plan).await?;
            render::print_warnings(&report.warnings);
            for failure in &report.failures {
                let line = format!("{}: {}", failure.object, failure.cause);
                stderr_line!("failed: {}", escape_to_one_line(&line));
            }
            let text = match plan.changes() {
                0 => "Nothing to restore.\n".to_owned(),
                changes => format!("Restored {} of {changes} objects.\n", report.restored),
            };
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
