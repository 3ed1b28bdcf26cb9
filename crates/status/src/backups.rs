//! Findings about backups.

use crate::{Expectations, Finding, FindingKind};
use advice::{Explain, FailureKind, advise};
use history::KeyLoss;
use jiff::{SignedDuration, Timestamp};
use repository::{
    listing::{ListedBackup, Listing, UnfitReason},
    retention::Soundness,
};
use std::path::PathBuf;
use units::ago;

/// How far a writer's clock may be ahead, as when a restore selects a backup.
pub(crate) const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_hours(1);

/// The backup that finished last. One that is dated in the future must not hide that backups have
/// stopped, so it counts only if there is no other.
pub(crate) fn find_last(listing: &Listing, now: Timestamp) -> Option<&ListedBackup> {
    listing
        .backups
        .iter()
        .max_by_key(|it| (!is_future(it.manifest.finished, now), it.manifest.finished))
}

fn is_future(time: Timestamp, now: Timestamp) -> bool {
    time.duration_since(now) > CLOCK_SKEW_MAX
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
            format!("the last backup finished {age}; the limit is {stale_after:#}"),
            advise!("check the log of `lifeboat serve` or the backup job; run `lifeboat backup`"),
        )
    })
}

/// A backup skips a missing path, and retention eventually deletes the backups that had it.
pub(crate) fn check_includes(missing: &[&PathBuf]) -> Option<Finding> {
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

/// Warns if most keys are gone. It is not a problem, because a deletion or the restore of an
/// earlier point may be intended.
pub(crate) fn check_keys(listing: &Listing, last: &ListedBackup) -> Option<Finding> {
    let keys = last.manifest.etcd.live_keys;
    let (before, _) = KeyLoss::find_backup_before(listing, &last.manifest, keys)?;
    let (id, had) = (before.id, before.etcd.live_keys);
    Some(Finding::warning(
        FindingKind::KeyLoss,
        format!("most keys are gone: the last backup has {keys}, down from {had} in {id}"),
        advise!("if this was not intended, `lifeboat restore --dry-run` finds the last good point"),
    ))
}
