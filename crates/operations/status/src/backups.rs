//! Findings about backups.

use crate::{Expectations, Finding, FindingKind};
use advice::{Explain, FailureKind, advise};
use jiff::{SignedDuration, Timestamp};
use repository::{
    BackupId, Newness,
    history::Stretch,
    lineage::{Loss, Losses, SharedName},
    listing::{FallenRevision, ListedBackup, Listing, NAME_DELAY_MAX, UnfitReason},
    manifest::SourceDoubt,
    retention::{Policy, RetentionCandidate, Soundness, decide_all},
};
use settings::HISTORY_LAG_ALLOWED;
use std::collections::BTreeSet;
use units::{Revision, ago};

/// A deliberate deletion cannot be acknowledged, so its warning must end by itself.
const VANISHED_REPORTED_FOR: SignedDuration = SignedDuration::from_hours(7 * 24);

/// How far a writer's clock may be ahead, as when a restore selects a backup.
pub(crate) const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_hours(1);

/// The most recent backup. An import is as old as its data. One that is dated in the future must
/// not hide that backups have stopped, so it counts only if there is no other.
pub(crate) fn find_last(listing: &Listing, now: Timestamp) -> Option<&ListedBackup> {
    listing.backups.iter().max_by_key(|backup| {
        let time = backup.manifest.data_time();
        (!is_future(time, now), time, backup.manifest.finished)
    })
}

/// Whether the time is so far ahead that it would stay recent for more than the allowed interval.
pub(crate) fn is_future(time: Timestamp, now: Timestamp) -> bool {
    time > now && time.duration_since(now).unsigned_abs() > HISTORY_LAG_ALLOWED
}

pub(crate) fn report_no_backup(message: &str) -> Finding {
    let help = advise!(
        "check the repository's location and the log of `lifeboat serve`, or run `lifeboat backup`"
    );
    Finding::problem(FindingKind::NoBackup, message, help)
}

pub(crate) fn check_age(
    finished: Timestamp,
    expected: &Expectations,
    now: Timestamp,
) -> Option<Finding> {
    if is_future(finished, now) {
        let message = format!("the last backup is dated {finished:.0}, so its age is unknown");
        let help = advise!("check the clocks of this host and of the host that creates backups");
        return Some(Finding::problem(FindingKind::BackupStale, message, help));
    }
    expected.find_exceeded_age(finished, now).map(|stale_after| {
        let age = ago(finished, now);
        Finding::problem(
            FindingKind::BackupStale,
            format!("the last backup was taken {age}; the limit is {stale_after:#}"),
            advise!("check the log of `lifeboat serve` or the backup job; run `lifeboat backup`"),
        )
    })
}

/// A member without a leader may be cut off, so its backup shows nothing about later writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BackupDoubt {
    /// When the last backup without such a doubt started.
    pub(crate) complete_until: Option<Timestamp>,
}

impl BackupDoubt {
    pub(crate) fn find(listing: &Listing, last: &ListedBackup, now: Timestamp) -> Option<Self> {
        let may_lack_writes = |backup: &ListedBackup| {
            matches!(backup.manifest.etcd.doubt, Some(SourceDoubt::NoLeader | SourceDoubt::Behind))
        };
        let usable = listing.backups.iter().filter(|backup| backup.unfit_reason().is_none());
        let complete = usable.filter(|backup| !may_lack_writes(backup));
        let times = complete.map(|backup| backup.manifest.started);
        let complete_until = times.filter(|time| !is_future(*time, now)).max();
        may_lack_writes(last).then_some(Self { complete_until })
    }

    pub(crate) fn check_age(self, expected: &Expectations, now: Timestamp) -> Option<Finding> {
        let other = match self.complete_until {
            Some(time) => {
                expected.find_exceeded_age(time, now)?;
                format!("the last complete one was taken {}", ago(time, now))
            }
            None => "there is no other".to_owned(),
        };
        let message = format!(
            "the last backup may lack writes, because its member had no leader or was behind; {other}"
        );
        let help = advise!("find the cause with `lifeboat doctor`, and then run `lifeboat backup`");
        Some(Finding::problem(FindingKind::BackupStale, message, help))
    }
}

pub(crate) fn check_name(
    listing: &Listing,
    stretches: &[Stretch<'_>],
    expected: &Expectations,
) -> Option<Finding> {
    let (shared, host) =
        (listing.find_shared_name_with(stretches, expected.adopted)?, expected.host.as_deref());
    let own =
        listing.backups.iter().filter(|it| host.is_some() && it.manifest.host.as_deref() == host);
    let own = own.map(ListedBackup::id).max_by_key(|id| id.started());
    let kind = FindingKind::ClusterNameShared;
    let help = SharedName::advise();
    Some(if shared.is_concurrent || own.is_some_and(|own| shared.may_be_other(own)) {
        let message = format!("{shared}, so a restore must name its point");
        Finding::problem(kind, message, help)
    } else {
        Finding::warning(
            kind,
            format!(
                "{shared}, so the earlier ones are not pruned, and a restore must name its point"
            ),
            help,
        )
    })
}

/// Finds backups that recent manifests and verifications name, and that are gone although the
/// policy keeps them and Lifeboat has not deleted them.
pub(crate) fn check_vanished(
    listing: &Listing,
    policy: &Policy,
    now: Timestamp,
) -> Option<Finding> {
    let is_recent = |time| now.duration_since(time) < VANISHED_REPORTED_FOR;
    let manifests = listing.backups.iter().map(|backup| &backup.manifest);
    let checks = listing.checks.iter().filter(|check| is_recent(check.at));
    let mut gone: BTreeSet<_> =
        checks.flat_map(|it| it.verified.iter().chain(&it.checksummed)).copied().collect();
    gone.extend(manifests.filter(|it| is_recent(it.finished)).filter_map(|it| it.previous));
    gone.retain(|id| {
        listing.list_all().all(|backup| backup.id() != *id)
            && !listing.pruned.contains(id)
            && listing.unreadable.iter().all(|folder| folder.id != *id)
            && listing.checks.iter().all(|check| !check.damaged.contains(id))
    });
    if gone.is_empty() {
        return None;
    }
    // Names have all that the rules need. As history bases, they get the weakest claim to be kept.
    // A name can be later than its backup, so each also counts as older than any backup that has
    // at least its revision.
    let assume = |id: &BackupId| {
        let revision = Revision::UNSET.checked_add(id.at_least()).unwrap_or_default();
        let as_new = listing.backups.iter().filter(|it| it.manifest.etcd.revision >= revision);
        let near = as_new
            .map(|it| it.manifest.started)
            .filter(|it| id.started().duration_since(*it) <= NAME_DELAY_MAX);
        let started = near.fold(id.started(), Ord::min) - SignedDuration::from_nanos(1);
        RetentionCandidate {
            newness: Newness { dated: started, revision, is_undoubted: true, started, id: *id },
            bytes: 0,
            soundness: Soundness::Verified,
            pins: Vec::new(),
            is_history_base: true,
        }
    };
    let candidates: Vec<_> = listing
        .backups
        .iter()
        .map(ListedBackup::candidate)
        .chain(gone.iter().map(assume))
        .collect();
    let decisions = decide_all(&candidates, now, policy);
    let kept: Vec<_> = decisions.iter().filter(|it| it.keep && gone.contains(&it.id)).collect();
    Some(Finding::warning(
        FindingKind::BackupVanished,
        format!(
            "backups that the retention policy keeps have disappeared: {}, including {}",
            kept.len(),
            kept.first()?.id
        ),
        advise!(
            "unless you deleted them yourself, check what else deletes from the store, such as a lifecycle rule; this warning ends within seven days"
        ),
    ))
}

pub(crate) fn check_damage(listing: &Listing, last: Option<&ListedBackup>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let is_latest = |started| last.is_none_or(|last| started >= last.id().started());
    let (latest, older): (Vec<_>, Vec<_>) =
        listing.unreadable.iter().partition(|folder| is_latest(folder.id.started()));
    if let Some(folder) = latest.last() {
        let message = format!("cannot read the last backup: {}", folder.error);
        let finding = Finding::problem(FindingKind::BackupDamaged, message, folder.error.advice());
        findings.push(match folder.error.is_damage() {
            true => finding,
            false => Finding {
                kind: FindingKind::RepositoryError,
                failure: FailureKind::Store,
                ..finding
            },
        });
    }
    let Some(last) = last else { return findings };
    findings.extend(check_state(listing, last));
    let others = listing.backups.iter().filter(|backup| backup.id() != last.id());
    let damaged = others.filter(|backup| backup.soundness() == Soundness::Damaged).count();
    if damaged + older.len() > 0 {
        findings.push(Finding::warning(
            FindingKind::BackupDamaged,
            format!("damaged or unreadable older backups: {}", damaged + older.len()),
            advise!(
                "see `lifeboat list` and check the store; `lifeboat prune` removes damaged backups"
            ),
        ));
    }
    findings
}

fn check_state(listing: &Listing, last: &ListedBackup) -> Option<Finding> {
    // The record of a verification counts even if the backup could not be marked as damaged.
    let has_failed = (listing.checks.iter())
        .any(|check| check.damaged.contains(&last.id()) && Some(check.at) > last.last_check);
    let unfit = last.unfit_reason().or(has_failed.then_some(UnfitReason::Damaged));
    if unfit.is_none() && last.manifest.etcd.may_be_corrupt() {
        return Some(Finding::problem(
            FindingKind::BackupUnverified,
            "the last backup comes from a member with a CORRUPT alarm or a minority HashKV, so its values may be wrong",
            advise!("find the corrupt member with `lifeboat doctor`, and back up another one"),
        ));
    }
    if unfit.is_none() && last.manifest.etcd.members_differed() {
        return Some(Finding::problem(
            FindingKind::BackupUnverified,
            "the last backup is not verified, because the members' data differed",
            advise!(
                "find the corrupt member with `lifeboat doctor`, replace it, and back up again"
            ),
        ));
    }
    let (kind, state) = match unfit? {
        UnfitReason::Unverified => (FindingKind::BackupUnverified, "unverified".to_owned()),
        UnfitReason::Damaged => (FindingKind::BackupDamaged, "damaged".to_owned()),
        UnfitReason::Incomplete(why) => (FindingKind::BackupDamaged, format!("incomplete: {why}")),
    };
    let help = advise!("run `lifeboat backup` to replace it; `lifeboat show {}` has the details");
    let message = format!("the last backup is {state}");
    Some(Finding::problem(kind, message, help.about(last.id().to_string())))
}

/// Reports each open loss with its own commands, or else the fallen revision.
pub(crate) fn report_fall(fallen: &FallenRevision) -> Vec<Finding> {
    let report = |message, help| Finding::problem(FindingKind::RevisionFell, message, help);
    match &fallen.loss {
        Some(open) => {
            let lost = open.list().filter(|loss| !loss.is_parallel);
            lost.map(|loss| report(loss.to_string(), loss.advice())).collect()
        }
        None => vec![report(fallen.to_string(), fallen.advice())],
    }
}

/// Warns if most keys are gone. It is not a problem, because a deletion may be intended.
pub(crate) fn check_keys(
    listing: &Listing,
    losses: &Losses,
    last: &ListedBackup,
    now: Timestamp,
) -> Vec<Finding> {
    let report = |loss: &Loss| {
        let next = listing.find_first_after(loss);
        let is_reported = losses.list_open().any(|it| !it.is_certain() && it.after.backup == next);
        // The user has chosen to restore a point with fewer keys.
        let is_chosen = listing
            .get(loss.after.backup)
            .is_some_and(|after| after.manifest.is_first_after_restore());
        (!is_reported && !is_chosen)
            .then(|| Finding::warning(FindingKind::KeyLoss, loss.to_string(), loss.advice()))
    };
    losses.list_deletions(&last.manifest, now).filter_map(report).collect()
}

/// Warns that the latest backups may be of a rehearsal.
pub(crate) fn check_copy(listing: &Listing, expected: &Expectations) -> Option<Finding> {
    let moved =
        listing.find_possible_rehearsal(Some(&expected.restoring_host()), expected.adopted)?;
    let help = advise!(
        "if the original is still in use, rename the copy, and back up the original; otherwise \
         confirm the move on the new cluster: `lifeboat confirm`"
    );
    Some(Finding::warning(FindingKind::ClusterNameShared, moved.to_string(), help))
}
