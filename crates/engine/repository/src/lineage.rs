//! Whether the data under a cluster's name continues, and where it was lost.
//!
//! * An *observation* is what a backup, a live member or a data directory shows of a cluster.
//!   [`relate`] compares two of them. No other code decides whether data continues.
//! * A *line* is a series of backups in which each continues the one before.
//! * A [`Loss`] is a step between two backups or timelines at which data has disappeared.
//!
//! **The rule:** if two lines each have writes that the other lacks, `latest` is a
//! [question](SeveralLines). A restore or a confirmation settles it. No age decides, and the order
//! comes from recorded positions, so a wrong clock changes no selection.
//!
//! **Invariant:** a loss is reported, and the last point before it is stored, until the data is
//! restored or the user confirms the change. Only a mass deletion ends with time.
//!
//! **Invariant:** retention cannot change a judgement. Each writer stores the open losses in its
//! manifest, as a [`LineageRecord`]. Readers take them from there, and apply the same rules only to
//! manifests without a record. The backups on both sides of a loss are pinned.

mod abandoned;
mod history;
mod hold;
mod lines;
mod loss;
mod moves;
mod profile;
mod relation;
mod sharing;
mod table;
mod takeover;
#[cfg(test)]
mod tests;
mod trace;
mod tree;
mod unasked;

pub(crate) use history::find_losses;
pub use history::name_loss_mark;
pub(crate) use hold::Holds;
pub use lines::{DataLine, LineKind, SeveralLines};
pub use loss::{
    BackupSummary, DELETION_KEPT_FOR, HistoryEnd, KeyCounts, Loss, LossKind, Losses,
    is_mass_deletion, is_most_lost,
};
pub use moves::MovedCluster;
pub use profile::{DataProfile, KeyStamp, ProfileSampler, RestoreOrigin};
pub use relation::{
    Evidence, INDEX_TOLERANCE, Observation, Relation, is_bump, is_loopback, relate,
};
pub(crate) use sharing::IN_USE_FOR;
pub use sharing::SharedName;
pub use table::LineRow;
pub use tree::{Branch, BranchStart};

use crate::{
    BackupId, Manifest, Repository,
    listing::{Listing, latest_start},
    manifest::Source,
};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use sharing::Step;
use std::collections::{BTreeMap, BTreeSet};
use trace::{DECLINE_WITHIN, Tracer};
use units::Revision;

/// The least distance between two positions.
const TICK: SignedDuration = SignedDuration::from_micros(1);

/// The judgement of a cluster's backups.
#[derive(Clone, Debug, Default)]
pub struct Lineage {
    /// The losses that backups show. [`HistoryCatalog::losses`] adds those that only history shows.
    ///
    /// [`HistoryCatalog::losses`]: crate::history::HistoryCatalog::losses
    pub losses: Losses,
    /// The first backup after each return to earlier data that was not a loss.
    pub rollbacks: Vec<BackupId>,
    /// The backups whose revisions cannot be compared with those of earlier backups.
    pub(crate) restarts: Vec<BackupId>,
    /// The last backup that shows the state of the cluster.
    pub(crate) newest: Option<BackupSummary>,
    /// When the cluster was last restored or returned to earlier data.
    pub(crate) recovered: Option<Timestamp>,
    /// The backups whose writers had not seen the backup before them.
    unaware: Vec<BackupId>,
    /// The position of the last backup that confirms all changes before it.
    confirmed: Option<Timestamp>,
    /// For each backup, the starts of the losses and of the decline that lead to it, oldest first.
    declines: BTreeMap<BackupId, Vec<BackupSummary>>,
    steps: Vec<Step>,
}

/// The writer's judgement, as its manifest stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineageRecord {
    /// The backup's start time, raised above the position of the backup before it. This orders
    /// backups even if a clock was wrong.
    pub position: Timestamp,
    /// How the backup relates to the one before it.
    pub relation: Relation,
    /// What showed that.
    pub evidence: Evidence,
    /// After a restore at other addresses that may be a rehearsal, the original's last backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<BackupId>,
    #[serde(flatten)]
    state: LineageState,
}

/// What the judgement of the next backup needs to know of earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct LineageState {
    #[serde(skip_serializing_if = "Losses::is_empty")]
    losses: Losses,
    /// When the cluster was last restored or returned to earlier data.
    #[serde(skip_serializing_if = "Option::is_none")]
    recovered: Option<Timestamp>,
    /// A recent backup with more keys than this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    peak: Option<BackupSummary>,
}

impl LineageRecord {
    /// The losses that were held when the backup was created.
    pub fn losses(&self) -> &Losses {
        &self.state.losses
    }
}

impl Manifest {
    /// The backup's place in the order of its cluster's backups.
    pub fn position(&self) -> Timestamp {
        self.lineage.as_ref().map_or(self.started, |record| record.position)
    }

    /// Whether Lifeboat has restored the cluster since the previous backup.
    pub fn is_first_after_restore(&self) -> bool {
        let origin = self.etcd.profile.as_ref().and_then(|profile| profile.restore);
        let relation = self.lineage.as_ref().map(|record| record.relation);
        origin.is_some() && relation == Some(Relation::Restored)
    }
}

/// What a repository knows of losses besides its manifests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Annotations {
    /// The user has accepted all changes up to these backups.
    pub(crate) confirmed: Vec<BackupId>,
    /// The user has accepted only the losses that end with these backups.
    pub(crate) confirmed_alone: Vec<BackupId>,
    /// The user has rolled back the restores that created these members.
    pub(crate) rolled_back: Vec<String>,
    /// The losses that pins record.
    pub(crate) pinned: Vec<Loss>,
}

impl Listing {
    pub(crate) fn annotations(&self) -> Annotations {
        Annotations {
            confirmed: self.began_anew.clone(),
            confirmed_alone: self.confirmed_alone.clone(),
            rolled_back: self.rolled_back.clone(),
            pinned: self.pins.list_losses(),
        }
    }

    /// If a point with `keys` keys, at or after `base`, lacks most of the earlier ones, returns the
    /// last usable backup before the decline, and the number of keys when it started.
    pub fn find_before_decline(&self, base: &Manifest, keys: u64) -> Option<(&Manifest, u64)> {
        let starts = self.lineage.declines.get(&base.id)?.iter();
        let start =
            starts.filter(|it| is_most_lost(keys, it.counts.lasting())).reduce(|a, b| {
                let is_one_decline = b.time.duration_since(a.time) <= DECLINE_WITHIN
                    && is_most_lost(b.counts.lasting(), a.counts.lasting());
                if is_one_decline { a } else { b }
            })?;
        let peak = start.counts.lasting();
        let usable = self.backups.iter().filter(|backup| backup.unfit_reason().is_none());
        let good = usable
            .map(|backup| &backup.manifest)
            .filter(|it| it.position() <= base.position() && !is_most_lost(it.etcd.live_keys, peak))
            .max_by_key(|it| (it.id == start.backup, it.position()))?;
        Some((good, peak))
    }
}

impl Lineage {
    /// Judges backups in any order.
    pub(crate) fn of<'a>(
        manifests: impl IntoIterator<Item = &'a Manifest>,
        annotations: &Annotations,
        now: Timestamp,
    ) -> Self {
        trace_all(manifests, annotations, now).finish()
    }
}

impl Repository {
    /// Adds the judgement to a manifest that is about to be committed. `same_hash` is whether the
    /// cluster had the HashKV of the `previous` backup.
    ///
    /// If the backups cannot be listed, nothing is recorded, and readers judge this one.
    pub async fn record_lineage(
        &self,
        manifest: &mut Manifest,
        previous: Option<&Manifest>,
        same_hash: Option<bool>,
    ) {
        manifest.other_cluster = previous.and_then(|previous| previous.other_cluster);
        let is_plain =
            |it: &&Manifest| it.lineage.as_ref().is_some_and(|it| it.losses().is_empty());
        // Only the listing shows whether an import is superseded.
        if let Some(previous) = previous.filter(is_plain).filter(|_| !manifest.is_import()) {
            let (record, _) = judge_next([previous], &Annotations::default(), manifest, same_hash);
            if let Some(record) = record.filter(|record| record.relation == Relation::Continues) {
                let original = previous.lineage.as_ref().and_then(|record| record.original);
                manifest.lineage = Some(LineageRecord { original, ..record });
                return;
            }
        }
        // A backup that cannot be read at present may have a record that this one must pass on.
        let listing = self.backups_by_index(&manifest.cluster).await.ok();
        let listing = listing.filter(|it| it.unreadable.iter().all(|it| it.error.is_damage()));
        let Some(listing) = listing else {
            manifest.other_cluster = manifest.previous;
            return;
        };
        let earlier = listing.backups.iter().map(|backup| &backup.manifest);
        manifest.superseded = find_superseding_time(earlier.clone(), manifest);
        if manifest.superseded.is_some() {
            return;
        }
        let (record, suspect) = judge_next(earlier, &listing.annotations(), manifest, same_hash);
        (manifest.lineage, manifest.other_cluster) = (record, suspect.or(manifest.other_cluster));
    }
}

/// If `new` is a snapshot file, returns when the first backup of the running cluster started that
/// takes precedence. The file's date is not enough: a copy can have a new one, and the file can be
/// another cluster's.
fn find_superseding_time<'a>(
    stored: impl Iterator<Item = &'a Manifest> + Clone,
    new: &Manifest,
) -> Option<Timestamp> {
    if !new.is_import() || !matches!(new.source, Source::File { .. }) {
        return None;
    }
    let file = Observation::of(new);
    let continues_file = |live: &Manifest| {
        // All data continues an empty etcd, whose file must be reported as a loss.
        Revision::FIRST < file.revision
            && file.revision < live.etcd.revision
            && matches!(
                relate(&file, &Observation::of(live), None).0,
                Relation::Continues | Relation::Restored
            )
    };
    let live =
        stored.filter(|backup| backup.is_of_live_cluster() && backup.started <= new.finished);
    let last = live.clone().max_by_key(|backup| backup.position())?;
    if relate(&Observation::of(last), &file, None).0 == Relation::AnotherCluster {
        return Some(last.started);
    }
    let later = live.filter(|live| live.started > new.started || continues_file(live));
    later.map(|live| live.started).min()
}

/// Returns the record of a new backup, and an earlier backup that a restore must not overlook.
fn judge_next<'a>(
    earlier: impl IntoIterator<Item = &'a Manifest>,
    annotations: &Annotations,
    next: &'a Manifest,
    same_hash: Option<bool>,
) -> (Option<LineageRecord>, Option<BackupId>) {
    let mut tracer = trace_all(earlier, annotations, next.finished);
    let after_last = tracer.last_position().map(|last| last + TICK);
    let position = after_last.map_or(next.started, |earliest| earliest.max(next.started));
    let judged = tracer.add(next, position, same_hash);
    let state = tracer.state().clone();
    let lineage = tracer.finish();
    let original = lineage.find_original_to_record();
    let record = judged.map(|(relation, evidence)| LineageRecord {
        position,
        relation,
        evidence,
        original,
        state,
    });
    (record, lineage.find_suspect())
}

fn trace_all<'a>(
    manifests: impl IntoIterator<Item = &'a Manifest>,
    annotations: &Annotations,
    now: Timestamp,
) -> Tracer<'a> {
    let by_id: BTreeMap<_, _> = manifests.into_iter().map(|it| (it.id, it)).collect();
    let misdated = list_misdated(&by_id);
    let is_ordered = |it: &&Manifest| {
        it.lineage.is_some() || it.started <= latest_start(now) && !misdated.contains(&it.id)
    };
    let mut ordered: Vec<_> = by_id.values().copied().filter(is_ordered).collect();
    ordered.retain(|manifest| manifest.superseded.is_none());
    ordered.sort_by_key(|manifest| (manifest.position(), manifest.id));
    let locate = |id: &BackupId| (*id, by_id.get(id).map_or(id.started(), |it| it.position()));
    let mut tracer =
        Tracer::new(annotations.confirmed.iter().map(locate).collect(), annotations.clone());
    for manifest in ordered {
        tracer.add(manifest, manifest.position(), None);
    }
    tracer
}

/// The backups that were stored before a live one, but are dated after its end.
pub(crate) fn list_misdated(manifests: &BTreeMap<BackupId, &Manifest>) -> BTreeSet<BackupId> {
    let mut misdated = BTreeSet::new();
    for later in manifests.values().filter(|it| it.is_of_live_cluster()) {
        let mut previous = later.previous;
        while let Some(id) = previous
            && id.started() > later.finished
            && misdated.insert(id)
        {
            previous = manifests.get(&id).and_then(|backup| backup.previous);
        }
    }
    misdated
}
