//! Findings about the age keys that backups are encrypted to.

use crate::{ClusterFacts, Expectations, Finding, FindingKind};
use advice::{Advice, advise};
use jiff::Timestamp;
use repository::{
    BackupId, Manifest,
    listing::{ListedBackup, Listing},
};

/// Whether the backup is encrypted, and none of these public keys is among its recipients.
pub(crate) fn needs_other_key(backup: &Manifest, keys: &[String]) -> bool {
    backup.encryption.is_some() && !keys.is_empty() && !is_for(backup, keys)
}

fn is_for(backup: &Manifest, keys: &[String]) -> bool {
    backup.encryption.iter().flat_map(|it| &it.recipients).any(|key| keys.contains(key))
}

/// The recovery sheet names the configured recipients, so their keys must decrypt the last backup
/// and each host's files.
pub(crate) fn check_recipients(
    listing: &Listing,
    last: &ListedBackup,
    expected: &Expectations,
) -> Option<Finding> {
    let mut needed = listing.list_host_files();
    let readable = needed.iter().filter(|it| !needs_other_key(&it.manifest, &expected.recipients));
    let covers_members = readable.count() >= last.manifest.etcd.members.len();
    let is_own = |it: &Manifest| expected.host.as_deref().is_some_and(|host| it.has_files_of(host));
    needed.sort_by_key(|backup| !is_own(&backup.manifest));
    let mut needed = std::iter::once(last).chain(needed).map(|backup| &backup.manifest);
    let backup = needed.find(|backup| needs_other_key(backup, &expected.recipients))?;
    // With files for every member, a further host has been retired.
    let is_essential = backup.id == last.id() || is_own(backup) || !covers_members;
    let report = if is_essential { Finding::problem } else { Finding::warning };
    let host = backup.host.as_ref().map_or(String::new(), |host| format!(" from host {host:?}"));
    Some(report(
        FindingKind::KeyMismatch,
        format!("backup {}{host} is encrypted to none of the configured recipients", backup.id),
        advise_same_recipients(),
    ))
}

/// Reports that another host has rotated the key. That remains a problem after this host has
/// resumed its backups, because the new recovery sheet cannot restore them.
pub(crate) fn check_rotation(
    listing: &Listing,
    is_superseded: bool,
    expected: &Expectations,
) -> Option<Finding> {
    let newer = listing.find_newer_keys(expected.host.as_deref()?, &expected.recipients)?;
    let effect = match is_superseded {
        true => "the daemon on this host does not back up, capture history or prune",
        false => "the new key cannot decrypt this host's backups, and its daemon does not prune",
    };
    let host = newer.host.as_deref().unwrap_or_default();
    Some(Finding::problem(
        FindingKind::KeyMismatch,
        format!("host {host:?} has replaced the recipients (backup {}), so {effect}", newer.id),
        advise_same_recipients(),
    ))
}

pub(crate) fn report_history(base: BackupId) -> Finding {
    let message = format!(
        "the history after backup {base} is encrypted to other recipients than that backup"
    );
    Finding::problem(FindingKind::KeyMismatch, message, advise_same_recipients())
}

fn advise_same_recipients() -> Advice {
    advise!(
        "set the same `recipients` on all hosts, reload their daemons, and then run `lifeboat backup`; `lifeboat rekey --all` re-encrypts earlier backups"
    )
}

/// When a verification or a drill last decrypted a backup with the last backup's recipients.
pub(crate) fn find_last_decryption(facts: &ClusterFacts, last: &Manifest) -> Option<Timestamp> {
    let recipients = &last.encryption.as_ref()?.recipients;
    let others = facts.listing.backups.iter().filter(|it| !is_for(&it.manifest, recipients));
    let changed = others.map(|backup| backup.id().started()).max();
    let is_current = |id: &BackupId| match facts.listing.get(*id) {
        Some(backup) => is_for(&backup.manifest, recipients),
        None => Some(id.started()) > changed,
    };
    let checks = facts.listing.checks.iter().filter(|it| it.verified.iter().any(is_current));
    let drill = facts.drills.report.as_ref().filter(|report| {
        report.passed && report.point.as_ref().is_some_and(|point| is_current(&point.backup))
    });
    checks.map(|check| check.at).chain(drill.map(|report| report.started)).max()
}
