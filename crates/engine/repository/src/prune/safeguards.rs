//! Backups that a recovery may need, although no retention rule keeps them.

use crate::{
    BackupId,
    lineage::SharedName,
    listing::{FallenRevision, Listing},
    manifest::IncludedFiles,
    retention::{
        Policy, RetentionCandidate, RetentionDecision, RetentionReason, Soundness, decide_all,
    },
};
use jiff::Timestamp;
use std::{cmp::Reverse, collections::BTreeSet, path::Path};

/// Applies the policy to the witnessed backups alone. A note of damage has no tag, so it does not
/// count here.
pub(super) fn keep_witnessed(
    listing: &Listing,
    witnessed: &BTreeSet<BackupId>,
    policy: &Policy,
    now: Timestamp,
    decisions: &mut [RetentionDecision],
) {
    let backups = listing.backups.iter().filter(|backup| witnessed.contains(&backup.id()));
    let candidates: Vec<_> = backups
        .map(|backup| RetentionCandidate { soundness: Soundness::Verified, ..backup.candidate() })
        .collect();
    let alone = decide_all(&candidates, now, policy).into_iter();
    let kept: BTreeSet<_> = alone.filter(|alone| alone.keep).map(|alone| alone.id).collect();
    for decision in decisions.iter_mut().filter(|decision| !decision.keep) {
        if kept.contains(&decision.id) {
            decision.keep = true;
            decision.reasons = vec![RetentionReason::Witnessed];
        }
    }
}

/// Keeps the backup with the highest revision while a later one may only be old data.
pub(super) fn keep_highest(fallen: &FallenRevision, decisions: &mut [RetentionDecision]) {
    let revision = fallen.highest_revision;
    keep(decisions, fallen.highest, RetentionReason::HigherRevision { revision });
}

/// One cluster's policy must not delete another's backups.
pub(super) fn keep_other_cluster(shared: &SharedName, decisions: &mut [RetentionDecision]) {
    for decision in decisions.iter_mut().filter(|it| !it.keep && shared.may_be_other(it.id)) {
        (decision.keep, decision.reasons) = (true, vec![RetentionReason::SharedName]);
    }
}

/// A restored cluster may be a copy, which only the original's next backups reveal.
pub(super) fn keep_evidence(evidence: Vec<BackupId>, decisions: &mut [RetentionDecision]) {
    for id in evidence {
        keep(decisions, id, RetentionReason::RecentRestore);
    }
}

/// Hosts share the schedule, so one of them may rarely take the backup.
pub(super) fn keep_host_files(listing: &Listing, decisions: &mut [RetentionDecision]) {
    for backup in listing.list_host_files() {
        let host = backup.manifest.files_host().unwrap_or_default().escape_debug().to_string();
        keep(decisions, backup.id(), RetentionReason::HostFiles { host });
    }
}

/// Keeps the last backup with included files, and earlier ones with a path that no later one has.
/// A host's configured files have their own rule, which lets those of a removed host expire.
pub(super) fn keep_last_files(listing: &Listing, decisions: &mut [RetentionDecision]) {
    // Bounds what paths with a date in their name can keep.
    const KEPT_MAX: usize = 9;
    let mut backups = listing.list_with_files();
    backups.sort_by_key(|backup| Reverse(backup.data_time()));
    let mut kept = Vec::<&IncludedFiles>::new();
    for backup in backups {
        let Some(files) = &backup.include else { continue };
        let is_kept = |path: &String| kept.iter().any(|later| later.covers(Path::new(path)));
        let has_other_path = !files.per_host && !files.paths.iter().all(is_kept);
        if kept.is_empty() || has_other_path && kept.len() < KEPT_MAX {
            kept.push(files);
            keep(decisions, backup.id, RetentionReason::LastFiles);
        }
    }
}

/// While the members differ, only a person can tell which of them have the right data.
pub(super) fn keep_last_verified(listing: &Listing, decisions: &mut [RetentionDecision]) {
    let verified = listing.backups.iter().filter(|backup| backup.is_verified());
    let regular = verified.clone().find(|backup| !backup.manifest.is_history_base());
    if listing.backups.iter().any(|backup| backup.manifest.etcd.members_differed())
        && let Some(last) = regular.or(verified.clone().next())
    {
        keep(decisions, last.id(), RetentionReason::LastAgreed);
    }
}

/// A return to a pinned backup needs the files that every host had at that time.
pub(super) fn keep_pinned_files(listing: &Listing, decisions: &mut [RetentionDecision]) {
    for pinned in listing.backups.iter().filter(|backup| !backup.pins.is_empty()) {
        for latest in listing.list_host_files() {
            let (host, address) = (latest.manifest.files_host(), latest.manifest.files_address());
            let own = listing.list_nearest_files(&pinned.manifest, &|it| {
                (it.files_host(), it.files_address()) == (host, address)
            });
            if let Some(files) = own.first() {
                keep(decisions, files.id, RetentionReason::PinnedFiles);
            }
        }
    }
}

/// A backup without files, such as a base for history, needs the server token of its time.
pub(super) fn keep_tokens(listing: &Listing, decisions: &mut [RetentionDecision]) {
    let kept = listing.backups.iter().zip(&*decisions).filter(|(_, decision)| decision.keep);
    let with_token = kept.map(|(it, _)| &it.manifest).filter(|it| it.etcd.token_revision.is_some());
    let (own, mut needing): (Vec<_>, Vec<_>) = with_token.partition(|it| it.has_token());
    needing.retain(|it| !own.iter().any(|kept| kept.has_token_for(it)));
    for holder in needing.into_iter().filter_map(|backup| listing.find_token(backup)) {
        keep(decisions, holder.id, RetentionReason::ServerToken);
    }
}

/// After a change of recipients, keeps the last backup of the earlier ones until a backup of the
/// later ones has been decrypted. Nobody may have their key.
pub(super) fn keep_earlier_keys(listing: &Listing, decisions: &mut [RetentionDecision]) {
    let usable = listing.backups.iter().filter(|backup| backup.unfit_reason().is_none());
    let mut encrypted: Vec<_> =
        usable.filter_map(|it| Some((it, &it.manifest.encryption.as_ref()?.recipients))).collect();
    encrypted.sort_by_key(|(backup, _)| Reverse(backup.manifest.finished));
    let is_within = |some: &[String], all: &[String]| some.iter().all(|key| all.contains(key));
    let mut later: Option<&[String]> = None;
    for (backup, recipients) in &encrypted {
        if later.is_some_and(|later| is_within(recipients, later)) {
            continue;
        }
        if later.replace(recipients).is_some() {
            keep(decisions, backup.id(), RetentionReason::EarlierKey);
        }
        if encrypted.iter().any(|(it, keys)| it.last_check.is_some() && is_within(keys, recipients))
        {
            break;
        }
    }
}

/// Keeps a usable backup that the policy would delete.
fn keep(decisions: &mut [RetentionDecision], id: BackupId, reason: RetentionReason) {
    let Some(decision) = decisions.iter_mut().find(|decision| decision.id == id) else { return };
    if let [RetentionReason::NoRuleKeeps | RetentionReason::OverSize { .. }] = decision.reasons[..]
    {
        (decision.keep, decision.reasons) = (true, vec![reason]);
    }
}
