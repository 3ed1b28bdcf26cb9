//! The timelines that `latest` could mean.
//!
//! A line is a candidate until a recovery or a confirmation ends it: the current one, the one before
//! each open loss, the one that a rollback has put back, and each that
//! [shares the name](super::sharing) with the current one.

use super::{
    Evidence, Loss, LossKind, Losses, Observation, Relation, loss::name_point, relate,
    sharing::Step, takeover,
};
use crate::{
    BackupId, ClusterName,
    history::{HistoryCatalog, Stretch},
    listing::{ListedBackup, Listing},
};
use jiff::Timestamp;
use std::{cmp::Reverse, net::IpAddr};
use units::Revision;

/// What happened to a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineKind {
    /// It ended with a loss.
    Lost(LossKind),
    /// It has the last backup, and follows a loss.
    AfterLoss(LossKind),
    /// It started with a restore.
    Restored,
    /// It started with a restore that the user has rolled back.
    RolledBack,
    /// It preceded a restore that was rolled back, and nothing has been stored since.
    Returned,
    /// It started at a new address, while the line that it comes from was in use.
    Branch,
    /// It was in use next to another line, or nothing shows that it has ended.
    Parallel,
    /// It is the history that two clusters have written.
    SharedHistory,
}

/// The last restorable point of a timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLine {
    /// Its last usable backup.
    pub backup: BackupId,
    /// The revision of that backup.
    pub base: Revision,
    /// The revision of the point, with the history after that backup.
    pub revision: Revision,
    /// Until when the line is known to have been in use.
    pub until: Timestamp,
    /// The time of its oldest stored backup.
    pub from: Timestamp,
    /// The host that wrote the backup, escaped for printing.
    pub host: Option<String>,
    /// The address of that host.
    pub address: Option<IpAddr>,
    /// The cluster ID in the backup.
    pub cluster_id: Option<String>,
    /// The number of keys in the backup.
    pub keys: u64,
    /// Whether it has keys without a lease. `None` if only its history can show that.
    pub has_own_writes: Option<bool>,
    /// What happened to it.
    pub kind: LineKind,
    /// Whether it ended with a loss, and all other lines are consequences of that or later losses.
    pub is_original: bool,
}

/// `latest` is ambiguous, so the user must choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeveralLines {
    pub(super) cluster: ClusterName,
    /// The candidates, the most recent first. There are at least two.
    pub lines: Vec<DataLine>,
    pub(super) now: Timestamp,
}

impl HistoryCatalog {
    /// Returns the lines, unless there is only one. `stretches` and `losses` come from
    /// [`judge`](Self::judge), and `host` is the name of the host that asks.
    pub fn find_several_lines(
        &self,
        listing: &Listing,
        (stretches, losses): (&[Stretch<'_>], &Losses),
        host: Option<&str>,
        now: Timestamp,
    ) -> Option<SeveralLines> {
        let search = Search { catalog: self, listing, stretches };
        let mut lines = search.list_clones();
        let mut rivals = listing.list_rivals(stretches, None);
        let original = listing.find_possible_rehearsal(host, None).map(|moved| moved.original);
        rivals.extend(listing.lineage.steps.iter().rfind(|it| Some(it.id) == original).cloned());
        lines.extend(rivals.iter().filter_map(|step| search.find_end(step)));
        lines.extend(search.list_around_fall(now).into_iter().flatten());
        lines.extend(search.find_returned());

        let open = Vec::from_iter(losses.list_open().filter(|loss| !search.is_deletion(loss)));
        // After a restore or a confirmation, a later line is a user's choice, and not an outage.
        let confirmed = listing.confirmed_alone.iter().map(|id| listing.locate(*id));
        let chosen = confirmed.chain(listing.lineage.recovered).max();
        let is_outage = |loss: &Loss| loss.is_certain() && chosen < Some(loss.after.time);
        for loss in &open {
            let is_original = lines.is_empty() && is_outage(loss) && *loss == open[0];
            lines.extend(search.find_end_before(loss).map(|line| DataLine { is_original, ..line }));
        }
        let current = search.find_end(listing.lineage.steps.last()?);
        if lines.is_empty()
            && let Some((current, host)) = current.as_ref().zip(host)
            && let Some(both) = takeover::split(current, host, (self, listing), stretches)
        {
            // A restore on the clone has not brought this machine's lost data back.
            let own = listing.locate(both[0].backup);
            let lost = losses.list_held(now).filter(|loss| loss.restored > Some(own));
            lines.extend(lost.filter_map(|loss| search.find_end_before(loss)));
            lines.extend(both);
            return SeveralLines::new(listing, lines, now);
        }
        let last_loss =
            open.last().filter(|loss| listing.lineage.recovered < Some(loss.after.time));
        lines.extend(current.map(|line| match last_loss.filter(|_| rivals.is_empty()) {
            Some(loss) => search.start_at(loss, line),
            None => line,
        }));
        SeveralLines::new(listing, lines, now)
    }
}

struct Search<'a> {
    catalog: &'a HistoryCatalog,
    listing: &'a Listing,
    stretches: &'a [Stretch<'a>],
}

impl Search<'_> {
    /// Whether contiguous history shows that clients have deleted the keys.
    fn is_deletion(&self, loss: &Loss) -> bool {
        let stretch = self.find_stretch(loss.before.backup);
        !loss.is_certain() && stretch.is_some_and(|it| it.has_base(loss.after.backup))
    }

    fn find_stretch(&self, base: BackupId) -> Option<&Stretch<'_>> {
        self.stretches.iter().rfind(|stretch| stretch.has_base(base))
    }

    fn find_end(&self, step: &Step) -> Option<DataLine> {
        let steps = self.listing.lineage.steps.iter().rev().filter(|it| it.line == step.line);
        let mut backups = steps.filter_map(|it| self.listing.get(it.id));
        Some(self.follow(backups.find(|backup| backup.unfit_reason().is_none())?))
    }

    /// The data that a rollback has put back, unless it is empty.
    fn find_returned(&self) -> Option<DataLine> {
        let line = self.find_end(self.listing.find_returned(self.stretches)?)?;
        (line.has_own_writes != Some(false))
            .then_some(DataLine { kind: LineKind::Returned, ..line })
    }

    fn find_end_before(&self, loss: &Loss) -> Option<DataLine> {
        let reliable = loss.history.filter(|end| !self.catalog.shared.contains(&end.timeline));
        let history = reliable.and_then(|end| Some((end.revision, end.until?)));
        let line = DataLine::new(self.listing, self.listing.find_last_before(loss)?, history);
        let kind = if loss.is_parallel { LineKind::Parallel } else { LineKind::Lost(loss.kind) };
        Some(DataLine { kind, ..line })
    }

    /// Describes how the line that follows the loss has started.
    fn start_at(&self, loss: &Loss, line: DataLine) -> DataLine {
        let mut earlier =
            self.listing.backups.iter().filter(|backup| !loss.precedes(&backup.manifest));
        let kind = match loss.is_parallel {
            false => LineKind::AfterLoss(loss.kind),
            true if earlier.all(|backup| backup.manifest.host_address != line.address) => {
                LineKind::Branch
            }
            true => return line,
        };
        let first = self.listing.get(loss.after.backup);
        DataLine { kind, from: first.map_or(line.from, |backup| backup.manifest.started), ..line }
    }

    /// The history that a clone has written to, and each host's last backup of that time.
    fn list_clones(&self) -> Vec<DataLine> {
        let Some(id) = self.catalog.find_shared_timeline(self.listing) else { return Vec::new() };
        let Some(stretch) = self.stretches.iter().rfind(|stretch| stretch.timeline.start.id == id)
        else {
            return Vec::new();
        };
        let since = stretch.bases[0].manifest.position();
        let mut backups = Vec::from_iter(&self.listing.backups);
        backups.retain(|backup| {
            backup.manifest.position() >= since && backup.unfit_reason().is_none()
        });
        let writer =
            |backup: &ListedBackup| (backup.manifest.host.clone(), backup.manifest.host_address);
        backups.sort_by_cached_key(|backup| (writer(backup), Reverse(backup.manifest.position())));
        backups.dedup_by_key(|backup| writer(backup));
        let end = Some((stretch.revisions.last, stretch.until()));
        let history = DataLine::new(self.listing, stretch.last_base(), end);
        let history = DataLine { kind: LineKind::SharedHistory, ..history };
        backups.into_iter().map(|backup| self.follow(backup)).chain([history]).collect()
    }

    /// A file with a lower revision is no line of its own if the higher one has all of its writes:
    /// it is old data that was saved late.
    fn list_around_fall(&self, now: Timestamp) -> Option<[DataLine; 2]> {
        let fallen = self.listing.find_fall(&Losses::default(), now)?;
        let ends = [self.listing.get(fallen.highest)?, self.listing.get(fallen.newest)?];
        let [highest, lower] = ends.map(|backup| Observation::of(&backup.manifest));
        let later = self.listing.between(Some(fallen.highest_started), None);
        let is_only = later.filter(|backup| backup.id() != fallen.highest).count() == 1;
        let is_late = ends[0].timeline == ends[1].timeline
            && match relate(&lower, &highest, None) {
                (Relation::Continues, Evidence::Keys) => true,
                (Relation::Continues | Relation::Restored, _) => is_only,
                _ => false,
            };
        let is_usable =
            |it: &&ListedBackup| it.unfit_reason().is_none() && !it.manifest.etcd.is_doubted();
        (!is_late && ends.iter().all(is_usable)).then(|| ends.map(|backup| self.follow(backup)))
    }

    /// Describes a backup with the history after it.
    fn follow(&self, backup: &ListedBackup) -> DataLine {
        let stretch = self.find_stretch(backup.id());
        let reliable = stretch.filter(|it| !self.catalog.shared.contains(&it.timeline.start.id));
        DataLine::new(self.listing, backup, reliable.map(|it| (it.revisions.last, it.until())))
    }
}

impl DataLine {
    /// Describes a backup, with the revision and the time that `history` leads to from there.
    pub fn new(
        listing: &Listing,
        backup: &ListedBackup,
        history: Option<(Revision, Timestamp)>,
    ) -> DataLine {
        let (manifest, steps) = (&backup.manifest, &listing.lineage.steps);
        let etcd = &manifest.etcd;
        let (revision, until) = history.unwrap_or((etcd.revision, manifest.started));
        let own = steps.iter().rfind(|step| step.id == manifest.id);
        let first = own.and_then(|own| steps.iter().find(|step| step.line == own.line));
        let has_keys = etcd.count_keys().lasting() > 0;
        let kind = match first {
            Some(step) if step.is_given_up => LineKind::RolledBack,
            Some(step) if step.is_restore() => LineKind::Restored,
            _ => LineKind::Parallel,
        };
        DataLine {
            backup: manifest.id,
            base: etcd.revision,
            revision,
            until,
            from: first.map_or(manifest.started, |step| step.started),
            host: manifest.host.as_ref().map(|host| host.escape_debug().to_string()),
            address: manifest.host_address,
            cluster_id: etcd.cluster_id.clone(),
            keys: etcd.live_keys,
            has_own_writes: (has_keys || revision == etcd.revision).then_some(has_keys),
            kind,
            is_original: false,
        }
    }

    /// Whether its history, which may need a key, can show more than the listings do.
    pub fn depends_on_history(&self) -> bool {
        self.has_own_writes.is_none() || self.kind == LineKind::SharedHistory
    }

    /// Whether a member with this cluster ID and revision can be serving the line.
    pub fn may_be_served_by(&self, cluster_id: &str, revision: Revision) -> bool {
        self.cluster_id.as_deref() == Some(cluster_id) && revision >= self.revision
    }

    /// The point, as `--at` takes it.
    pub fn name_point(&self) -> String {
        name_point(self.backup, self.base, self.revision)
    }
}

impl SeveralLines {
    /// Sorts the lines, and drops duplicates. Returns `None` if fewer than two remain.
    pub fn new(listing: &Listing, mut lines: Vec<DataLine>, now: Timestamp) -> Option<Self> {
        // Of duplicates, the one that names a loss says most.
        let is_vague = |line: &DataLine| !matches!(line.kind, LineKind::Lost(_));
        lines.sort_by_key(|line| (line.backup, line.revision, is_vague(line)));
        lines.dedup_by_key(|line| (line.backup, line.revision));
        lines.sort_by_key(|line| Reverse((line.until, line.revision)));
        (lines.len() > 1).then(|| Self { cluster: listing.cluster.clone(), lines, now })
    }

    /// The line before the first loss, and the later ones that have writes of their own. `None`
    /// unless losses alone have caused the lines.
    fn split_at_loss(&self) -> Option<(&DataLine, Vec<&DataLine>)> {
        let lost = self.lines.iter().find(|line| line.is_original)?;
        let later = self.lines.iter().filter(|line| *line != lost);
        Some((lost, later.filter(|line| line.has_own_writes != Some(false)).collect()))
    }

    /// Whether no line after the first loss has writes of its own, so that `latest` is the point
    /// before that loss.
    pub fn needs_no_choice(&self) -> bool {
        self.split_at_loss()
            .is_some_and(|(lost, later)| later.is_empty() && matches!(lost.kind, LineKind::Lost(_)))
    }

    /// The line before a loss and the current one, if no other has writes of its own. Whoever
    /// recovers a cluster that is serving the second means the first.
    pub fn find_outage(&self) -> Option<(&DataLine, &DataLine)> {
        let (lost, later) = self.split_at_loss()?;
        let [current] = later[..] else { return None };
        matches!((lost.kind, current.kind), (LineKind::Lost(_), LineKind::AfterLoss(_)))
            .then_some((lost, current))
    }
}
