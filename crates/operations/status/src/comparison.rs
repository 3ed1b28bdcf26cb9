//! Compares the running cluster with the point that `latest` would restore.

use crate::{
    Evidence, Expectations, ExpectedHistory, Finding, FindingKind, Lag, RestorablePoint,
    RunningCluster,
    running::{ClusterState, Member, Position, STEP_TIMEOUT},
};
use ::history::{RecentWrites, WritesMatch};
use advice::{Advice, advise};
use etcd_live::{Connector, Endpoint, LiveError};
use futures::future::BoxFuture;
use jiff::Timestamp;
use repository::{Manifest, lineage::INDEX_TOLERANCE, manifest::Source};
use settings::HISTORY_LAG_ALLOWED;
use tokio::time::timeout;
use units::Revision;

/// The data that `latest` would restore.
#[derive(Clone, Debug)]
pub(crate) struct StoredData {
    pub(crate) revision: Revision,
    /// The backup that it starts from.
    pub(crate) base: Manifest,
    /// Whether history follows it.
    pub(crate) has_history: bool,
    /// The end of that history, unless this process records it.
    pub(crate) recent_writes: Option<RecentWrites>,
}

/// Why a writer's attempts to back up have failed.
#[derive(Clone, Debug)]
pub struct BackupFailure {
    /// When the first attempt after the last backup failed.
    pub since: Timestamp,
    /// The latest error.
    pub error: String,
}

impl Evidence {
    /// Asks the cluster, and compares it with the stored data. Because that was listed first, a
    /// cluster that continues it cannot have less.
    pub fn compare<'a>(
        &'a mut self,
        connector: &'a Connector,
        endpoints: &'a [Endpoint],
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let (running, member) = RunningCluster::connect(connector, endpoints).await;
            if let (Some(stored), Some(position), Some(member)) =
                (&self.stored, running.position(), member)
            {
                let difference = match stored.compare_position(position) {
                    None if stored.has_history => stored.compare_end(&member, position).await,
                    None => stored.compare_contents(&member).await,
                    found => found,
                };
                self.findings.extend(difference.map(|why| report_change(&why)));
            }
            self.running = Some(running);
        })
    }

    /// Records a probe between two listings. Returns whether it calls for a new comparison.
    pub fn record_probe(&mut self, mut probe: RunningCluster) -> bool {
        let earlier = self.running.as_ref();
        if earlier.is_some_and(|earlier| earlier.observed > probe.observed) {
            return false;
        }
        let compared = self.stored.as_ref().zip(probe.position());
        let differs =
            compared.is_some_and(|(stored, running)| stored.compare_position(running).is_some());
        let may_have_changed = probe.may_have_changed_since(earlier)
            || (differs && !self.has(FindingKind::ClusterChanged));
        earlier.inspect(|earlier| probe.follow(earlier));
        self.running = Some(probe);
        may_have_changed && self.last_backup.is_some()
    }

    /// Takes the evidence of a later listing, and remembers since when etcd has been unreachable.
    pub fn renew(&mut self, mut later: Self) {
        if let Some((running, earlier)) = later.running.as_mut().zip(self.running.as_ref()) {
            running.follow(earlier);
        }
        *self = later;
    }
}

impl StoredData {
    fn compare_position(&self, running: &Position) -> Option<String> {
        let (base, id) = (&self.base, &running.cluster_id);
        if let Some(stored) = base.etcd.cluster_id.as_ref().filter(|stored| *stored != id) {
            return Some(format!("it has cluster ID {id}, and backup {} has {stored}", base.id));
        }
        if running.revision < self.revision {
            return Some(format!(
                "it is at revision {}, and the repository at {}",
                running.revision, self.revision
            ));
        }
        self.has_longer_log_than(running).then(|| {
            format!("its raft log was restarted after backup {}, as by a restore", base.id)
        })
    }

    /// Each revision takes a raft entry, so the index of one cluster grows at least as fast.
    fn has_longer_log_than(&self, running: &Position) -> bool {
        let (etcd, (revision, index)) = (&self.base.etcd, running.member);
        // Only a member's own snapshot has the index that belongs to its revision.
        let is_live = matches!(self.base.source, Source::Live { .. });
        let stored = etcd.profile.as_ref().and_then(|profile| profile.raft_index);
        stored.filter(|_| is_live && revision > etcd.revision).is_some_and(|stored| {
            let least = stored.saturating_add(revision.writes_since(etcd.revision));
            index.saturating_add(INDEX_TOLERANCE) < least
        })
    }

    async fn compare_end(&self, member: &Member, running: &Position) -> Option<String> {
        match self.recent_writes.as_ref()?.compare(&member.connection, running.revision).await {
            WritesMatch::Differs(revision) => {
                Some(format!("its revision {revision} differs from the recorded one"))
            }
            WritesMatch::Same | WritesMatch::Unknown => None,
        }
    }

    /// Finds a clone or a reverted disk that has passed the stored revision. A member that fails to
    /// answer shows no difference.
    async fn compare_contents(&self, member: &Member) -> Option<String> {
        let (base, connection) = (&self.base, &member.connection);
        let differs = async {
            if let Some(stored) = &base.etcd.kubernetes_uid
                && backup::read_kubernetes_uid(connection).await?.is_some_and(|uid| uid != *stored)
            {
                return Ok(true);
            }
            let may_hash = member.status.is_cheap_to_hash()
                && base.etcd.cluster_id.is_some()
                && base.etcd.hash_kv.differed.is_empty();
            Ok::<_, LiveError>(
                may_hash && backup::has_state_of(connection, base).await? == Some(false),
            )
        };
        let differs = timeout(STEP_TIMEOUT, differs).await.ok()?.ok()?;
        differs.then(|| format!("it has never had the data of backup {}", base.id))
    }
}

fn report_change(why: &str) -> Finding {
    let message = format!("etcd does not continue the stored data: {why}");
    Finding::problem(FindingKind::ClusterChanged, message, advise_change())
}

pub(crate) fn advise_change() -> Advice {
    advise!(
        "if you restored or replaced etcd on purpose, run `lifeboat backup`; otherwise run `lifeboat doctor`"
    )
}

pub(crate) fn advise_split() -> Advice {
    advise!(
        "run `lifeboat doctor`; if one endpoint is not this cluster's, remove it from the settings"
    )
}

/// The findings that follow from the last probe, and from a writer's own attempts.
pub(crate) fn check_running(
    evidence: &Evidence,
    expected: &Expectations,
    now: Timestamp,
) -> Option<Finding> {
    let mut failure = evidence.backup_failure.clone();
    match evidence.running.as_ref().map(|running| (&running.state, running.since)) {
        Some((ClusterState::Split(why), _)) => {
            let message = format!("etcd is split, and only one part can be stored: {why}");
            return Some(Finding::problem(FindingKind::ClusterSplit, message, advise_split()));
        }
        // A reader may only lack the access that the writer has.
        Some((ClusterState::Unreachable(why), since)) if expected.writer.is_some() => {
            failure = failure.or(Some(BackupFailure { since, error: why.clone() }));
        }
        _ => {}
    }
    let BackupFailure { since, error } = failure?;
    // History has its own finding, a later backup shows that another writer works, and a restart
    // of etcd is no outage.
    if matches!(expected.history, ExpectedHistory::Enabled(_))
        || evidence.last_backup?.finished > since
        || now.duration_since(since).unsigned_abs() <= HISTORY_LAG_ALLOWED
    {
        return None;
    }
    let message = format!("no backup has been possible since {since:.0}: {error}");
    Some(Finding::problem(FindingKind::BackupBlocked, message, advise_blocked()))
}

pub(crate) fn advise_blocked() -> Advice {
    advise!("correct the cause, and run `lifeboat backup`; if etcd is down, run `lifeboat doctor`")
}

/// Says why a cluster that was asked has not been compared.
pub(crate) fn describe_uncompared(running: &RunningCluster) -> Option<String> {
    let why = match &running.state {
        ClusterState::Unreachable(why) => why,
        ClusterState::NoQuorum => "it has no quorum",
        ClusterState::Serving(_) | ClusterState::Split(_) => return None,
    };
    Some(format!("not compared with the running cluster: {why}"))
}

/// What a restore of this point would lose, if the cluster continues it.
pub(crate) fn measure_lag(
    point: RestorablePoint,
    running: Option<&RunningCluster>,
    now: Timestamp,
) -> Option<Lag> {
    // The writer's clock is ahead, so the age of the point is unknown.
    if point.time.duration_since(now).as_secs() > 0 {
        return None;
    }
    let mut lag_start = point.time;
    let mut writes = None;
    if let Some(running) = running
        && let Some(position) = running.position()
    {
        // A capture can have stored more since the probe.
        let unstored = position.revision.max(point.revision).writes_since(point.revision);
        if unstored == 0 {
            lag_start = lag_start.max(running.observed);
        }
        writes = Some(unstored);
    }
    let millis = u64::try_from(now.duration_since(lag_start).as_millis()).unwrap_or(0);
    Some(Lag { seconds: millis.div_ceil(1000), writes })
}
