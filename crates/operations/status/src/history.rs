//! Findings about history.

use crate::{
    ClusterFacts, Evidence, Expectations, ExpectedHistory, Finding, FindingKind, Severity, backups,
};
use ::history::HistoryAccess;
use advice::{Advice, Explain, advise};
use codec::Identities;
use futures::FutureExt;
use jiff::{SignedDuration, Timestamp};
use repository::{
    Repository,
    history::{HistoryStatus, Hole, TimelineHistory},
    lineage::SharedName,
    listing::Listing,
};
use std::path::PathBuf;
use units::{age, ago};

/// How long a gap is reported after history has resumed.
const GAP_RECENT: SignedDuration = SignedDuration::from_hours(24);

/// How long damage is reported after history has resumed. It is found only by a later verification.
const DAMAGE_RECENT: SignedDuration = SignedDuration::from_hours(7 * 24);

/// After this long, history that no configuration requires is assumed to be turned off on purpose.
const STOPPED_RECENT: SignedDuration = SignedDuration::from_hours(7 * 24);

/// Checks the history of a cluster that the repository has had `since` that time. Adds what is
/// wrong with its past to `findings`, and returns what is wrong with its end.
pub(crate) fn check(
    ClusterFacts { catalog, listing, .. }: &ClusterFacts,
    recorded: &HistoryStatus,
    since: Timestamp,
    expected: &Expectations,
    now: Timestamp,
    findings: &mut Vec<Finding>,
) -> Option<Finding> {
    if let Some(error) = catalog.unreadable.first() {
        let message = error.to_string();
        findings.push(Finding::warning(FindingKind::HistoryDamaged, message, error.advice()));
    }
    let current = catalog.timelines.iter().rfind(|timeline| !timeline.segments.is_empty());
    let Some(current) = current else {
        let is_due = matches!(expected.history, ExpectedHistory::Enabled(_))
            && now.duration_since(since) > expected.history_lag();
        return is_due.then(|| report_behind("history is enabled, but none is recorded".into()));
    };
    let open = recorded.timelines.last().and_then(|timeline| timeline.holes.last());
    let open = open.filter(|hole| hole.before.is_none());
    let stopped_for = now.duration_since(current.last_live());
    let severity = match (expected.history, stopped_for <= STOPPED_RECENT) {
        (ExpectedHistory::Enabled(_), _) | (ExpectedHistory::Unknown, true) => Severity::Problem,
        (ExpectedHistory::Unknown, false) | (ExpectedHistory::Disabled, true) => Severity::Warning,
        (ExpectedHistory::Disabled, false) => return None,
    };
    for (is_damage, period) in [(true, DAMAGE_RECENT), (false, GAP_RECENT)] {
        let end = |hole: &Hole| hole.before.unwrap_or(hole.after).time;
        let past = recorded.holes().filter(|hole| hole.is_damage == is_damage);
        let latest = past.filter(|hole| Some(*hole) != open).max_by_key(|hole| end(hole));
        let recent = latest.filter(|hole| now.duration_since(end(hole)) <= period);
        findings.extend(recent.map(report_past_hole));
    }
    let of_end = check_lost_segments(current, listing)
        .filter(|_| open.is_none_or(|hole| !hole.is_damage))
        .or_else(|| check_end((current, listing), recorded, open, expected.history_lag(), now));
    // It is not a problem yet, because a capture needs some time to create a base after it.
    if let Some(hole) = open.filter(|_| of_end.is_none()) {
        findings.push(Finding { severity: Severity::Warning, ..report_open_gap(hole) });
    }
    Some(Finding { severity, ..of_end? })
}

/// A verification leaves no verdict on missing segments that were never verified, so that they can
/// be copied back. Its record makes the gap damage until it is filled, or a base follows it.
fn check_lost_segments(current: &TimelineHistory, listing: &Listing) -> Option<Finding> {
    let base = &current.bases(listing).pop()?.manifest;
    let is_cut_off = current.runs().last()?.after > base.etcd.revision;
    let was_found = listing.checks.iter().any(|it| it.history_damaged && it.at >= base.started);
    (is_cut_off && was_found).then(|| {
        let message = format!("history is damaged after backup {}, its latest base", base.id);
        Finding::problem(FindingKind::HistoryDamaged, message, advise_new_base())
    })
}

/// Makes no request unless the names show an overlap. A segment that cannot be read shows nothing.
pub(crate) async fn find_concurrent_timelines(
    facts: &ClusterFacts,
    now: Timestamp,
) -> Option<[u32; 2]> {
    if facts.catalog.list_overlapping(&facts.listing, now).is_empty() {
        return None;
    }
    let found = facts.access.find_concurrent_timelines(&facts.listing, now).boxed().await;
    found.ok().flatten()
}

/// Access to the indexes of segments, which are not encrypted.
pub(crate) fn access_without_keys(repository: &Repository, listing: &Listing) -> HistoryAccess {
    HistoryAccess {
        repository: repository.clone(),
        cluster: listing.cluster.clone(),
        identities: Identities::none(),
        spool_dir: PathBuf::new(),
    }
}

/// Checks that the latest history was written by one cluster.
pub(crate) fn check_writers(facts: &ClusterFacts) -> Option<Finding> {
    let message = match facts.catalog.find_shared_timeline(&facts.listing) {
        Some(timeline) => format!(
            "timeline {} has data from two clusters, probably from a clone, so a restore may fail \
             or return the wrong data",
            timeline.number
        ),
        None => {
            let [first, second] = facts.concurrent_timelines?;
            format!(
                "timelines {first} and {second} were live at the same time, probably because a \
                 restored copy uses this name, so a restore may choose the wrong one"
            )
        }
    };
    Some(Finding::problem(FindingKind::ClusterNameShared, message, SharedName::advise()))
}

pub(crate) fn advise_new_base() -> Advice {
    advise!("run `lifeboat backup` to create a base, and check the capture's log")
}

/// Checks the end of history with what a running capture has reported since the listing.
pub(crate) fn check_capture(evidence: &Evidence, expected: &Expectations) -> Option<Finding> {
    let (listed, capture) = (evidence.history_end.clone(), evidence.capture);
    if expected.has_unrecorded_stop {
        let worse = listed.filter(|finding| finding.kind != FindingKind::HistoryBehind);
        return worse.or_else(|| Some(report_unrecorded_stop()));
    }
    match capture.is_current {
        None => listed,
        // A capture learns of damage and of deleted objects only at its own next listing.
        Some(true) => listed.filter(|finding| finding.kind != FindingKind::HistoryBehind),
        Some(false) => {
            listed.or_else(|| Some(report_behind("history lacks the latest changes".into())))
        }
    }
}

/// Checks that history can be restored up to the present.
fn check_end(
    (current, listing): (&TimelineHistory, &Listing),
    recorded: &HistoryStatus,
    open: Option<&Hole>,
    lag: SignedDuration,
    now: Timestamp,
) -> Option<Finding> {
    let is_recent = |time| now.duration_since(time) <= lag;
    let new_base = advise_new_base();
    if let Some(hole) = open.filter(|hole| hole.is_damage) {
        let message = format!("history is damaged after {}", hole.after);
        return Some(Finding::problem(FindingKind::HistoryDamaged, message, new_base));
    }
    if let Some(latest) = recorded.latest.filter(|latest| is_recent(latest.time)) {
        return backups::is_future(latest.time, now).then(|| {
            let message = format!("history is dated {:.0}, so its age is unknown", latest.time);
            let help =
                advise!("check the clocks of this host and of the host that records history");
            Finding::problem(FindingKind::HistoryBehind, message, help)
        });
    }
    if !is_recent(current.last_live()) {
        let last = ago(current.last_live(), now);
        return Some(report_behind(format!("history was last recorded {last}")));
    }
    // The capture is running, but what it stores is old or cannot be restored.
    let end = recorded.timelines.last().and_then(|timeline| timeline.stretches.last());
    if let Some(end) = end.filter(|_| open.is_none()) {
        let behind = age(end.until.time, now);
        return Some(report_behind(format!("history is {behind} behind etcd")));
    }
    // On a new timeline or after a gap, a recent backup covers the time until there is a base.
    if backups::find_last(listing, now).is_some_and(|last| is_recent(last.manifest.data_time())) {
        return None;
    }
    Some(match open {
        Some(hole) => report_open_gap(hole),
        None => {
            let message = "history cannot be restored: it has no valid base backup";
            Finding::problem(FindingKind::HistoryNoBase, message, new_base)
        }
    })
}

fn report_open_gap(hole: &Hole) -> Finding {
    let message = format!("history has a gap after {}, and no later base", hole.after);
    Finding::problem(FindingKind::HistoryGap, message, advise_new_base())
}

fn report_behind(message: String) -> Finding {
    let help = advise!(
        "check that etcd and `lifeboat serve` (or `lifeboat history capture`) are running, and \
         read the capture's log"
    );
    Finding::problem(FindingKind::HistoryBehind, message, help)
}

fn report_unrecorded_stop() -> Finding {
    let message = "etcd has stopped, and history may lack its last writes";
    let help = advise!("run etcd until history has caught up");
    Finding::problem(FindingKind::HistoryBehind, message, help)
}

fn report_past_hole(hole: &Hole) -> Finding {
    let range = match hole.before {
        Some(before) => format!("between {} and {before}", hole.after),
        None => format!("after {} on an earlier timeline", hole.after),
    };
    match hole.is_damage {
        true => Finding::warning(
            FindingKind::HistoryDamaged,
            format!("history is damaged {range}"),
            advise!("check the store; `lifeboat history status` shows what can be restored"),
        ),
        false => Finding::warning(
            FindingKind::HistoryGap,
            format!("history has a gap {range}"),
            advise!("`lifeboat history fill DATA_DIR` can fill it from a member's WAL"),
        ),
    }
}
