//! Reads what a repository has of a cluster, and reduces it to the evidence for a verdict.

use crate::{
    BackedUpCluster, BackupFailure, CheckKind, DrillFacts, Expectations, Finding, FindingKind,
    LastBackup, LastDrill, PointSource, RestorablePoint, RunningCluster, authentication, backups,
    checks::{Observation, Observations},
    comparison::StoredData,
    files, history, keys, lines,
    sample::Sample,
};
use ::history::{HistoryAccess, RecentWrites};
use advice::Advice;
use futures::FutureExt;
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Repository, RepositoryError,
    checks::find_last_success,
    history::{
        DatedRevision, HistoryCatalog, HistoryStatus, HistorySurveyor, Stretch, find_latest,
    },
    lineage::{Losses, SeveralLines},
    listing::{FallenRevision, ListedBackup, Listing, Target},
    reports::WriterReport,
};
use std::cmp::Ordering;
use tokio::sync::Mutex;

/// What a repository has of a cluster.
#[derive(Debug)]
pub struct ClusterFacts {
    /// Its backups.
    pub listing: Listing,
    /// Its history.
    pub catalog: HistoryCatalog,
    /// Its drills.
    pub drills: DrillFacts,
    /// What reading some of its data has shown.
    pub(crate) sample: Sample,
    /// The numbers of two timelines that were recently captured side by side.
    pub concurrent_timelines: Option<[u32; 2]>,
    /// The timelines that a restore finds, if history contradicts the last backup.
    pub contradiction: Option<SeveralLines>,
    /// What the writers have reported since the last backup.
    pub reports: Vec<WriterReport>,
    /// Reads history, as far as that needs no key.
    pub(crate) access: HistoryAccess,
}

/// Reads the facts once, with the name of every history segment.
pub async fn read_facts(
    repository: &Repository,
    cluster: &ClusterName,
) -> Result<ClusterFacts, RepositoryError> {
    read_with(None, repository, cluster, Timestamp::now()).await
}

/// Reads one cluster's facts repeatedly, at a cost that does not grow with its history.
#[derive(Debug, Default)]
pub struct FactsReader(Mutex<HistorySurveyor>);

impl FactsReader {
    /// Reads the facts. Their segment names cannot be used to read history.
    pub async fn read(
        &self,
        repository: &Repository,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> Result<ClusterFacts, RepositoryError> {
        read_with(Some(&self.0), repository, cluster, now).await
    }
}

async fn read_with(
    surveyor: Option<&Mutex<HistorySurveyor>>,
    repository: &Repository,
    cluster: &ClusterName,
    now: Timestamp,
) -> Result<ClusterFacts, RepositoryError> {
    match read_once(surveyor, repository, cluster, now).boxed().await? {
        facts if facts.sample.is_outdated => {
            read_once(surveyor, repository, cluster, now).boxed().await
        }
        facts => Ok(facts),
    }
}

async fn read_once(
    surveyor: Option<&Mutex<HistorySurveyor>>,
    repository: &Repository,
    cluster: &ClusterName,
    now: Timestamp,
) -> Result<ClusterFacts, RepositoryError> {
    // History is listed last, so that a slow listing of backups does not make it look behind.
    let listing = repository.backups_by_index(cluster).await?;
    let catalog = async {
        match surveyor {
            Some(surveyor) => surveyor.lock().await.summarize(repository, &listing).await,
            None => repository.history(cluster).await,
        }
    };
    let reports = async {
        match backups::find_last(&listing, now) {
            Some(last) => repository.read_reports(cluster, last.id()).await,
            None => Ok(Vec::new()),
        }
    };
    let drills = DrillFacts::read(repository, cluster, now);
    let (catalog, drills, reports) = futures::join!(catalog, drills, reports);
    let mut catalog = catalog?;
    let confirmation = repository.confirm_history(cluster, &mut catalog).await;
    let facts = ClusterFacts {
        access: history::access_without_keys(repository, &listing),
        listing,
        catalog,
        drills,
        sample: Sample::default(),
        concurrent_timelines: None,
        contradiction: None,
        reports: reports?,
    };
    let mut sample = Sample::read(repository, &facts, now).await;
    if let Err(error) = confirmation {
        sample.record_unreadable_history(&error);
    }
    let concurrent_timelines = history::find_concurrent_timelines(&facts, now).await;
    let contradiction = lines::find_contradiction(&facts, now).await;
    Ok(ClusterFacts { sample, concurrent_timelines, contradiction, ..facts })
}

/// What a verdict is based on. The default is an empty repository. A process that has created a
/// backup, verified one or captured history since the listing updates those fields.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The most recent backup.
    pub last_backup: Option<LastBackup>,
    /// When a verification last found no damage.
    pub last_verification: Option<Timestamp>,
    /// The state of a running capture.
    pub capture: LiveCapture,
    /// The number of backups.
    pub backups: usize,
    /// Their size in the store.
    pub stored_bytes: u64,
    /// How many configured `include` paths the last backup lacks.
    pub missing_includes: usize,
    /// Whether a backup on this host would store files that the repository lacks.
    pub lacks_host_files: bool,
    /// Whether this host's recipients are newer than those of the last backup.
    pub has_newer_keys: bool,
    /// The last backup, if it makes this host leave the backups to one with newer recipients.
    pub superseded_by: Option<BackupId>,
    /// Why the last prunes of this process have failed.
    pub prune_error: Option<String>,
    /// Why this process's backups fail.
    pub backup_failure: Option<BackupFailure>,
    /// What etcd has last answered.
    pub running: Option<RunningCluster>,
    /// What etcd is compared with.
    pub(crate) stored: Option<StoredData>,
    /// What the writers have reported since the last backup.
    pub(crate) reports: Vec<WriterReport>,
    /// The report that this process has tried to store since the listing.
    pub(crate) attempted_report: Option<WriterReport>,
    /// The loss of data, or the backups between which the revision fell.
    pub fallen: Option<FallenRevision>,
    /// The evidence for each check. That of recent data is `last_backup`.
    pub(crate) observed: Observations,
    /// Whether the last backup or the history after it could not be read.
    pub(crate) is_unreadable: bool,
    /// The timelines, if there are several.
    pub(crate) lines: Option<SeveralLines>,
    /// The peer URLs in the latest backup that lists several members.
    pub(crate) peer_urls: Vec<String>,
    /// The cluster as the latest backup shows it.
    pub(crate) backed_up: Option<BackedUpCluster>,
    /// When a backup with the current recipients was last decrypted, on any host.
    pub(crate) last_decryption: Option<Timestamp>,
    /// Whether the last backup is unencrypted, or this host has its private key.
    pub(crate) is_key_checked: bool,
    /// What a recovery depends on, and what could not be checked.
    pub(crate) notes: Vec<String>,
    /// The last drill, whatever its result.
    pub(crate) drill: Option<LastDrill>,
    /// When the last drill that passed started.
    pub(crate) last_passed_drill: Option<Timestamp>,
    /// Since when the repository is known to have had the cluster.
    pub(crate) since: Option<Timestamp>,
    pub(crate) latest_point: Option<RestorablePoint>,
    /// Set if the last backup may lack writes, and no history follows it.
    pub(crate) doubt: Option<backups::BackupDoubt>,
    /// Whether no backup is due, because there is no schedule and nothing was written.
    pub(crate) is_idle: bool,
    /// Why history could not be restored up to the time of the listing.
    pub(crate) history_end: Option<Finding>,
    /// The findings that hold until the next listing.
    pub(crate) findings: Vec<Finding>,
}

/// What a running capture reports. It is more recent than a listing.
#[derive(Clone, Copy, Debug, Default)]
pub struct LiveCapture {
    /// The latest point that history can restore.
    pub latest: Option<DatedRevision>,
    /// Whether that is within the allowed lag. None while the capture is starting or unreachable.
    pub is_current: Option<bool>,
}

fn list_peer_urls(listing: &Listing) -> Vec<String> {
    let mut lists = listing.backups.iter().map(|backup| &backup.manifest.etcd.members);
    let members = lists.find(|members| members.len() > 1).into_iter().flatten();
    members.filter_map(|member| member.peer_urls.first().cloned()).collect()
}

impl Evidence {
    /// Applies the rules about stored data to facts that were read at `now`.
    pub fn new(facts: &ClusterFacts, expected: &Expectations, now: Timestamp) -> Self {
        let ClusterFacts { listing, catalog, drills, sample, .. } = facts;
        let last = backups::find_last(listing, now);
        // A record that is dated in the future must not hide that verifications have stopped.
        let past = listing.checks.partition_point(|check| !backups::is_future(check.at, now));
        let (stretches, losses) = catalog.judge(listing);
        let host = expected.restoring_host();
        let listed = catalog.find_several_lines(listing, (&stretches, &losses), Some(&host), now);
        let several = facts.contradiction.clone().or(listed);
        let latest = find_latest_point(facts, (&stretches, &losses), several.as_ref(), now);
        let mut evidence = Self {
            last_backup: last.map(|last| LastBackup::new(&last.manifest)),
            last_verification: find_last_success(&listing.checks[..past]),
            backups: listing.backups.len(),
            stored_bytes: listing.stored_bytes(),
            fallen: listing.find_fall(&losses, now),
            peer_urls: list_peer_urls(listing),
            backed_up: listing.backups.first().map(|it| BackedUpCluster::of(&it.manifest)),
            drill: drills.last_drill(),
            last_passed_drill: drills.last_passed.map(|id| id.started),
            since: find_start(facts),
            latest_point: latest.map(|(point, _)| point),
            stored: latest.map(|(point, base)| StoredData {
                revision: point.revision,
                base: base.manifest.clone(),
                has_history: point.source == PointSource::History,
                recent_writes: find_latest(&stretches)
                    .filter(|_| !expected.records_history())
                    .map(|stretch| RecentWrites::of(&facts.access, stretch.timeline)),
            }),
            reports: facts.reports.clone(),
            lines: several,
            findings: backups::check_damage(listing, last),
            ..Self::default()
        };
        let latest_state = latest.map(|(point, base)| (base, point.revision, point.time));
        evidence.findings.extend(authentication::check_backups(listing, latest_state));
        evidence.findings.extend(sample.unauthenticated.clone());
        let Some(last) = last else { return evidence };
        if latest.is_some_and(|(point, _)| point.source == PointSource::Backup) {
            evidence.doubt = backups::BackupDoubt::find(listing, last, now);
        }
        evidence.last_decryption = keys::find_last_decryption(facts, &last.manifest);
        evidence.observe_sample(sample, now);
        evidence.observe_key(listing, last, expected, now);
        evidence.observe_files(listing, last);
        evidence.observe_latest(now);
        evidence.check_needs(listing, &last.manifest, expected);
        let own = &expected.recipients;
        evidence.has_newer_keys = last.manifest.compare_keys(own) == Some(Ordering::Greater);
        let slot = expected.schedule.as_ref().and_then(|schedule| schedule.previous_slot(now));
        // This host cannot authenticate the backups of a newer key.
        let recent = listing
            .unauthenticated
            .iter()
            .filter(|other| !backups::is_future(other.manifest.finished, now));
        let newest =
            recent.chain([last]).max_by_key(|backup| backup.manifest.finished).unwrap_or(last);
        let is_superseded = (expected.host.as_deref().zip(slot))
            .is_some_and(|(host, slot)| newest.manifest.supersedes(host, own, slot));
        evidence.superseded_by = is_superseded.then_some(newest.id());
        let findings = &mut evidence.findings;
        let shared = [
            backups::check_name(listing, &stretches, expected),
            history::check_writers(facts),
            lines::check_copies(facts, &losses),
            // Its confirmation would also cover an open loss.
            backups::check_copy(listing, expected).filter(|_| losses.find_reported().is_none()),
        ];
        findings.extend(shared.into_iter().flatten().min_by_key(|finding| finding.severity));
        let mismatches = [
            keys::check_rotation(listing, is_superseded, expected),
            keys::check_recipients(listing, last, expected),
            sample.base_with_other_keys.map(keys::report_history),
        ];
        findings.extend(mismatches.into_iter().flatten().min_by_key(|finding| finding.severity));
        findings.extend(backups::check_keys(listing, &losses, last, now));
        if let Some(fallen) = &evidence.fallen {
            findings.extend(backups::report_fall(fallen));
        } else {
            let policy = expected.retention.as_ref();
            findings.extend(policy.and_then(|it| backups::check_vanished(listing, it, now)));
        }
        let missing =
            files::list_missing(files::find_own(listing, last, expected), &expected.include);
        evidence.missing_includes = missing.len();
        findings.extend(files::check_includes(&missing));
        findings.extend(drills.check_result(last, expected, now));

        let (recorded, since) =
            (HistoryStatus::new(catalog, listing), evidence.since.unwrap_or(now));
        evidence.history_end = history::check(facts, &recorded, since, expected, now, findings);
        evidence.is_idle = expected.schedule.is_none()
            && expected.stale_after.is_none()
            && recorded.latest.is_some_and(|latest| {
                latest.revision == last.manifest.etcd.revision
                    && now.duration_since(latest.time) <= expected.history_lag()
            });
        evidence
    }

    fn observe_sample(&mut self, sample: &Sample, now: Timestamp) {
        let results = || sample.backup.iter().chain(&sample.history);
        let fault = results().find_map(|result| result.clone().err());
        self.is_unreadable = fault.is_some();
        self.findings.extend(fault.into_iter().chain(sample.files.clone()));
        let observation = match (&sample.backup, &sample.history) {
            _ if self.is_unreadable => return,
            (None, _) => Observation::Unavailable("the last backup is not usable".to_owned()),
            (Some(_), None) => Observation::Seen("the last backup was opened".to_owned(), now),
            (Some(_), Some(_)) => {
                let reason = "the last backup and both ends of its history were opened";
                Observation::Seen(reason.to_owned(), now)
            }
        };
        self.observed.insert(CheckKind::Readable, observation);
    }

    fn observe_latest(&mut self, now: Timestamp) {
        let observation = match (&self.lines, self.latest_point) {
            (Some(_), _) => Observation::Unavailable("there are several open timelines".to_owned()),
            (None, None) => Observation::Unavailable("no point can be restored".to_owned()),
            (None, Some(_)) => Observation::Seen("there is one open timeline".to_owned(), now),
        };
        self.observed.insert(CheckKind::Latest, observation);
    }

    /// Records a backup that this process has stored. If it is the first, it is all the evidence
    /// until the next listing.
    pub fn record_backup(&mut self, backup: LastBackup) {
        if self.last_backup.replace(backup).is_some_and(|last| last.name != backup.name) {
            // The backup has the running cluster's data, whatever came before it.
            self.findings.retain(|finding| finding.kind != FindingKind::ClusterChanged);
            self.reports.clear();
            self.stored = None;
        }
        if self.observed.is_empty() {
            let seen = |reason: &str| Observation::Seen(reason.to_owned(), backup.finished);
            self.observed
                .insert(CheckKind::Readable, seen("the backup was verified as it was stored"));
            self.observed.insert(CheckKind::Latest, seen("there is one backup"));
        }
    }

    /// Records that the repository cannot be read. The earlier evidence and the first error remain.
    pub fn record_error(&mut self, message: String, help: Advice) {
        if !self.has(FindingKind::RepositoryError) {
            self.findings.push(Finding::problem(FindingKind::RepositoryError, message, help));
        }
    }

    pub(crate) fn has(&self, kind: FindingKind) -> bool {
        self.findings.iter().any(|finding| finding.kind == kind)
    }
}

fn find_start(facts: &ClusterFacts) -> Option<Timestamp> {
    let backups = facts.listing.backups.iter().map(|backup| backup.manifest.finished);
    backups.chain(facts.catalog.timelines.iter().map(|timeline| timeline.start.id.began)).min()
}

/// The end of usable history, or the latest usable backup if that is later. Also returns the backup
/// that a restore starts from.
fn find_latest_point<'f>(
    facts: &'f ClusterFacts,
    (stretches, losses): (&[Stretch<'f>], &Losses),
    several: Option<&SeveralLines>,
    now: Timestamp,
) -> Option<(RestorablePoint, &'f ListedBackup)> {
    if matches!(facts.sample.backup, Some(Err(_))) {
        return None;
    }
    if let Some(several) = several.filter(|several| !several.needs_no_choice()) {
        let line = several.lines.first()?;
        let base = facts.listing.get(line.backup)?;
        let is_backup = base.manifest.started >= line.until;
        let source = if is_backup { PointSource::Backup } else { PointSource::History };
        return Some((RestorablePoint { time: line.until, revision: line.revision, source }, base));
    }
    let backup = facts.listing.find_with_losses(&Target::Newest, losses, now).ok().map(|found| {
        let point = RestorablePoint {
            time: found.backup.manifest.started,
            revision: found.backup.manifest.etcd.revision,
            source: PointSource::Backup,
        };
        (point, found.backup)
    });
    let is_readable = !matches!(facts.sample.history, Some(Err(_)));
    let history = find_latest(stretches).filter(|_| is_readable).map(|stretch| {
        let point = RestorablePoint {
            time: stretch.complete_until(),
            revision: stretch.revisions.last,
            source: PointSource::History,
        };
        (point, stretch.last_base())
    });
    backup
        .into_iter()
        .chain(history)
        .max_by_key(|(point, _)| (!backups::is_future(point.time, now), point.time))
}
