//! Findings about backups.

use crate::{Finding, FindingKind};
use advice::{Explain, FailureKind, advise};
use jiff::{SignedDuration, Timestamp};
use repository::{
    listing::{ListedBackup, Listing, UnfitReason},
    retention::Soundness,
};
use std::path::PathBuf;
use units::ago;

/// How far a writer's clock may be ahead, as when a restore selects a backup.
pub(crate) const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_hours(1);

/// The last backup's key count is compared with the backups of this period before it.
const KEY_LOSS_LOOKBACK: SignedDuration = SignedDuration::from_hours(24);

/// The backup that finished last. One that is dated in the future must not hide that backups have
/// stopped, so it counts only if there is no other.
pub(crate) fn find_last(listing: &Listing, now: Timestamp) -> Option<&ListedBackup> {
    listing.backups.iter().max_by_key(|backup| (!is_future(backup, now), backup.manifest.finished))
}

fn is_future(backup: &ListedBackup, now: Timestamp) -> bool {
    backup.manifest.finished.duration_since(now) > CLOCK_SKEW_MAX
}

pub(crate) fn report_no_backup(message: &str) -> Finding {
    let help = advise!(
        "check the repository's location and the log of `lifeboat serve`, or run `lifeboat backup`"
    );
    Finding::problem(FindingKind::NoBackup, message, help)
}

pub(crate) fn check_age(
    last: &ListedBackup,
    stale_after: SignedDuration,
    now: Timestamp,
) -> Option<Finding> {
    let finished = last.manifest.finished;
    if is_future(last, now) {
        let message = format!("the last backup is dated {finished:.0}, so its age is unknown");
        let help = advise!("check the clocks of this host and of the host that creates backups");
        return Some(Finding::problem(FindingKind::BackupStale, message, help));
    }
    (now.duration_since(finished) > stale_after).then(|| {
        let age = ago(finished, now);
        Finding::problem(
            FindingKind::BackupStale,
            format!("the last backup finished {age}; the limit is {stale_after:#}"),
            advise!("check the log of `lifeboat serve` or the backup job; run `lifeboat backup`"),
        )
    })
}

/// A backup skips a missing path, and retention eventually deletes the backups that had it.
pub(crate) fn check_includes(
    listing: &Listing,
    last: &ListedBackup,
    configured: &[PathBuf],
) -> Option<Finding> {
    let missing = listing.list_missing_includes(last, configured);
    (!missing.is_empty()).then(|| {
        let paths: Vec<_> = missing.iter().map(|path| format!("{path:?}")).collect();
        Finding::problem(
            FindingKind::IncludeMissing,
            format!("the last backup lacks included paths: {}", paths.join(", ")),
            advise!(
                "restore the paths or correct `include` in the config file, then run `lifeboat backup`"
            ),
        )
    })
}

/// Checks the state of the backups and the data in them.
pub(crate) fn check(
    listing: &Listing,
    last: Option<&ListedBackup>,
    now: Timestamp,
) -> Vec<Finding> {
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
    let Some(last) = last else {
        if findings.is_empty() {
            findings.push(report_no_backup("the repository has no backup of this cluster"));
        }
        return findings;
    };
    findings.extend(check_state(last));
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
    findings.extend(match listing.fallen_revision(now) {
        Some(fallen) => {
            Some(Finding::problem(FindingKind::RevisionFell, fallen.to_string(), fallen.advice()))
        }
        None => check_keys(listing, last),
    });
    findings
}

fn check_state(last: &ListedBackup) -> Option<Finding> {
    let (kind, state) = match last.unfit_reason()? {
        UnfitReason::Unverified => (FindingKind::BackupUnverified, "unverified".to_owned()),
        UnfitReason::Damaged => (FindingKind::BackupDamaged, "damaged".to_owned()),
        UnfitReason::Incomplete(why) => (FindingKind::BackupDamaged, format!("incomplete: {why}")),
    };
    let help = advise!("run `lifeboat backup` to replace it; `lifeboat show {}` has the details");
    let message = format!("the last backup is {state}");
    Some(Finding::problem(kind, message, help.about(last.id().to_string())))
}

/// Warns if most keys are gone. The deletion may be intended, so it is not a problem.
fn check_keys(listing: &Listing, last: &ListedBackup) -> Option<Finding> {
    let started = last.manifest.started;
    let earlier = listing.backups.iter().filter(|backup| {
        // A restore can lose keys too, so only an acknowledged reset ends the comparison.
        backup.manifest.started < started
            && !listing.began_anew_after(backup.manifest.started)
            && backup.unfit_reason().is_none()
    });
    let previous = earlier.clone().max_by_key(|backup| backup.manifest.started);
    let recent = earlier
        .filter(|backup| started.duration_since(backup.manifest.started) <= KEY_LOSS_LOOKBACK);
    let keys = last.manifest.etcd.live_keys;
    let before = recent
        .chain(previous)
        .filter(|backup| backup.manifest.etcd.live_keys > keys.saturating_mul(2))
        .max_by_key(|backup| backup.manifest.started)?;
    let (id, had) = (before.id(), before.manifest.etcd.live_keys);
    Some(Finding::warning(
        FindingKind::KeyLoss,
        format!("most keys are gone: the last backup has {keys}, down from {had} in {id}"),
        advise!("if this was not intended, `lifeboat restore --dry-run` finds the last good point"),
    ))
}
