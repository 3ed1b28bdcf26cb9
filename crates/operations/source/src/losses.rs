//! Decides which findings about a repository's point are losses.
//!
//! `latest` and `time:` leave the choice to Lifeboat, so a bad choice is a loss. A user who names a
//! backup, a mark or a revision gets exactly that, and what happened before it is only a note.

use crate::Notice;
use advice::{Advice, Explain, KnownLoss, advise};
use data_dir::HistoryPoint;
use history::{ChosenPoint, KeyLoss, RestorePoint};
use repository::{
    authentication::Authenticity, lineage::is_mass_deletion, listing::FallenRevision,
    manifest::SourceDoubt,
};

/// Whether the request leaves it to Lifeboat which state is the right one.
pub(crate) fn is_open(at: &RestorePoint) -> bool {
    matches!(at, RestorePoint::Latest | RestorePoint::Past(HistoryPoint::Time(_)))
}

fn loss(text: String, remedy: Advice) -> Notice {
    Notice::Loss(KnownLoss::new(text, remedy))
}

pub(crate) fn judge_key_loss(key_loss: &KeyLoss, is_open: bool) -> Notice {
    if is_open && is_mass_deletion(key_loss.last_good_keys, key_loss.keys) {
        let remedy = advise!("select the point {}").about(key_loss.last_good_point.to_string());
        loss(key_loss.to_string(), remedy)
    } else {
        Notice::Note(key_loss.to_string())
    }
}

/// The notices that follow from the choice and the manifest of its backup.
pub(crate) fn judge_choice(at: &RestorePoint, chosen: &ChosenPoint) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (id, reason) in &chosen.skipped {
        let text = format!("skipped {id}: {reason}");
        // History, or an intact backup of the same revision, may have all of its writes.
        let is_covered = chosen.skipped_revision.is_none_or(|it| it <= chosen.revision());
        notices.push(if is_covered { Notice::Note(text) } else { loss(text, Advice::NONE) });
    }
    if let Some(newer) = &chosen.unauthenticated {
        notices.push(loss(format!("skipped newer data: {newer}"), newer.advice()));
    }
    if chosen.lacks_key && chosen.backup.authenticity == Authenticity::Missing {
        let id = chosen.backup.id();
        let text =
            format!("this key cannot authenticate backup {id}, so its origin is not checked");
        notices.push(Notice::Note(text));
    }
    if !chosen.is_exact {
        let revision = chosen.revision();
        let text = format!(
            "the requested point is not stored; the nearest before it is revision {revision}"
        );
        // A time means the last state known by then. Missing writes are reported on their own.
        notices.push(match is_open(at) {
            true => Notice::Note(text),
            false => loss(
                text,
                advise!("select the point {}").about(chosen.to_fixed_point().to_string()),
            ),
        });
    }
    notices.extend(chosen.fallen.as_ref().map(|fallen| judge_fall(at, chosen, fallen)));
    notices.extend(judge_member(at, chosen));
    notices
}

pub(crate) fn judge_fall(
    at: &RestorePoint,
    chosen: &ChosenPoint,
    fallen: &FallenRevision,
) -> Notice {
    let base = &chosen.backup.manifest;
    let follows_loss = match fallen.loss.as_deref() {
        Some(reported) => reported.list().any(|open| open.precedes(base)),
        None => fallen.newest == base.id,
    };
    // The last point before a loss is the right one after an outage.
    if follows_loss && is_open(at) {
        return loss(fallen.to_string(), fallen.advice());
    }
    Notice::Note(fallen.to_string())
}

fn judge_member(at: &RestorePoint, chosen: &ChosenPoint) -> Vec<Notice> {
    let etcd = &chosen.backup.manifest.etcd;
    let suspect = |text: String| match is_open(at) {
        true => loss(text, advise!("select another backup; list them" => ListBackups)),
        false => Notice::Doubt(text),
    };
    let stale = etcd.doubt.map(|doubt| {
        let text = format!("there may be newer data: {doubt}");
        match doubt {
            // After a quorum loss, no member has a leader.
            SourceDoubt::NoLeader => Notice::Note(text),
            SourceDoubt::Behind if chosen.replay.is_some() || !is_open(at) => Notice::Note(text),
            SourceDoubt::Behind | SourceDoubt::Corrupt | SourceDoubt::Unknown => suspect(text),
        }
    });
    let differed = "the cluster's members had different data when the backup was created";
    let differed = (!etcd.hash_kv.differed.is_empty()).then(|| suspect(differed.to_owned()));
    stale.into_iter().chain(differed).collect()
}
