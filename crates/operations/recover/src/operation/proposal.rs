//! Gathers the facts for a recovery, calls the planner, and adds what only the backup's contents show.

use super::{BackupSource, OperationEvent, Outcome, RecoveryError, RecoveryFrontend, wait};
use crate::{
    DiscoveredCluster, Fleet, Goal, PlanFacts, PlanRequest, RecoveryPlan, Refusal, Review,
    RunError, RunStore,
    kubernetes::{Repeats, find_repeats},
    plan_run,
};
use advice::{Explain, FailureKind, LossRefused};
use data_dir::WriteSample;
use futures::FutureExt;
use history::HistoryError;
use jiff::Timestamp;
use repository::lineage::SeveralLines;
use std::path::PathBuf;
use units::Revision;

/// The hosts, the backup and the request of a new run.
pub struct Located {
    /// The hosts as they will be with their files from the backups.
    pub found: DiscoveredCluster,
    /// The hosts with their own files, if a member's data may be chosen and the backups' differ.
    pub with_own_files: Option<DiscoveredCluster>,
    /// The backup. It may be missing if a member's data can be restored.
    pub source: Option<BackupSource>,
    /// What the user has asked for.
    pub request: PlanRequest,
}

/// What a plan is for.
#[derive(Clone, Copy)]
pub(super) enum Purpose<'a> {
    /// It is only printed.
    DryRun { queries_etcd: bool },
    /// Doctor needs only its refusals and its point.
    CureCheck,
    /// It runs, so the backup is fetched to the directory of these runs, and kept.
    Run { runs: &'a RunStore },
}

/// Plans one recovery.
pub(super) struct Proposal<'a, F> {
    pub(super) frontend: &'a F,
    pub(super) purpose: Purpose<'a>,
    /// The unfinished run that the plan supersedes.
    pub(super) outdated: Option<&'a str>,
}

/// A plan, and what a run needs to carry it out.
pub struct Proposed {
    /// What a run would do.
    pub plan: RecoveryPlan,
    /// Whether it may run.
    pub review: Review,
    pub(super) fleet: Fleet,
    pub(super) source: Option<BackupSource>,
}

/// The hosts of one description of the cluster, and what was found on them.
struct Examined {
    fleet: Fleet,
    facts: PlanFacts,
}

impl Proposed {
    /// Refuses the losses of the repository's point that the planned data has, unless accepted.
    pub fn check_losses(&self) -> Result<(), LossRefused> {
        self.source.as_ref().map_or(Ok(()), |source| source.check_losses_of(&self.plan))
    }
}

/// The timelines, if the point was chosen on the assumption that the cluster serves the later one.
fn find_outage(source: Option<&BackupSource>) -> Option<&SeveralLines> {
    source?.point.in_repository()?.outage.as_deref()
}

pub(super) fn make_plan<E>(
    request: &PlanRequest,
    facts: &PlanFacts,
) -> Result<(RecoveryPlan, Review), RecoveryError<E>> {
    plan_run(request, facts)
        .map_err(|error| RecoveryError::Plan { error, backup: facts.backup.clone().map(Box::new) })
}

/// Whether the backup has the most data.
fn restores_backup<E>(request: &PlanRequest, facts: &PlanFacts) -> Result<bool, RecoveryError<E>> {
    let (plan, review) = make_plan(request, facts)?;
    let is_undecided = |refusal: &Refusal| matches!(refusal, Refusal::Undecided(_));
    Ok(plan.rescue.is_none() && !review.refusals.iter().any(is_undecided))
}

impl<F: RecoveryFrontend> Proposal<'_, F> {
    pub(super) fn plan(&self, located: Located) -> Outcome<Proposed, F> {
        let Located { found, with_own_files, mut source, request } = located;
        // A member's data is later than the backups' files, and is found by its host's own settings.
        let own = with_own_files.map(|own| self.examine(&request, own, source.as_mut(), None));
        let Examined { fleet, facts } = match own.transpose()? {
            Some(own) if !restores_backup(&request, &own.facts)? => own,
            own => self.examine(&request, found, source.as_mut(), own.map(|own| own.facts))?,
        };
        let (plan, review) = match (self.purpose, &mut source) {
            (Purpose::CureCheck, _) | (_, None) => make_plan(&request, &facts)?,
            (_, Some(source)) => self.describe(&request, facts, source)?,
        };
        Ok(Proposed { plan, review, fleet, source })
    }

    fn examine(
        &self,
        request: &PlanRequest,
        found: DiscoveredCluster,
        source: Option<&mut BackupSource>,
        earlier: Option<PlanFacts>,
    ) -> Outcome<Examined, F> {
        let fleet = self.frontend.connect(&found.spec).map_err(RecoveryError::Frontend)?;
        let mut facts =
            wait(self.frontend, self.gather(request, found, source.as_deref(), &fleet))?;
        if let Some(several) = find_outage(source.as_deref()) {
            // Whoever replaces a healthy cluster on purpose may want either line.
            let is_served =
                several.find_outage().is_some_and(|(_, later)| facts.sees_serving(later));
            if !is_served || request.allows_healthy {
                let error = HistoryError::SeveralLines(Box::new(several.clone()));
                return Err(RecoveryError::History(error));
            }
        }
        let is_compared = earlier.is_some_and(|earlier| facts.reuse_contents(&earlier));
        if request.goal.leaves_choice() && !is_compared {
            self.compare_members(&mut facts, &fleet)?;
            if let (Goal::MostData, Some(source)) = (&request.goal, source) {
                self.compare_writes(&mut facts, source, &fleet)?;
            }
        }
        Ok(Examined { fleet, facts })
    }

    async fn gather(
        &self,
        request: &PlanRequest,
        found: DiscoveredCluster,
        source: Option<&BackupSource>,
        fleet: &Fleet,
    ) -> Outcome<PlanFacts, F> {
        let backup = source.map(|source| source.chosen.clone());
        let agent = async { self.frontend.read_program().map_err(RecoveryError::Frontend) };
        let mut facts = PlanFacts::inspect(found, backup, fleet, agent).await?;
        facts.outdated = self.outdated.map(str::to_owned);
        let is_offline = matches!(self.purpose, Purpose::DryRun { queries_etcd: false });
        let must_compare = matches!(request.goal, Goal::MostData) && facts.has_surviving_data();
        if !is_offline || must_compare || find_outage(source).is_some() {
            facts.query_for_recovery(fleet).await?;
        }
        if let Purpose::Run { runs } = self.purpose {
            facts.prepare_for_run(runs, fleet).await?;
        }
        Ok(facts)
    }

    /// Reads the members' data as far as the choice of a source needs it.
    fn compare_members(&self, facts: &mut PlanFacts, fleet: &Fleet) -> Outcome<(), F> {
        wait(self.frontend, facts.compare_contents(fleet))?;
        for plan in facts.list_rebuilds() {
            let label = plan.rescue.as_ref().map_or("", |rescue| &rescue.member);
            let text = format!("{label}'s data is damaged; checking how much of it can be rebuilt");
            self.frontend.report(OperationEvent::Progress(&text));
            let folder = tempfile::tempdir_in(self.folder())?;
            let bases = self.frontend.supply_bases(&plan, folder.path());
            let rebuild = facts.examine_rebuild(plan.clone(), fleet, bases, folder.path());
            wait(self.frontend, async {
                rebuild.await.map_err(|error| RecoveryError::Rebuild { error, plan: plan.into() })
            })?;
        }
        Ok(())
    }

    /// Checks that the members which have passed the backup's revision have also made its writes.
    fn compare_writes(
        &self,
        facts: &mut PlanFacts,
        source: &mut BackupSource,
        fleet: &Fleet,
    ) -> Outcome<(), F> {
        let members = facts.list_unconfirmed_members();
        if members.is_empty() {
            return Ok(());
        }
        let point = match wait(self.frontend, source.fetch(&self.folder())) {
            // Such a backup is no alternative to the members.
            Err(RecoveryError::Source(error))
                if matches!(error.kind(), FailureKind::Damaged | FailureKind::KnownLoss) =>
            {
                return Ok(());
            }
            // The temporary directory may be too small, which the run does not use.
            Err(RecoveryError::Source(error)) if !matches!(self.purpose, Purpose::Run { .. }) => {
                let cause = etcd_live::one_line(&error);
                let text = format!("cannot compare the members with the backup: {cause}");
                self.frontend.report(OperationEvent::Warning(&text));
                return Ok(());
            }
            point => point?,
        };
        let sample = WriteSample::of(&point.snapshot.db()).expect("its records were checked");
        wait(self.frontend, facts.compare_writes(&members, &sample, fleet))
    }

    /// The directory for the data that a plan must read.
    fn folder(&self) -> PathBuf {
        match self.purpose {
            Purpose::Run { runs } => runs.folder().to_owned(),
            Purpose::DryRun { .. } | Purpose::CureCheck => std::env::temp_dir(),
        }
    }

    /// Makes the plan, and adds what only the backup's contents show.
    fn describe(
        &self,
        request: &PlanRequest,
        mut facts: PlanFacts,
        source: &mut BackupSource,
    ) -> Outcome<(RecoveryPlan, Review), F> {
        let (plan, review) = make_plan(request, &facts)?;
        let is_run = matches!(self.purpose, Purpose::Run { .. });
        let restores_backup = plan.restores_data() && plan.rescue.is_none();
        let is_shown = |refusal: &Refusal| !is_run && matches!(refusal, Refusal::InUse(_));
        let reads_backup = restores_backup && review.refusals.iter().all(is_shown);
        // A run replays the history only once.
        if is_run && reads_backup && plan.backup.replay.is_some() {
            wait(self.frontend, source.fetch(&self.folder()))?;
        }
        // A key loss is also reported before a refusal, and if a member's data is restored.
        wait(self.frontend, source.count_keys().map(Ok::<_, RunError>))?;
        facts.backup = Some(source.chosen.clone());
        if !restores_backup {
            source.discard_download();
        }
        let (mut plan, review) = make_plan(request, &facts)?;
        if let Some(point) = source.point.in_repository().filter(|_| restores_backup) {
            let losses = point.list_losses().into_iter();
            plan.backup.undone.extend(losses.map(|loss| ("loses".to_owned(), loss.what)));
        }
        if !reads_backup {
            return Ok((plan, review));
        }
        let undone = self.frontend.describe_undone(&mut plan, source);
        let mut lines = undone.map_err(RecoveryError::Frontend)?;
        lines.extend(describe_discarded(&plan, &facts, source).map(|text| ("discards", text)));
        let repeats = self.find_repeats(&plan, source)?;
        // A suspended Job can be resumed, but one that has run again cannot be undone.
        if repeats.has_jobs && request.suspends_jobs.is_none() && plan.can_suspend_jobs() {
            plan.kubernetes.suspends_jobs = true;
        }
        let fate = repeats.has_jobs.then(|| describe_fate_of_jobs(&plan));
        lines.extend(repeats.lines.into_iter().chain(fate).map(|text| ("repeats", text)));
        if !is_run {
            lines.extend(self.frontend.describe_drills(&plan, source).map(|text| ("drill", text)));
        }
        plan.backup.undone.extend(lines.into_iter().map(|(key, text)| (key.to_owned(), text)));
        Ok((plan, review))
    }

    /// Names the Kubernetes workloads that will repeat. This fetches the backup.
    fn find_repeats(&self, plan: &RecoveryPlan, source: &mut BackupSource) -> Outcome<Repeats, F> {
        let stored = source.point.in_repository().map(|point| &point.chosen.backup.manifest.etcd);
        if !stored.map_or(plan.find_api_host().is_some(), |etcd| etcd.kubernetes_uid.is_some()) {
            return Ok(Repeats::default());
        }
        let point = match wait(self.frontend, source.fetch(&self.folder())) {
            // The loss is refused once the plan is shown.
            Err(RecoveryError::Source(error)) if error.kind() == FailureKind::KnownLoss => {
                return Ok(Repeats::default());
            }
            Err(RecoveryError::Source(error)) if !matches!(self.purpose, Purpose::Run { .. }) => {
                let cause = error.to_string().replace(char::is_control, " ");
                return Ok(Repeats { lines: vec![format!("not known: {cause}")], has_jobs: false });
            }
            point => point?,
        };
        Ok(find_repeats(&point.snapshot.db(), Timestamp::now()))
    }
}

fn describe_fate_of_jobs(plan: &RecoveryPlan) -> String {
    match plan.kubernetes.access.as_ref().filter(|_| plan.kubernetes.suspends_jobs) {
        Some((host, access)) => format!(
            "the CronJobs and Jobs will be suspended with {} on {host}, unless you pass \
             --suspend-jobs=false; Pods cannot be",
            access.kubeconfig.display()
        ),
        None => "these will run, even if they have run since the point".to_owned(),
    }
}

/// Describes the data that etcd has accepted since a loss, if the plan goes back before that.
fn describe_discarded(
    plan: &RecoveryPlan,
    facts: &PlanFacts,
    source: &BackupSource,
) -> Option<String> {
    let served = facts.find_served_revision().filter(|revision| *revision > Revision::FIRST);
    let served = served.filter(|_| plan.backup.precedes_loss).map(|revision| {
        format!(
            "the data that etcd is serving, with all writes since the loss (revision {revision})"
        )
    });
    find_outage(Some(source)).and_then(SeveralLines::describe_discarded).or(served)
}
