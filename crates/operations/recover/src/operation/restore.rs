//! Recovers the whole cluster: resumes its unfinished run, or plans a new one.

use super::{
    BackupReader, BackupSource, FinishedRun, Frontend, Located, OperationEvent, OtherOptions,
    Outcome, Proposed, Question, RecoveryError, begin_run, end_broken_run,
    hold::HeldPoint,
    proposal::Purpose,
    unfinished::{Start, Successor, find_start},
    wait,
};
use crate::{
    BuiltData, Fleet, Goal, HostSecrets, HostSetup, Journal, Original, PlanRequest, RecoveryPlan,
    RecoveryRun, Review, RunError, RunStanding, RunStore, VerifiedCluster,
};
use data_dir::BackupSupply;
use hosts::spec::ClusterSpec;
use jiff::Timestamp;
use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

/// What a recovery needs from its caller: the hosts and the backups that the user has selected.
pub trait RecoveryFrontend: Frontend {
    /// Finds the hosts and the backup of a new run. Temporary files go to `folder`.
    fn locate(&mut self, folder: &Path) -> Result<Located, Self::Error>;

    /// The cluster of an unfinished run with the current settings, unless those have other hosts.
    fn describe_cluster(&self, plan: &RecoveryPlan) -> Option<ClusterSpec>;

    /// The same for a run that is resumed. Its hosts are halfway changed, so they are not
    /// discovered again.
    fn resume_cluster(&mut self, plan: &RecoveryPlan) -> Result<ClusterSpec, Self::Error>;

    /// Fails if the user has selected other data than the plan restores.
    fn check_same_source(&self, plan: &RecoveryPlan) -> Result<(), Self::Error>;

    /// Shows the plan of a resumed run whose checks were repeated, and fails unless the user
    /// agrees to it again.
    fn confirm_again(&self, plan: &RecoveryPlan, review: &Review) -> Result<(), Self::Error>;

    /// Asks the user. Returns `None` if nobody can be asked.
    fn ask(&self, question: Question) -> Result<Option<bool>, Self::Error>;

    /// Finds the backup that a new plan would restore. Returns `None` if the user must choose one.
    fn find_backup(&self, spec: &ClusterSpec) -> Result<Option<BackupSource>, Self::Error>;

    /// Finds the backup that an earlier run has chosen.
    fn find_planned_backup(&self, plan: &RecoveryPlan) -> Result<BackupSource, Self::Error>;

    /// The backups that a member's WAL may continue.
    fn supply_bases(&self, plan: &RecoveryPlan, folder: &Path) -> Option<Arc<dyn BackupSupply>>;

    /// How a snapshot is read.
    fn reader(&self) -> BackupReader;

    /// The key and the credentials with which a new host resumes its backups.
    fn read_secrets(&self, plan: &RecoveryPlan) -> Result<HostSecrets, Self::Error>;

    /// Describes what the recovery undoes, as labelled lines, and records the later nodes and
    /// volumes in the plan.
    fn describe_undone(
        &self,
        plan: &mut RecoveryPlan,
        source: &BackupSource,
    ) -> Result<Vec<(&'static str, String)>, Self::Error>;

    /// Describes the last drill, if a dry run should show it.
    fn describe_drills(&self, plan: &RecoveryPlan, source: &BackupSource) -> Option<String>;

    /// Displays the build of the new data.
    fn watch_build(&self) -> impl Fn(restore::Progress);
}

/// The parts of a request that also apply to a resumed run.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct RecoveryOptions {
    /// The cluster's name.
    pub cluster: String,
    /// Whether only the hosts' files are installed.
    pub files_only: bool,
    /// Whether the user has selected a point other than the latest.
    pub has_point: bool,
    /// Whether the user has selected a member's data.
    pub has_member: bool,
    /// Whether data that may be in use can be replaced.
    pub allows_healthy: bool,
    /// What has become of the original cluster, if the user has said so.
    pub original: Option<Original>,
    /// Whether the user has confirmed the run before its plan.
    pub is_confirmed: bool,
    /// Whether the CronJobs and Jobs that would repeat are suspended, if the user has decided.
    pub suspends_jobs: Option<bool>,
    /// The hosts of left-out members that are lost, or stay stopped.
    pub lost_hosts: Vec<String>,
    /// Former members' hosts that another cluster now uses.
    pub unrelated_hosts: Vec<String>,
    /// How long etcd may take to become healthy, if not the default.
    pub health_timeout: Option<Duration>,
}

/// The recovery of a whole cluster.
pub struct Recovery<'a, F> {
    /// The caller.
    pub frontend: F,
    /// The request.
    pub options: &'a RecoveryOptions,
}

/// A run that is confirmed and stored.
struct OpenRun {
    plan: RecoveryPlan,
    journal: Journal,
    fleet: Fleet,
    source: Option<BackupSource>,
    hold: Option<HeldPoint>,
}

impl RecoveryOptions {
    pub(super) fn add_to(&self, request: &mut PlanRequest) {
        request.allows_healthy = self.allows_healthy;
        request.suspends_jobs = self.suspends_jobs;
        request.original = self.original;
        request.lost_hosts.clone_from(&self.lost_hosts);
        request.unrelated_hosts.clone_from(&self.unrelated_hosts);
        if self.files_only {
            request.goal = Goal::Files;
        }
    }

    fn is_rehearsal(&self) -> bool {
        self.original == Some(Original::InService)
    }

    /// Keeps the hosts of a rehearsal from starting their backups.
    pub(super) fn mark_rehearsal(&self, setups: &mut BTreeMap<String, HostSetup>) {
        for setup in setups.values_mut().filter(|_| self.is_rehearsal()) {
            setup.mark_as_rehearsal("--no-backups was passed");
        }
    }

    fn find_conflict(&self, plan: &RecoveryPlan) -> Option<OtherOptions> {
        match (plan.files_only, self.files_only) {
            (true, false) => Some(OtherOptions::InstallsFiles),
            (false, true) => Some(OtherOptions::RestoresData),
            _ => (self.suspends_jobs == Some(true) && !plan.kubernetes.suspends_jobs)
                .then_some(OtherOptions::RunsJobs),
        }
    }
}

impl<F: RecoveryFrontend> Recovery<'_, F> {
    /// Finds the cluster's unfinished run, and decides whether [`Self::run`] would resume it.
    pub fn find_start(&self, runs: &RunStore) -> Outcome<Start, F> {
        find_start(&self.frontend, runs, &self.options.cluster, self)
    }

    /// Resumes the cluster's unfinished run or plans a new one, and carries it out. If the
    /// repository gets later data before etcd is stopped, a new run is planned once.
    pub fn run(&mut self, runs: &RunStore) -> Outcome<FinishedRun, F> {
        let lock = runs.lock_cluster(&self.options.cluster)?;
        let mut start = self.find_start(runs)?;
        // A command that resumes a run may omit flags that a new plan would need.
        let mut may_plan_again = matches!(start, Start::New { .. });
        let mut first_planned = None;
        loop {
            let mut open = match start {
                Start::Resume(plan) => self.resume(runs, *plan)?,
                Start::New { outdated } => self.begin(runs, outdated.as_deref())?,
            };
            lock.name_run(&open.plan.run);
            self.frontend.report(OperationEvent::Selected { runs, run: &open.plan.run });
            open.fleet.health_timeout = self.options.health_timeout;
            open.fleet = self.frontend.watch_steps(&open.plan, open.fleet);
            match self.attempt(&mut open, first_planned) {
                Ok((built, verified)) => {
                    let OpenRun { plan, journal, fleet, .. } = open;
                    return Ok(FinishedRun { plan, built, verified, journal, fleet, _lock: lock });
                }
                Err(RecoveryError::Run(error @ RunError::PointOutdated { .. }))
                    if may_plan_again =>
                {
                    self.remark(&format!("{error}; planning a new run"));
                }
                Err(error) => return Err(error),
            }
            may_plan_again = false;
            first_planned = Some(open.plan.made);
            start = Start::New { outdated: None };
        }
    }

    /// Carries out the run. One whose point is outdated is undone.
    fn attempt(
        &self,
        open: &mut OpenRun,
        first_planned: Option<Timestamp>,
    ) -> Outcome<(BuiltData, VerifiedCluster), F> {
        let run = RecoveryRun { plan: &open.plan, journal: &open.journal, fleet: &open.fleet };
        let expects_serving =
            self.options.allows_healthy || self.options.is_rehearsal() || open.plan.is_rehearsal();
        let may_serve_after = first_planned.or(expects_serving.then_some(open.plan.made));
        match self.execute(&run, open.source.take(), may_serve_after) {
            Ok(result) => Ok(result),
            Err(error @ RecoveryError::Run(RunError::PointOutdated { .. })) => {
                wait(&self.frontend, run.give_up())?;
                Err(error)
            }
            Err(error) => {
                open.hold.iter_mut().for_each(|hold| hold.is_left_in_place = true);
                Err(end_broken_run(&self.frontend, &run, error))
            }
        }
    }

    /// Inspects the cluster, plans a run, has it confirmed, and stores it.
    fn begin(&mut self, runs: &RunStore, outdated: Option<&str>) -> Outcome<OpenRun, F> {
        let mut located = self.frontend.locate(runs.folder()).map_err(RecoveryError::Frontend)?;
        let started = Instant::now();
        let mut hold = None;
        if let Some(source) = located.source.as_mut().filter(|_| !self.options.has_member) {
            hold = source.point.in_repository().and_then(HeldPoint::hold);
            // Before a confirmation, only what the plan needs is downloaded.
            if self.options.is_confirmed && !self.options.files_only {
                source.start_prefetch(runs.folder());
            }
        }
        let proposed = self.propose(located, Purpose::Run { runs }, outdated)?;
        let surveyed_in = started.elapsed();
        let frontend = &self.frontend;
        frontend.show_plan(&proposed.plan, &proposed.review).map_err(RecoveryError::Frontend)?;
        proposed.check_losses()?;
        let Proposed { mut plan, review, fleet, source } = proposed;
        self.ask_questions(&mut plan)?;
        frontend.confirm(&plan, &review).map_err(RecoveryError::Frontend)?;
        let journal = begin_run(frontend, runs, &plan, &fleet, outdated)?;
        journal.record_preparation("survey", surveyed_in);
        Ok(OpenRun { plan, journal, fleet, source, hold })
    }

    /// Opens an unfinished run with the current settings.
    fn resume(&mut self, runs: &RunStore, plan: RecoveryPlan) -> Outcome<OpenRun, F> {
        self.frontend.report(OperationEvent::Selected { runs, run: &plan.run });
        if let Some(options) = self.options.find_conflict(&plan) {
            return Err(RecoveryError::OtherOptions { run: plan.run, options });
        }
        let spec = self.frontend.resume_cluster(&plan).map_err(RecoveryError::Frontend)?;
        let frontend = &self.frontend;
        let fleet = frontend.connect(&spec).map_err(RecoveryError::Frontend)?;
        let (mut plan, journal) = wait(frontend, runs.resume(plan, spec, &fleet))?;
        // Another build of `lifeboat` may continue the run.
        plan.agent = frontend.read_program().map_err(RecoveryError::Frontend)?;
        self.options.mark_rehearsal(&mut plan.setups);
        if self.options.original.is_some() {
            plan.confirm_original_lost();
        }
        frontend.check_same_source(&plan).map_err(RecoveryError::Frontend)?;
        if let Some(suspends_jobs) = self.options.suspends_jobs {
            plan.kubernetes.suspends_jobs = suspends_jobs;
        }
        self.review_again(&RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet })
            .map_err(|error| error.leaving(&plan))?;
        Ok(OpenRun { plan, journal, fleet, source: None, hold: None })
    }

    /// Asks again if the cluster may have come back by itself, and refuses if it has.
    fn review_again(&self, run: &RecoveryRun<'_>) -> Outcome<(), F> {
        let mut request = PlanRequest::default();
        self.options.add_to(&mut request);
        let Some(review) = wait(&self.frontend, run.review_recovery(&request))? else {
            return Ok(());
        };
        self.frontend.confirm_again(run.plan, &review).map_err(RecoveryError::Frontend)
    }

    /// Whether the default point is now ambiguous, or was written after the plan. A store that is
    /// down does not keep a run from resuming.
    fn has_later_point(&self, plan: &RecoveryPlan, only_before_loss: bool) -> bool {
        if self.options.has_point || plan.rescue.is_some() {
            return false;
        }
        match self.frontend.find_backup(&plan.spec) {
            Ok(Some(BackupSource { chosen: now, .. })) => {
                now.from == plan.backup.from
                    && now.taken.or(now.dated) > Some(plan.made)
                    && ![plan.backup.revision, plan.bump.last_seen].contains(&now.revision)
                    && (now.precedes_loss || !only_before_loss)
            }
            Ok(None) => true,
            Err(_) => false,
        }
    }
}

impl<F: RecoveryFrontend> Successor for Recovery<'_, F> {
    fn replaced_member(&self) -> Option<&str> {
        None
    }

    fn describe_cluster(&self, plan: &RecoveryPlan) -> Option<ClusterSpec> {
        self.frontend.describe_cluster(plan)
    }

    fn find_reason(
        &self,
        plan: &RecoveryPlan,
        standing: &RunStanding,
        has_started: bool,
    ) -> Option<&'static str> {
        let has_other_source =
            || self.frontend.check_same_source(plan).is_err() || self.has_later_point(plan, true);
        match standing {
            RunStanding::OldClusterAhead if !self.options.has_point => {
                Some("the cluster has accepted writes since the plan")
            }
            RunStanding::NotStopped if self.has_later_point(plan, false) => {
                Some("the backups have later data")
            }
            RunStanding::Current
                if self.options.allows_healthy
                    && (plan.replace.is_some() || has_started && has_other_source()) =>
            {
                Some("this command restores other data")
            }
            _ => None,
        }
    }
}
