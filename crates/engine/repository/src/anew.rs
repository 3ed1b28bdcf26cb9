//! Notes that a cluster began anew: from that backup on, what was there before is old, whatever its revision.
//!
//! ```text
//!   <cluster>/anew/000…12-2026…Z.json    {"format":1,"id":"000…12-2026…Z","by":…,"at":…}
//! ```
//!
//! A note confirms that the [losses](crate::lineage) up to that backup were intended. Its name has
//! all that is needed, so it is never read, and it holds when the backup itself is gone.
//!
//! A note that ends with `.alone.json` confirms only the loss just before its backup. Earlier
//! releases ignore it.
//!
//! `<member ID>.rolled-back` records that a user has rolled back the restore that created this
//! member. The return to the earlier data is then not a loss. Earlier releases ignore it too.
//!
//! `<key>-<run>.restored` records that the operator has started a restore, so that a copy of its
//! object does not run again.
//!
//! Where tags are required, a confirmation counts only if an [adoption](crate::adoption) record
//! lists it.
//!
//! The notes of [pruned](crate::prune) backups and the [adoption](crate::adoption) records are
//! stored here as well, so that they need no listing of their own.

use crate::{
    BackupId, ClusterName, Manifest,
    adoption::{BACKUPS_SUFFIX, HISTORY_SUFFIX},
    lineage::Annotations,
    listing::{Listing, Target},
    prune::PRUNED_SUFFIX,
    repository::{FORMAT, Repository, RepositoryError, accept_existing, create_json},
};
use jiff::Timestamp;
use serde::Serialize;

const ALONE_SUFFIX: &str = ".alone.json";

const ROLLED_BACK_SUFFIX: &str = ".rolled-back";
const RESTORED_SUFFIX: &str = ".restored";

/// A note that confirms losses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The backup that follows them.
    pub backup: BackupId,
    /// Whether it confirms only the loss just before that backup.
    pub is_alone: bool,
}

impl Confirmation {
    pub(crate) fn file_name(&self) -> String {
        format!("{}{}", self.backup, if self.is_alone { ALONE_SUFFIX } else { ".json" })
    }
}

/// What the names in a cluster's directory of notes record.
pub(crate) struct Notes {
    /// Without the losses of pins.
    pub(crate) annotations: Annotations,
    pub(crate) pruned: Vec<BackupId>,
    /// The paths of the adoption records.
    pub(crate) adoptions: Vec<String>,
}

#[derive(Serialize)]
struct AnewNote {
    format: u32,
    id: BackupId,
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<String>,
    at: Timestamp,
}

impl Repository {
    /// Whether there is anything to confirm at a backup: a loss precedes it, an earlier backup or history
    /// has a higher revision, another cluster has backups or history under the name, or a reset or rollback is already known there.
    pub async fn may_follow_reset(
        &self,
        listing: &Listing,
        id: BackupId,
    ) -> Result<bool, RepositoryError> {
        let Ok(found) = listing.find(&Target::Name(id.to_string()), id.started()) else {
            return Ok(false);
        };
        if found.fallen.as_ref().is_some_and(|fallen| fallen.loss.is_none())
            || listing.began_anew.contains(&id)
            || listing.confirmed_alone.contains(&id)
            || listing
                .find_moved_cluster(None)
                .is_some_and(|moved| moved.first.started() <= id.started())
            || listing.lineage.rollbacks.contains(&id)
        {
            return Ok(true);
        }
        let (manifest, history) = (&found.backup.manifest, self.history(&listing.cluster).await?);
        let (stretches, losses) = history.judge(listing);
        if losses.list_held(Timestamp::now()).any(|loss| loss.after.time <= manifest.position())
            || listing.find_shared_name_with(&stretches, None).is_some()
            || history.find_shared_timeline(listing).is_some()
            || !history.list_overlapping(listing, manifest.started).is_empty()
        {
            return Ok(true);
        }
        let mut ends = history.timelines.iter().filter_map(|timeline| timeline.last_segment());
        Ok(ends
            .any(|end| end.until < manifest.started && end.revisions.last > manifest.etcd.revision))
    }

    /// Confirms all changes up to a backup. The first backup after a loss stands for that loss,
    /// so it confirms nothing that precedes it. Returns false if it has left something out.
    pub async fn confirm(
        &self,
        listing: &Listing,
        id: BackupId,
        by: Option<String>,
        at: Timestamp,
    ) -> Result<bool, RepositoryError> {
        if listing.confirmed_alone.contains(&id) {
            return Ok(false);
        }
        let cluster = &listing.cluster;
        let history = self.history(cluster).await?;
        let (stretches, losses) = history.judge(listing);
        let alone = listing.find_loss_confirmed_alone(id, (&stretches, &losses), at);
        match alone {
            Some(loss) => {
                // A deletion that a capture has marked has no backup of its own.
                let is_marked = loss.after.backup == loss.before.backup;
                let name = if is_marked { id } else { loss.after.backup };
                let confirmation = Confirmation { backup: name, is_alone: true };
                self.store_confirmation(cluster, confirmation, by, at).await?;
            }
            None => self.note_began_anew(cluster, id, by, at).await?,
        }
        Ok(alone.is_none())
    }

    /// Notes that the cluster began anew with that backup. Saying it again is no error.
    pub async fn note_began_anew(
        &self,
        cluster: &ClusterName,
        id: BackupId,
        by: Option<String>,
        at: Timestamp,
    ) -> Result<(), RepositoryError> {
        self.require_backup(cluster, id).await?;
        self.store_confirmation(cluster, Confirmation { backup: id, is_alone: false }, by, at).await
    }

    /// Fails without a key if readers with one would ignore the confirmation.
    async fn store_confirmation(
        &self,
        cluster: &ClusterName,
        confirmation: Confirmation,
        by: Option<String>,
        at: Timestamp,
    ) -> Result<(), RepositoryError> {
        let listing = self.backups_by_index(cluster).await?;
        listing.require_key()?;
        self.write_own_note(&listing, confirmation, by, at).await
    }

    /// Writes a confirmation, and authenticates it if the cluster requires that.
    pub(crate) async fn write_own_note(
        &self,
        listing: &Listing,
        confirmation: Confirmation,
        by: Option<String>,
        at: Timestamp,
    ) -> Result<(), RepositoryError> {
        let cluster = &listing.cluster;
        if listing.requires_tags {
            self.adopt_confirmations(cluster, &[confirmation], &self.cluster_keys(cluster)).await?;
        }
        self.write_note(cluster, confirmation, by, at).await
    }

    /// Writes a confirmation without authenticating it. Its backup may be gone.
    pub(crate) async fn write_note(
        &self,
        cluster: &ClusterName,
        confirmation: Confirmation,
        by: Option<String>,
        at: Timestamp,
    ) -> Result<(), RepositoryError> {
        let path = format!("{}{}", notes_folder(cluster), confirmation.file_name());
        let note = AnewNote { format: FORMAT, id: confirmation.backup, by, at };
        Ok(create_json(self.store(), &path, &note).await.or_else(accept_existing)?)
    }

    /// Records that the restore which created this member is rolled back. The ID is hexadecimal.
    /// Call this before the earlier data serves again, so that its first backup finds the note.
    pub async fn note_rollback(
        &self,
        cluster: &ClusterName,
        member: &str,
    ) -> Result<(), RepositoryError> {
        let path = format!("{}{member}{ROLLED_BACK_SUFFIX}", notes_folder(cluster));
        let note = serde_json::json!({"format": FORMAT});
        Ok(create_json(self.store(), &path, &note).await.or_else(accept_existing)?)
    }

    /// Records that the restore request with this key has started as `run`, unless it has before.
    pub async fn note_restore(
        &self,
        cluster: &ClusterName,
        key: u64,
        run: &str,
    ) -> Result<(), RepositoryError> {
        let note = serde_json::json!({"format": FORMAT});
        let path = format!("{}{run}{RESTORED_SUFFIX}", restore_notes_prefix(cluster, key));
        Ok(create_json(self.store(), &path, &note).await.or_else(accept_existing)?)
    }

    /// Lists the runs of the restore request with this key.
    pub async fn list_restores(
        &self,
        cluster: &ClusterName,
        key: u64,
    ) -> Result<Vec<String>, RepositoryError> {
        let prefix = restore_notes_prefix(cluster, key);
        let entries = self.store().list(&notes_folder(cluster)).await?;
        let runs = entries
            .iter()
            .filter_map(|entry| entry.path.strip_prefix(&prefix)?.strip_suffix(RESTORED_SUFFIX));
        Ok(runs.map(str::to_owned).collect())
    }

    pub(crate) async fn list_notes(&self, cluster: &ClusterName) -> Result<Notes, RepositoryError> {
        let prefix = notes_folder(cluster);
        let entries = self.store().list(&prefix).await?;
        let stems = |suffix: &'static str| {
            entries
                .iter()
                .filter_map(|entry| entry.path.strip_prefix(&prefix)?.strip_suffix(suffix))
                .collect::<Vec<_>>()
        };
        let backups = |suffix| stems(suffix).iter().filter_map(|stem| stem.parse().ok()).collect();
        let annotations = Annotations {
            confirmed: backups(".json"),
            confirmed_alone: backups(ALONE_SUFFIX),
            rolled_back: stems(ROLLED_BACK_SUFFIX).into_iter().map(str::to_owned).collect(),
            pinned: Vec::new(),
        };
        let is_adoption =
            |path: &&String| path.ends_with(BACKUPS_SUFFIX) || path.ends_with(HISTORY_SUFFIX);
        let adoptions =
            entries.iter().map(|entry| &entry.path).filter(is_adoption).cloned().collect();
        Ok(Notes { annotations, pruned: backups(PRUNED_SUFFIX), adoptions })
    }
}

impl Listing {
    /// The confirmations that count. Those of a single loss are first.
    pub(crate) fn list_confirmations(&self) -> Vec<Confirmation> {
        let alone = self.confirmed_alone.iter().map(|id| (*id, true));
        let all = alone.chain(self.began_anew.iter().map(|id| (*id, false)));
        all.map(|(backup, is_alone)| Confirmation { backup, is_alone }).collect()
    }

    /// Whether the user has confirmed a backup that follows the history up to `until`.
    pub fn has_confirmed(&self, until: Timestamp) -> bool {
        let time = |id: &BackupId| {
            self.get(*id).map_or(id.started(), |backup| backup.manifest.history_time())
        };
        self.began_anew.iter().any(|id| time(id) >= until)
    }

    /// Whether the user has confirmed other data since that backup.
    pub fn is_given_up(&self, backup: &Manifest) -> bool {
        let mut confirmed = self.began_anew.iter().chain(&self.confirmed_alone);
        confirmed.any(|id| self.locate(*id) > backup.position())
    }

    /// Whether the backup is of a restore that was rolled back.
    pub fn is_rolled_back(&self, backup: &Manifest) -> bool {
        backup.etcd.members.iter().any(|member| self.rolled_back.contains(&member.id))
    }

    /// The position of a backup, or else the time in its name.
    pub(crate) fn locate(&self, id: BackupId) -> Timestamp {
        self.get(id).map_or(id.started(), |backup| backup.manifest.position())
    }
}

fn restore_notes_prefix(cluster: &ClusterName, key: u64) -> String {
    format!("{}{key:016x}-", notes_folder(cluster))
}

pub(crate) fn notes_folder(cluster: &ClusterName) -> String {
    format!("{cluster}/anew/")
}
