//! Builds the data of a confirmed recovery, and runs its steps.

use super::{
    BackupSource, OperationEvent, Outcome, Recovery, RecoveryError, RecoveryFrontend, wait,
};
use crate::{
    BuiltData, ChosenBackup, Original, RecoveryPlan, RecoveryRun, RunError, StepInputs,
    VerifiedCluster, build_member_data, describe_built_data,
};
use advice::OnLoss;
use codec::Identities;
use futures::FutureExt;
use history::HistoryAccess;
use jiff::Timestamp;
use snapshot::DigestRule;
use source::RestoreIntent;
use std::time::Instant;

impl<F: RecoveryFrontend> Recovery<'_, F> {
    /// Carries out all steps that are not done yet.
    pub(super) fn execute(
        &self,
        run: &RecoveryRun<'_>,
        source: Option<BackupSource>,
        may_serve_after: Option<Timestamp>,
    ) -> Outcome<(BuiltData, VerifiedCluster), F> {
        let access = source.as_ref().and_then(BackupSource::repository_access).cloned();
        let mut built = match wait(&self.frontend, run.prepare())? {
            Some(built) => built,
            None if run.plan.files_only => BuiltData::default(),
            None => self.build_data(run, source)?,
        };
        let mut inputs = self.load_inputs(run, access)?;
        inputs.may_serve_after = may_serve_after;
        inputs.unrelated_hosts.clone_from(&self.options.unrelated_hosts);
        let mut executed = wait(&self.frontend, run.execute(&built, &inputs));
        if let Err(RecoveryError::Run(error)) = &executed
            && let Some(file) = run.find_damaged_file(&built, error)
        {
            let file = file.display();
            self.remark(&format!("{file} has changed since it was built: rebuilding the data"));
            built = self.build_data(run, None)?;
            executed = wait(&self.frontend, run.execute(&built, &inputs));
        }
        Ok((built, executed?))
    }

    /// Reads the hosts' files and the credentials that the remaining steps need.
    fn load_inputs(
        &self,
        run: &RecoveryRun<'_>,
        mut access: Option<HistoryAccess>,
    ) -> Outcome<StepInputs, F> {
        let plan = run.plan;
        let backup = plan.stored_backup().clone();
        let needs_files = run.needs_files()?;
        let reads_repository =
            needs_files || plan.starts_new_backups() || run.must_check_latest()?;
        if access.is_none() && backup.name.is_some() && reads_repository {
            match self.frontend.find_planned_backup(&RecoveryPlan { backup, ..plan.clone() }) {
                Ok(source) => access = source.repository_access().cloned(),
                Err(error) if needs_files => return Err(RecoveryError::Frontend(error)),
                Err(error) => self.frontend.report(OperationEvent::Warning(&error.to_string())),
            }
        }
        if plan.setups.is_empty() {
            return Ok(StepInputs::of_repository(access));
        }
        let secrets = self.frontend.read_secrets(plan).map_err(RecoveryError::Frontend)?;
        wait(&self.frontend, run.load_inputs(access.as_ref(), &secrets))
    }

    /// Fetches and verifies the backup or the member's data, and builds the new data from it.
    fn build_data(
        &self,
        run: &RecoveryRun<'_>,
        source: Option<BackupSource>,
    ) -> Outcome<BuiltData, F> {
        let frontend = &self.frontend;
        let RecoveryRun { plan, journal, fleet } = *run;
        let mut source = match (&plan.rescue, source) {
            (Some(rescue), _) => self.fetch_member_data(run, &rescue.member)?,
            (None, Some(source)) => source,
            (None, None) => frontend.find_planned_backup(plan).map_err(RecoveryError::Frontend)?,
        };
        let started = Instant::now();
        let point = wait(frontend, source.take_fetched(journal.folder()))?;
        wait(frontend, point.warn_of_key_dependencies().map(Ok::<_, RunError>))?;
        let progress = frontend.watch_build();
        let hash = wait(frontend, fleet.find_transfer_hash(&plan.agent))?;
        let is_interrupted = || frontend.is_interrupted();
        let (intent, folder) = (self.describe_intent(plan), journal.build_dir());
        let built =
            build_member_data(plan, point, intent, &folder, hash, progress, &is_interrupted)?;
        built.store(journal)?;
        journal.record_preparation("build", started.elapsed());
        self.remark(&describe_built_data(&built));
        Ok(built)
    }

    fn describe_intent(&self, plan: &RecoveryPlan) -> RestoreIntent {
        let gives_up_writes = self.options.allows_healthy
            || plan.backup.precedes_loss
            || self.frontend.reader().on_loss == OnLoss::Accept;
        RestoreIntent {
            replaces_original: self.options.original == Some(Original::Lost)
                || plan.continues_backups(),
            assumes_latest: plan.wants_latest()
                && !gives_up_writes
                && !plan.absent_hosts.is_empty(),
        }
    }

    /// Fetches the member's data to this machine.
    fn fetch_member_data(&self, run: &RecoveryRun<'_>, member: &str) -> Outcome<BackupSource, F> {
        let frontend = &self.frontend;
        let reader = frontend.reader();
        let bases = frontend.supply_bases(run.plan, run.journal.folder());
        let on_state = |state: &_| frontend.report(OperationEvent::MemberState(state));
        let (fetched, losses) = wait(frontend, async {
            let fetched = run.rescue_member_data(bases, reader.on_loss, &on_state).await;
            fetched.map_err(|error| RecoveryError::MemberData {
                error,
                plan: Box::new(run.plan.clone()),
            })
        })?;
        losses.iter().for_each(reader.on_accepted);
        self.remark(&fetched.describe(member));
        let chosen = ChosenBackup { bytes: fetched.bytes, ..ChosenBackup::default() };
        let path = run.journal.rescued_snapshot_path();
        Ok(BackupSource::of_file(chosen, path, Identities::none(), DigestRule::Required, reader))
    }

    pub(super) fn remark(&self, text: &str) {
        self.frontend.report(OperationEvent::Remark(text));
    }
}
