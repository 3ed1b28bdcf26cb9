//! Holds the points before losses with ordinary pins and marks, which every release respects.

use super::{Evidence, Loss, Losses, history::HOLD_PREFIX, name_loss_mark};
use crate::{
    BackupId, ClusterName, Manifest, Repository, RepositoryError,
    history::{HistoryCatalog, Mark},
    keep::{Pin, PinName},
    listing::{FallenRevision, ListedBackup, Listing},
};
use jiff::Timestamp;

const NOTE: &str = "kept because of a data loss; see `lifeboat status`";

/// The start of the names that hold a timeline which release 1.2 does not know to be open. It would
/// remove them if they had the prefix of losses.
const ORIGINAL_PREFIX: &str = "lifeboat-original-";
const ORIGINAL_NOTE: &str = "kept because its timeline is open; see `lifeboat status`";

/// The changes that make the stored pins and marks match the losses.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    new_pins: Vec<(PinName, Pin)>,
    new_marks: Vec<(PinName, Mark)>,
    old_pins: Vec<PinName>,
    old_marks: Vec<PinName>,
    /// The losses that are held.
    pub(crate) losses: Losses,
}

impl Holds {
    /// Decides on the changes, and applies them to the listing and the catalog. A plan that is based
    /// on those is then safe even if the store accepts no new object.
    pub(crate) fn plan(
        listing: &mut Listing,
        catalog: &mut HistoryCatalog,
        now: Timestamp,
    ) -> Self {
        let losses = catalog.losses(listing);
        let mut pins = list_pins(listing, losses.list_held(now), now);
        let ends = losses.list_held(now).filter_map(|loss| loss.history);
        let mut marks: Vec<_> = ends
            .map(|it| {
                (name_loss_mark(it.timeline, it.revision), Mark::new(it.timeline, it.revision, now))
            })
            .collect();
        let stretches = catalog.list_stretches(listing);
        for original in list_originals(listing, &losses) {
            let name: PinName =
                format!("{ORIGINAL_PREFIX}{original}").parse().expect("it is a valid name");
            let (note, by) = (ORIGINAL_NOTE.to_owned(), "lifeboat".to_owned());
            pins.push((name.clone(), Pin::new(original, Some(note), Some(by), now)));
            if let Some(end) = stretches.iter().rfind(|stretch| stretch.has_base(original)) {
                marks.push((name, Mark::new(end.timeline.start.id, end.revisions.last, now)));
            }
        }
        // An object that cannot be read at present may be the one that shows a loss.
        let may_release = catalog.unreadable.is_empty()
            && listing.unreadable.iter().all(|backup| backup.error.is_damage());
        let (new_pins, old_pins) = replace_own(&mut listing.pins.pins, pins, may_release);
        let (new_marks, old_marks) = replace_own(&mut catalog.marks, marks, may_release);
        for backup in &mut listing.backups {
            backup.pins = listing.pins.on(backup.id());
        }
        Self { new_pins, new_marks, old_pins, old_marks, losses }
    }

    /// Stores the changes. Another host may be making the same ones.
    pub(crate) async fn store(
        &self,
        repository: &Repository,
        cluster: &ClusterName,
    ) -> Result<(), RepositoryError> {
        use RepositoryError::{NoSuchBackup, NoSuchMark, NoSuchPin};
        let accept_missing = |error| match error {
            NoSuchBackup { .. } | NoSuchPin { .. } | NoSuchMark { .. } => Ok(()),
            error => Err(error),
        };
        for (name, pin) in &self.new_pins {
            repository.pin(cluster, name, pin).await.or_else(accept_missing)?;
        }
        for (name, mark) in &self.new_marks {
            repository.set_mark(cluster, name, mark).await?;
        }
        // A hold that object lock protects only keeps data longer, and a later run removes it.
        for name in &self.old_pins {
            let _ = repository.remove_pin(cluster, name).await;
        }
        for name in &self.old_marks {
            let _ = repository.remove_mark(cluster, name).await;
        }
        Ok(())
    }
}

/// The last backup before a move, and before each loss that release 1.2 does not detect.
fn list_originals(listing: &Listing, losses: &Losses) -> Vec<BackupId> {
    let is_new = |loss: &&Loss| {
        let after = listing.get(loss.after.backup).and_then(|after| after.manifest.history);
        loss.evidence == Evidence::RestoreOrigin
            || after.is_some_and(|seen| seen.differs)
            || listing.lineage.unaware.contains(&loss.after.backup)
    };
    let lost = losses.list_open().filter(is_new).filter_map(|loss| listing.find_last_before(loss));
    let moved = listing.find_open_move(None).map(|moved| moved.original);
    lost.map(ListedBackup::id).chain(moved).collect()
}

/// Makes the holds among `stored` equal to `wanted`. Returns the added and the removed ones.
fn replace_own<T: Clone>(
    stored: &mut Vec<(PinName, T)>,
    wanted: Vec<(PinName, T)>,
    may_release: bool,
) -> (Vec<(PinName, T)>, Vec<PinName>) {
    let is_released = |(name, _): &mut (PinName, T)| {
        may_release
            && [HOLD_PREFIX, ORIGINAL_PREFIX]
                .iter()
                .any(|prefix| name.to_string().starts_with(prefix))
            && wanted.iter().all(|(wanted, _)| wanted != name)
    };
    let removed = stored.extract_if(.., is_released).map(|(name, _)| name).collect();
    let kept = stored.len();
    for hold in wanted {
        if stored.iter().all(|(name, _)| *name != hold.0) {
            stored.push(hold);
        }
    }
    (stored[kept..].to_vec(), removed)
}

/// The backup after a loss is pinned too: it shows the loss, and the user confirms it by name.
fn list_pins<'l>(
    listing: &Listing,
    losses: impl Iterator<Item = &'l Loss>,
    now: Timestamp,
) -> Vec<(PinName, Pin)> {
    let mut pins = Vec::new();
    for loss in losses {
        let sides = [listing.find_last_before(loss), listing.get(loss.after.backup)];
        for id in sides.into_iter().flatten().map(ListedBackup::id) {
            let mut pin = Pin::new(id, Some(NOTE.to_owned()), Some("lifeboat".to_owned()), now);
            pin.loss = Some(loss.clone()).filter(|it| it.is_open() && id == it.after.backup);
            pins.push((format!("{HOLD_PREFIX}{id}").parse().expect("it is a valid name"), pin));
        }
    }
    pins
}

impl Listing {
    /// The last usable backup before the loss.
    pub fn find_last_before(&self, loss: &Loss) -> Option<&ListedBackup> {
        let is_usable = |backup: &&ListedBackup| backup.unfit_reason().is_none();
        let mut earlier = self.backups.iter().filter(|backup| !loss.precedes(&backup.manifest));
        self.get(loss.before.backup).filter(is_usable).or_else(|| earlier.find(is_usable))
    }
}

impl Repository {
    /// Holds the losses that a new manifest records, unless their backups are pinned already. If
    /// this fails, the next backup or prune does it.
    pub async fn hold_recorded_losses(&self, manifest: &Manifest, now: Timestamp) {
        let held = manifest.lineage.iter().flat_map(|record| record.losses().list_held(now));
        let needed: Vec<_> =
            held.flat_map(|loss| [loss.before.backup, loss.after.backup]).collect();
        if !needed.is_empty()
            && let Ok(pins) = self.read_pins(&manifest.cluster).await
            && needed
                .into_iter()
                .any(|id| !pins.on(id).iter().any(|it| it.starts_with(HOLD_PREFIX)))
        {
            let _ = Box::pin(self.hold_losses(&manifest.cluster, now)).await;
        }
    }

    /// Pins and marks the points before all losses, and releases those of losses that have ended.
    pub async fn hold_losses(
        &self,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> Result<(), RepositoryError> {
        let mut listing = self.backups(cluster).await?;
        let mut catalog = self.history(cluster).await?;
        Holds::plan(&mut listing, &mut catalog, now).store(self, cluster).await
    }

    /// Returns the loss that backups and history show together, and holds it if the store allows.
    pub async fn find_and_hold_loss(
        &self,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> Result<Option<FallenRevision>, RepositoryError> {
        let mut listing = self.backups(cluster).await?;
        let mut catalog = self.history(cluster).await?;
        let holds = Holds::plan(&mut listing, &mut catalog, now);
        // The next backup or prune stores them.
        let _ = holds.store(self, cluster).await;
        Ok(listing.find_fall(&holds.losses, now))
    }
}

impl HistoryCatalog {
    /// Whether a mark holds the point before a loss other than a mass deletion.
    pub fn holds_loss(&self) -> bool {
        self.marks.iter().any(|(name, mark)| {
            name.to_string().starts_with(HOLD_PREFIX) && mark.keys_before_deletion.is_none()
        })
    }
}

impl Manifest {
    /// Whether it may follow a loss that its own record cannot show, because that takes history.
    pub fn may_follow_unrecorded_loss(&self) -> bool {
        let assumes_latest = self.etcd.profile.as_ref().is_some_and(|data| data.assumes_latest);
        self.is_behind_history() || self.is_first_after_restore() && assumes_latest
    }
}
