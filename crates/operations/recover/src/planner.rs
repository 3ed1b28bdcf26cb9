//! Turns a request and the gathered facts into a plan and its refusals. It reads nothing itself, so
//! a run, a replacement and every dry run decide alike.

use crate::{
    Alternatives, ClusterInUse, DistantSource, HeldHosts, HostAmbiguity, HostSetup, LeftOut,
    MemberDataError, PullSettings, RecoveryPlan, RecoveryRequest, ReplaceError, RescueSource,
    SplitRisk, agent::AgentAnswer, choice::find_later_source, guard::refuse_cluster_in_use,
    replace::warn_too_many_learners, set_aside::find_later_set_aside, text::merge_hosts,
};
use advice::{KnownLoss, LossRefused, OnLoss, advise};
use hosts::{
    discover::{StartRisks, host_of_url},
    platform::Platform,
    spec::WantedMember,
};
use units::Revision;

mod contents;
mod facts;
mod host_repositories;
mod replacement;
mod restore;
#[cfg(test)]
mod tests;

pub use facts::PlanFacts;

/// The kind of run.
#[derive(Clone, Debug, Default)]
pub enum Goal {
    /// Restore the source that contains all others.
    #[default]
    MostData,
    /// Restore the backup, whatever the members have.
    Backup,
    /// Restore a member's data.
    MemberData(WantedMember, RescueSource),
    /// Install the hosts' files, and leave etcd stopped.
    Files,
    /// Replace this member of a cluster that has quorum.
    Replacement(String),
}

/// What has become of the cluster whose backups are restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Original {
    /// The recovered cluster takes its place, and continues its backups.
    Lost,
    /// The recovery is a rehearsal.
    InService,
}

/// What the user has asked for.
#[derive(Clone, Debug, Default)]
pub struct PlanRequest {
    /// The kind of run.
    pub goal: Goal,
    /// Whether data that may be in use can be replaced.
    pub allows_healthy: bool,
    /// Former members' hosts that another cluster now uses.
    pub unrelated_hosts: Vec<String>,
    /// The hosts of left-out members that are lost, or stay stopped.
    pub lost_hosts: Vec<String>,
    /// What has become of the original cluster, if the user has said so.
    pub original: Option<Original>,
    /// How far the revision is bumped above the latest known one.
    pub margin: u64,
    /// How the hosts fetch the backup, if they do.
    pub pull: Option<PullSettings>,
    /// The point and the repository as they were specified.
    pub source: Option<RecoveryRequest>,
    /// Whether the CronJobs and Jobs that would repeat are suspended, if the user has decided.
    pub suspends_jobs: Option<bool>,
    /// Whether the run may leave later writes on the hosts unused.
    pub on_loss: OnLoss,
}

/// Why there is no plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// There is no backup, and no host has data of a cluster that is down.
    #[error("no backup was specified")]
    NoSource,
    /// No member has the requested data.
    #[error(transparent)]
    MemberData(#[from] MemberDataError),
    /// The member cannot be replaced.
    #[error(transparent)]
    Replace(#[from] ReplaceError),
}

/// Why a plan must not run.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    /// The cluster serves, or may serve.
    #[error(transparent)]
    InUse(ClusterInUse),
    /// The members that the plan leaves out have quorum.
    #[error("{message}")]
    Split {
        /// The members, and what is known about them.
        message: String,
        /// Their hosts.
        hosts: Vec<String>,
        /// Whether they have confirmed that they belong to this cluster.
        is_confirmed: bool,
        /// The distribution that runs etcd.
        platform: Option<Platform>,
    },
    /// The members that the plan leaves out do not respond, and the user has not declared them lost.
    #[error(
        "the recovery leaves out the members on {}, which do not respond; they may have later data, \
         or could form a second cluster",
        .0.join(", ")
    )]
    SilentHosts(Vec<String>),
    /// The hosts were taken from a snapshot, but they know of further members.
    #[error(transparent)]
    AmbiguousHosts(HostAmbiguity),
    /// No source contains all others.
    #[error(transparent)]
    Undecided(Alternatives),
    /// A place that the run cannot read has later data.
    #[error("{place} reaches revision {revision}, but this recovery only {planned}")]
    LaterData {
        /// That place.
        place: DistantSource,
        /// Its latest revision.
        revision: Revision,
        /// The revision that the plan restores.
        planned: Revision,
    },
    /// The hosts are not ready.
    #[error("preflight checks failed; nothing was stopped")]
    Hosts {
        /// The hosts that other runs have locked.
        held: Vec<HeldHosts>,
        /// All other problems.
        problems: Vec<String>,
    },
    /// The run would lose writes that a host still has.
    #[error(transparent)]
    Loss(LossRefused),
}

/// Whether a plan may run, and what the user must know first.
#[derive(Debug, Default)]
pub struct Review {
    /// The most fundamental first. The plan may run if there is none.
    pub refusals: Vec<Refusal>,
    /// The writes that the run is known to lose. Unless they are accepted, there is a refusal.
    pub losses: Vec<KnownLoss>,
    /// What the user must correct, although the plan may run.
    pub warnings: Vec<String>,
    /// What is harmless, but may be unexpected.
    pub notes: Vec<String>,
    /// Whether left-out members that cannot be reached may have quorum.
    pub may_split: bool,
}

/// The backed-up settings can select a directory that the serving etcd has left. Its data is no
/// source for a recovery from a member, which keeps the current settings.
fn find_unused_data(plan: &RecoveryPlan, answers: &[(String, AgentAnswer)]) -> Vec<KnownLoss> {
    let planned = plan.backup.revision.filter(|_| plan.requested_point().is_none());
    let Some(planned) = planned else { return Vec::new() };
    let find = |host: hosts::spec::ResolvedHost| {
        plan.host_facts(&host).data_elsewhere.as_ref()?;
        let (label, answer) = answers.iter().find(|(label, _)| *label == host.label)?;
        let revision = answer.disk_revision.filter(|revision| *revision > planned)?;
        let what = format!(
            "{label}: {}, which etcd no longer uses, has revision {revision}, but this recovery only \
             {planned}",
            host.data_dir.display()
        );
        let remedy = advise!("to keep those writes, restart etcd with that data directory instead");
        Some(KnownLoss::new(what, remedy))
    };
    plan.hosts().into_iter().filter_map(find).collect()
}

/// Plans a new run.
pub fn plan_run(
    request: &PlanRequest,
    facts: &PlanFacts,
) -> Result<(RecoveryPlan, Review), PlanError> {
    let (spec, mut survey) = (&facts.cluster.spec, facts.survey.clone());
    facts.cluster.anticipate(&mut survey);
    let warnings = Vec::from_iter(warn_too_many_learners(&survey.facts, &survey.answers));
    let (survey, notes) = survey.with_backup(spec, facts.backup.as_ref());
    let mut review = Review { warnings, notes, ..Review::default() };
    let mut plan = match &request.goal {
        Goal::Replacement(member) => replacement::plan(member, request, facts)?,
        _ => restore::plan(request, facts, &survey, &mut review)?,
    };
    plan.refuse_member_behind()?;
    plan.disregard_run(facts.outdated.as_deref());
    (plan.by, plan.setups) = (facts.holder.clone(), facts.cluster.setups.clone());
    plan.request.clone_from(&request.source);
    // The hosts cannot download a member's data.
    plan.pull = request.pull.clone().filter(|_| plan.rescue.is_none());
    plan.files_only = matches!(request.goal, Goal::Files);
    plan.kubernetes.suspends_jobs = request.suspends_jobs == Some(true);
    plan.kubernetes.access = facts
        .kubeconfigs
        .iter()
        .find_map(|(label, found)| Some((label.clone(), found.clone().ok()?)));
    if plan.restores_data() {
        review.check_in_use(&plan, request, &survey.answers);
        review.check_unused_data(&plan, &survey.answers);
        let is_probed = !survey.answers.is_empty();
        review.check_left_out(&plan, &request.unrelated_hosts, &facts.left_out, is_probed);
        review.check_distant_sources(&plan, facts);
        review.losses.extend(plan.find_member_loss());
        review.losses.extend(find_later_set_aside(&plan, &survey.answers));
        plan.absent_hosts = facts.left_out.list_absent_hosts();
        plan.absent_hosts.retain(|host| !request.unrelated_hosts.contains(host));
        let is_host_assumed = plan.is_source_chosen() && facts.cluster.is_host_assumed;
        if (facts.cluster.has_snapshot_hosts || is_host_assumed) && !plan.absent_hosts.is_empty() {
            let hosts = Vec::from_iter(spec.hosts.iter().map(|host| host.host.clone()));
            let why = if is_host_assumed { "may have later data" } else { "the snapshot lacks" };
            let ambiguity = HostAmbiguity::of_further_hosts(&hosts, &plan.absent_hosts, why);
            review.refusals.push(Refusal::AmbiguousHosts(ambiguity));
        }
        if is_probed {
            review.check_silent_hosts(&plan, request, &facts.left_out);
        }
        if request.original.is_none() {
            plan.require_lost_original();
        }
    }
    if plan.replace.is_some() {
        for setup in plan.setups.values_mut().filter(|it| it.backups.iter().any(|it| it.needs_init))
        {
            setup.withhold_backups("the host lacks the key or the store's credentials");
        }
    }
    review.check_hosts(&plan, facts);
    // Last, so that nobody is asked to accept a loss for a run that is refused anyway.
    review.refusals.extend(request.on_loss.check(&review.losses).err().map(Refusal::Loss));
    review.warnings = merge_hosts(spec, review.warnings);
    review.notes = merge_hosts(spec, review.notes);
    Ok((plan, review))
}

impl RecoveryPlan {
    /// Whether the run starts a new cluster from a backup or a member's data.
    pub fn restores_data(&self) -> bool {
        self.replace.is_none() && !self.files_only
    }

    /// Whether it restores a member's data that the user has not asked for.
    pub fn is_source_chosen(&self) -> bool {
        self.rescue.as_ref().is_some_and(|rescue| rescue.is_chosen)
    }

    /// Whether the user wants the latest data, instead of a point, a file or a member.
    pub(crate) fn wants_latest(&self) -> bool {
        match &self.rescue {
            Some(rescue) => rescue.is_newest && rescue.at.is_none(),
            None => self.requested_point().is_none() && self.backup.name.is_some(),
        }
    }
}

impl Review {
    fn check_in_use(
        &mut self,
        plan: &RecoveryPlan,
        request: &PlanRequest,
        answers: &[(String, AgentAnswer)],
    ) {
        let in_use = refuse_cluster_in_use(answers, &plan.backup).err();
        let is_default = plan.requested_point().is_none() && plan.backup.to_fixed_point().is_some();
        let applies = |it: &ClusterInUse| {
            !request.allows_healthy || is_default && matches!(it, ClusterInUse::NeedsReplacement(_))
        };
        // No choice of a source is needed if the cluster may be serving.
        self.refusals.splice(0..0, in_use.filter(applies).map(Refusal::InUse));
    }

    fn check_distant_sources(&mut self, plan: &RecoveryPlan, facts: &PlanFacts) {
        let Some((place, revision)) = find_later_source(plan, &facts.list_distant_sources()) else {
            return;
        };
        let planned = plan.estimate_revision().unwrap_or_default();
        // A serving cluster's writes are discarded on purpose, and its history still grows.
        if facts.find_served_revision().is_none_or(|served| served <= planned) {
            self.refusals.push(Refusal::LaterData { place, revision, planned });
        }
    }

    fn check_unused_data(&mut self, plan: &RecoveryPlan, answers: &[(String, AgentAnswer)]) {
        let unused = find_unused_data(plan, answers);
        // Whoever names a snapshot file has chosen its data.
        match plan.rescue.is_none() && plan.backup.name.is_none() {
            true => self.notes.extend(unused.iter().map(ToString::to_string)),
            false => self.losses.extend(unused),
        }
    }

    fn check_left_out(
        &mut self,
        plan: &RecoveryPlan,
        unrelated_hosts: &[String],
        found: &LeftOut,
        is_probed: bool,
    ) {
        let Some((risk, list)) = found.judge(unrelated_hosts) else { return };
        let mut urls = Vec::from_iter(list.members.iter().map(|it| it.peer_urls[0].as_str()));
        urls.sort_unstable();
        let state = match risk {
            SplitRisk::Minority => "that is too few for a quorum; keep etcd stopped there",
            SplitRisk::Separate => "they run a separate cluster, which is not changed",
            SplitRisk::Unreached if !is_probed => {
                "they were not queried, and the run checks that they have no quorum"
            }
            SplitRisk::Unreached => {
                "some or all of them cannot be reached; keep them stopped, or two clusters will \
                 accept writes"
            }
            SplitRisk::Running => "enough of them run for a quorum, so it would split the cluster",
            SplitRisk::Serving => "they have quorum, so it would split the cluster",
        };
        let (members, source) = (urls.join(", "), &list.source);
        let message = format!("the recovery leaves out {members} (found in {source}): {state}");
        self.may_split = risk == SplitRisk::Unreached;
        match risk {
            // Hosts that cannot be reached are the usual reason for a recovery.
            SplitRisk::Minority | SplitRisk::Separate | SplitRisk::Unreached => {
                self.notes.push(message);
            }
            SplitRisk::Running | SplitRisk::Serving => self.refusals.push(Refusal::Split {
                message,
                hosts: urls.into_iter().filter_map(host_of_url).collect(),
                is_confirmed: risk == SplitRisk::Serving,
                platform: found.platform.or(plan.platform()),
            }),
        }
    }

    fn check_silent_hosts(&mut self, plan: &RecoveryPlan, request: &PlanRequest, found: &LeftOut) {
        // The original's members cannot mistake a spare at another address for one of them.
        let is_elsewhere = plan
            .hosts()
            .iter()
            .all(|host| plan.setup_of(host).is_some_and(HostSetup::is_replacement));
        if is_elsewhere && request.original == Some(Original::InService) {
            return;
        }
        let mut silent = found.list_silent_hosts(&request.unrelated_hosts);
        if plan.wants_latest() {
            silent.extend(found.list_replaced_hosts_that_are_up(&request.unrelated_hosts));
        }
        if silent.iter().any(|host| !request.lost_hosts.contains(host)) {
            self.refusals.push(Refusal::SilentHosts(Vec::from_iter(silent)));
        }
    }

    fn check_hosts(&mut self, plan: &RecoveryPlan, facts: &PlanFacts) {
        let found = plan.run_preflight(std::env::consts::ARCH);
        let (held, mut problems) = (found.held, found.problems);
        self.warnings.extend(facts.cluster.warnings.iter().cloned().chain(found.warnings));
        self.notes.extend(facts.cluster.notes.iter().cloned().chain(found.notes));
        if plan.kubernetes.suspends_jobs && plan.starts_api_first() && !plan.can_suspend_jobs() {
            problems.push(
                "--suspend-jobs needs a kubeconfig for this cluster: omit the flag, or set \
                 KUBECONFIG or create root's ~/.kube/config on a control plane host"
                    .to_owned(),
            );
            problems.extend(
                facts.kubeconfigs.iter().filter_map(|(label, found)| {
                    Some(format!("{label}: {}", found.as_ref().err()?))
                }),
            );
        }
        // A distribution generates etcd's settings when it starts.
        let starts_etcd = !plan.files_only && plan.platform().is_none();
        for host in plan.hosts().iter().filter(|host| starts_etcd && plan.gets_new_data(host)) {
            let label = &host.label;
            let Some(StartRisks { program, addresses, forced_by }) = facts.start_risks.get(label)
            else {
                continue;
            };
            problems.extend(
                program.iter().map(|path| {
                    format!("{label}: {} does not exist: install etcd", path.display())
                }),
            );
            problems.extend(addresses.iter().map(|address| {
                format!(
                    "{label}: etcd cannot listen on {address}: add that address, or correct its listen URLs"
                )
            }));
            let is_alone =
                plan.replace.is_none() && plan.quorum() == 1 && plan.absent_hosts.is_empty();
            let list = if is_alone { &mut self.warnings } else { &mut problems };
            list.extend(forced_by.iter().map(|origin| {
                format!("{label}: --force-new-cluster would drop all other members: remove it ({origin})")
            }));
        }
        if !held.is_empty() || !problems.is_empty() {
            // Without its disk, an etcd that seems healthy serves other data.
            let lacks_disk = plan.hosts().iter().any(|host| {
                plan.gets_new_data(host) && !plan.host_facts(host).list_missing_disks().is_empty()
            });
            let position = if lacks_disk { 0 } else { self.refusals.len() };
            self.refusals.insert(position, Refusal::Hosts { held, problems });
        }
    }
}
