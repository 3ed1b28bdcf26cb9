//! Findings about backups that are not authenticated.

use crate::{Finding, FindingKind};
use advice::{Explain, advise};
use jiff::Timestamp;
use repository::listing::{ListedBackup, Listing, Target};
use units::Revision;

/// Reports the backups that are set aside. `latest` is the base of the latest point, the point's
/// revision, and its time.
///
/// Nothing tells a forgery from a backup of a host that does not tag yet. One that claims to be
/// from a known host is therefore only a warning, as long as `latest` need not ask about it.
pub(crate) fn check_backups(
    listing: &Listing,
    latest: Option<(&ListedBackup, Revision, Timestamp)>,
) -> Option<Finding> {
    let newer = match latest {
        Some((base, revision, time)) => {
            listing.find_newer_unauthenticated(&Target::Newest, &base.manifest, revision, time)
        }
        None => {
            listing.unauthenticated.first().map(|backup| listing.describe_unauthenticated(backup))
        }
    };
    let is_of_known_host = |backup: &ListedBackup| {
        let host = &backup.manifest.host;
        host.is_some() && listing.backups.iter().any(|own| own.manifest.host == *host)
    };
    let count = listing.unauthenticated.len();
    let total = if count > 1 { format!("; {count} backups are set aside") } else { String::new() };
    // After a key rotation, the backups of the old key remain until they are deleted or rekeyed.
    let first = listing.backups.iter().map(|backup| backup.manifest.started).min();
    let mut others: Vec<_> = (listing.unauthenticated.iter())
        .map(|backup| (is_of_known_host(backup), listing.describe_unauthenticated(backup)))
        .filter(|(is_known, backup)| {
            !backup.has_other_keys || !is_known && Some(backup.manifest.started) > first
        })
        .collect();
    let stranger = others.extract_if(.., |(is_known, _)| !*is_known).next();
    if let Some(backup) = newer.or(stranger.map(|(_, backup)| backup)) {
        let message = format!("{backup}{total}");
        return Some(Finding::problem(FindingKind::Unauthenticated, message, backup.advice()));
    }
    let (_, backup) = others.first()?;
    let host = backup.manifest.host.as_deref().unwrap_or_default();
    let message = format!("host {host:?} does not authenticate its backups yet: {backup}{total}");
    let help = advise!(
        "upgrade Lifeboat on that host, give it the private key or the writer key, and then accept its backups with `lifeboat confirm --unauthenticated`"
    );
    Some(Finding::warning(FindingKind::Unauthenticated, message, help))
}
