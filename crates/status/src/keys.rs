//! Findings about the age keys that backups are encrypted to.

use crate::{ClusterFacts, Expectations, Finding, FindingKind};
use advice::{Advice, advise};
use jiff::Timestamp;
use repository::{
    BackupId, Manifest, Repository,
    history::{RevisionRange, find_latest},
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
    needed.sort_by_key(|backup| backup.manifest.host != expected.host);
    let mut needed = std::iter::once(last).chain(needed).map(|backup| &backup.manifest);
    let backup = needed.find(|backup| needs_other_key(backup, &expected.recipients))?;
    // Another host may have been retired, and the cluster can be restored without its files.
    let is_essential = backup.id == last.id() || backup.host == expected.host;
    let report = if is_essential { Finding::problem } else { Finding::warning };
    let host = backup.host.as_ref().map_or(String::new(), |host| format!(" from host {host:?}"));
    Some(report(
        FindingKind::KeyMismatch,
        format!("backup {}{host} is encrypted to none of the configured recipients", backup.id),
        advise_same_recipients(),
    ))
}

/// Reads the first and the last segment with changes after the latest base. A capture that was not
/// reloaded, on this host or another, still encrypts to the earlier recipients.
pub(crate) async fn find_base_with_other_keys(
    repository: &Repository,
    facts: &ClusterFacts,
) -> Option<BackupId> {
    let stretches = facts.catalog.stretches(&facts.listing);
    let stretch = find_latest(&stretches)?;
    let base = Some(&stretch.last_base().manifest).filter(|base| base.encryption.is_some())?;
    let is_needed =
        |revisions: RevisionRange| !revisions.is_empty() && revisions.last > base.etcd.revision;
    let mut names =
        stretch.timeline.segments.iter().map(|it| it.name).filter(|it| is_needed(it.revisions));
    for name in [names.next(), names.next_back()].into_iter().flatten() {
        // It may have been merged since the listing. Damage is for a verification to find.
        let Ok((blocks, _)) = repository.read_segment(&base.cluster, name).await else { continue };
        if blocks.iter().any(|it| is_needed(it.index.revisions()) && it.has_other_keys(base)) {
            return Some(base.id);
        }
    }
    None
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
