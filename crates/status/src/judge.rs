//! Judges one cluster in one repository.

use crate::{
    ClusterStatus, DrillFacts, Finding, FindingKind, LastBackup, PointSource, RestorablePoint,
    backups, expectations::Expectations, history,
};
use advice::advise;
use jiff::{SignedDuration, Timestamp};
use repository::{
    checks::find_last_success,
    history::{HistoryCatalog, HistoryStatus, find_latest},
    listing::{ListedBackup, Listing, Target},
};
use settings::Schedule;
use units::ago;

/// How long a scheduled verification or drill may take.
const RUN_GRACE: SignedDuration = SignedDuration::from_hours(1);

/// What a repository has of a cluster.
#[derive(Debug)]
pub struct ClusterFacts {
    /// Its backups.
    pub listing: Listing,
    /// Its history.
    pub catalog: HistoryCatalog,
    /// Its drills.
    pub drills: DrillFacts,
}

pub(crate) fn judge(
    facts: &ClusterFacts,
    repository: &str,
    expected: &Expectations,
    now: Timestamp,
) -> ClusterStatus {
    let ClusterFacts { listing, catalog, drills } = facts;
    let recorded = HistoryStatus::new(catalog, listing);
    let last = backups::find_last(listing, now);
    let last_verification = find_last_success(&listing.checks);

    // A capture without a schedule creates no further backups while nothing is written.
    let is_idle = |last: &ListedBackup| {
        expected.accepts_idle
            && recorded.latest.is_some_and(|latest| {
                latest.revision == last.manifest.etcd.revision
                    && now.duration_since(latest.time) <= expected.history_lag
            })
    };
    let mut attention = backups::check(listing, last, now);
    if let Some(last) = last {
        if listing.fallen_revision(now).is_none() {
            attention.extend(history::check_revision(catalog, listing, last));
        }
        if !is_idle(last) {
            attention.extend(backups::check_age(last, expected.stale_after, now));
        }
        attention.extend(backups::check_includes(listing, last, &expected.include));
        let since = find_start(facts).unwrap_or(now);
        attention.extend(history::check(catalog, &recorded, since, expected, now));
        if let Some(schedule) = &expected.verify {
            attention.extend(check_verification(schedule, last_verification, since, now));
        }
        attention.extend(drills.check_result(last, now));
        if let Some(schedule) = &expected.drill {
            attention.extend(drills.check_age(schedule, since, now));
        }
    }
    ClusterStatus {
        restorable_until: find_latest_point(facts, now),
        last_backup: last.map(|last| LastBackup {
            name: last.id(),
            finished: last.manifest.finished,
            revision: last.manifest.etcd.revision,
        }),
        last_verification,
        last_drill: drills.last_passed.map(|id| id.started),
        drill: drills.last_drill(),
        ..ClusterStatus::new(Some(listing.cluster.clone()), repository, attention)
    }
}

/// The earliest time at which the repository is known to have had the cluster.
fn find_start(facts: &ClusterFacts) -> Option<Timestamp> {
    let backups = facts.listing.backups.iter().map(|backup| backup.manifest.finished);
    backups.chain(facts.catalog.timelines.iter().map(|timeline| timeline.start.id.began)).min()
}

/// The end of usable history, or the latest usable backup if that is later.
fn find_latest_point(facts: &ClusterFacts, now: Timestamp) -> Option<RestorablePoint> {
    let backup = facts.listing.find(&Target::Newest, now).ok().map(|found| RestorablePoint {
        time: found.backup.manifest.started,
        revision: found.backup.manifest.etcd.revision,
        source: PointSource::Backup,
    });
    let stretches = facts.catalog.stretches(&facts.listing);
    let history = find_latest(&stretches).map(|stretch| RestorablePoint {
        time: stretch.until(),
        revision: stretch.revisions.last,
        source: PointSource::History,
    });
    backup.into_iter().chain(history).max_by_key(|point| point.time)
}

/// Whether two runs were due after `last`. One missed run is tolerated.
pub(crate) fn is_overdue(schedule: &Schedule, last: Timestamp, now: Timestamp) -> bool {
    let second_slot = schedule.after(last).and_then(|first| schedule.after(first));
    second_slot.is_some_and(|slot| now.duration_since(slot) > RUN_GRACE)
}

fn check_verification(
    schedule: &Schedule,
    last: Option<Timestamp>,
    since: Timestamp,
    now: Timestamp,
) -> Option<Finding> {
    is_overdue(schedule, last.unwrap_or(since), now).then(|| {
        let message = match last {
            Some(last) => format!("the last clean verification was {}", ago(last, now)),
            None => "no scheduled verification has succeeded".to_owned(),
        };
        let help = advise!("run `lifeboat verify`, and check the log of `lifeboat serve`");
        Finding::problem(FindingKind::VerificationOverdue, message, help)
    })
}
