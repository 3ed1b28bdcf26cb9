//! `doctor --fix`: the plan, its confirmation, the backup, and the fixes.

use super::Doctor;
use crate::{
    confirm::confirm,
    interrupt::Interrupt,
    output::{Format, escape_to_one_line},
    report::{Exit, Failure},
    selection::suggest,
};
use doctor::{Diagnosis, Examination};

/// The backup's own hints name flags that only `lifeboat backup` has.
const BACKUP_HINT: &str = "the backup connects from this machine, with the config file or the \
    connection flags (--cacert, --cert, --key, --user); \
    correct those, or take it with `lifeboat backup` and pass --no-backup";

#[derive(Default, serde::Serialize)]
pub(super) struct FixOutcome {
    actions: Vec<String>,
    pub(super) applied: bool,
    /// Why the plan was not started or not completed.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip)]
    pub(super) failure: Option<Failure>,
}

impl Doctor<'_> {
    pub(super) async fn fix(&self, examination: &Examination, diagnosis: &Diagnosis) -> FixOutcome {
        let mut outcome = FixOutcome::default();
        let failure = self.try_fix(examination, diagnosis, &mut outcome).await.err();
        FixOutcome { error: failure.as_ref().map(ToString::to_string), failure, ..outcome }
    }

    async fn try_fix(
        &self,
        examination: &Examination,
        diagnosis: &Diagnosis,
        outcome: &mut FixOutcome,
    ) -> Result<(), Failure> {
        let plan = examination.plan_fixes(diagnosis);
        outcome.actions.clone_from(&plan.actions);
        if plan.actions.is_empty() {
            return self.print("\nNothing was changed: no safe fix applies.\n");
        }
        let without_backup = |failure: &Failure| Failure {
            exit: failure.exit,
            error: format!("cannot take a backup, so nothing was changed: {failure}").into(),
            help: Some(suggest(BACKUP_HINT)),
        };
        let backups = match &self.backups {
            _ if self.args.no_backup => Err("--no-backup was passed"),
            _ if examination.serving_cluster().is_none() => Err("etcd is down"),
            Ok(backups) => backups.as_ref().ok_or("no repository is configured for this cluster"),
            Err(failure) => return Err(without_backup(failure)),
        };
        let backup = backups.is_ok().then(|| "take a backup".to_owned());
        outcome.actions.splice(0..0, backup);
        let lines = (1..)
            .zip(&outcome.actions)
            .map(|(n, it)| format!("  {n}. {}\n", escape_to_one_line(it)));
        let plan_text = format!("\nPlan:\n{}", lines.collect::<String>());
        match self.context.format {
            Format::Json => stderr_text!("{plan_text}"),
            _ => self.print(&plan_text)?,
        }
        if let Err(error) = examination.check(&plan).await {
            self.print("Nothing was changed: the plan cannot be completed.\n")?;
            return Err(error.into());
        }
        if let Err(why) = backups {
            stderr_line!("note: no backup is taken first, because {why}");
        }
        if self.args.dry_run {
            return self.print("Nothing was changed.\n");
        }
        if !self.args.yes {
            confirm()?;
        }
        let interrupt = Interrupt::watch()?;
        if let Ok(backups) = backups {
            let taken = backups.take(self.context, examination, &interrupt).await;
            if interrupt.is_requested() {
                return Err(Failure::interrupted());
            }
            taken.map_err(|failure| without_backup(&failure))?;
        }
        let apply =
            async { Ok(examination.apply(&plan, &|progress| info_line!("{progress}")).await?) };
        interrupt.cut_short(apply).await.map_err(|failure| match failure.exit {
            Exit::Interrupted => Failure::new(
                Exit::Interrupted,
                "interrupted; a member completes a defragmentation that it has started",
                "rerun the command to continue",
            ),
            _ => failure,
        })?;
        outcome.applied = true;
        self.print("Fixed: all steps of the plan are done.\n")
    }
}
