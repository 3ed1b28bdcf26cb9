//! The lines of data that `latest` could mean.
//!
//! A line is a candidate until a recovery or a confirmation ends it: the current one, the one before
//! each open loss, and each that [shares the name](super::sharing) with the current one.

use super::{IN_USE_FOR, Loss, LossKind, Losses, loss::name_point, sharing::Step};
use crate::{
    BackupId, ClusterName,
    history::{HistoryCatalog, Stretch},
    listing::{ListedBackup, Listing},
    manifest::Source,
};
use jiff::{SignedDuration, Timestamp};
use std::{cmp::Reverse, fmt};
use units::{Revision, ago};

/// Data that follows a loss for less than this is part of the outage, not a cluster in use.
pub(super) const OUTAGE_MAX: SignedDuration = SignedDuration::from_hours(24);

/// The last restorable point of a line of data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLine {
    /// Its last usable backup.
    pub backup: BackupId,
    /// The point, with the history after that backup, as `--at` takes it.
    pub point: String,
    /// The revision of the point.
    pub revision: Revision,
    /// Until when the line is known to have been in use.
    pub until: Timestamp,
    /// The time of its oldest stored backup.
    pub from: Timestamp,
    /// The host that wrote the backup, escaped for printing.
    pub host: Option<String>,
    /// The number of keys in the backup.
    pub keys: u64,
    /// The number of revisions in history after the backup.
    pub later_writes: u64,
    /// The loss that ended it.
    pub end: Option<&'static str>,
}

/// `latest` is ambiguous, so the user must choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeveralLines {
    cluster: ClusterName,
    /// The candidates, the most recent first. There is at least one.
    pub lines: Vec<DataLine>,
    now: Timestamp,
}

impl HistoryCatalog {
    /// Returns the candidates, unless `latest` can only mean one of them. `stretches` and `losses`
    /// come from [`judge`](Self::judge), and `host` is the name of the host that asks.
    pub fn find_several_lines(
        &self,
        listing: &Listing,
        (stretches, losses): (&[Stretch<'_>], &Losses),
        host: Option<&str>,
        now: Timestamp,
    ) -> Option<SeveralLines> {
        let search = Search { catalog: self, listing, stretches };
        let current = search.find_end(listing.lineage.steps.last()?);
        let mut lines = search.list_clones();
        let has_clones = !lines.is_empty();
        let mut rivals = listing.list_rivals(stretches, None);
        let original = listing.find_possible_rehearsal(host, None).map(|moved| moved.original);
        rivals.extend(listing.lineage.steps.iter().rfind(|it| Some(it.id) == original).cloned());
        lines.extend(rivals.iter().filter_map(|step| search.find_end(step)));

        let open = Vec::from_iter(losses.list_open().filter(|loss| !search.is_deletion(loss)));
        let is_one_outage = matches!((&open[..], &current), ([loss], Some(current))
            if lines.is_empty() && search.is_outage(loss, current));
        if !is_one_outage {
            lines.extend(open.iter().filter_map(|loss| search.find_end_before(loss)));
        }
        lines.extend(search.list_around_fall(now).into_iter().flatten());
        lines.extend(current);
        Some(SeveralLines::new(listing, lines, now)).filter(|it| has_clones || it.lines.len() > 1)
    }
}

struct Search<'a> {
    catalog: &'a HistoryCatalog,
    listing: &'a Listing,
    stretches: &'a [Stretch<'a>],
}

impl<'a> Search<'a> {
    /// Whether the data after the loss is too recent and too small to be a rebuilt cluster, and the
    /// user has not chosen any of it.
    fn is_outage(&self, loss: &Loss, current: &DataLine) -> bool {
        // After a long pause in the backups, the first one does not show when its data started.
        let due = loss.last_good_time().checked_add(IN_USE_FOR).unwrap_or(Timestamp::MAX);
        let writes = loss.last_good_revision().writes_since(loss.before.revision);
        let mut confirmed = self.listing.confirmed_alone.iter();
        loss.is_certain()
            && (loss.kind != LossKind::Reset || current.keys <= loss.before.counts.keys + writes)
            && confirmed.all(|id| id.started() < loss.after.backup.started())
            && !self.may_follow_clone(loss)
            && self.listing.lineage.recovered < Some(loss.after.time)
            && current.until.duration_since(loss.after.time.min(due)) < OUTAGE_MAX
    }

    /// After a clone's backup, that of the original looks like a return to older data. The same
    /// member was then backed up in another place, and is now back in an earlier one.
    fn may_follow_clone(&self, loss: &Loss) -> bool {
        let locate = |ListedBackup { manifest, .. }: &'a ListedBackup| {
            let Source::Live { member_id, endpoint, .. } = &manifest.source else { return None };
            Some((member_id, (&manifest.host, endpoint)))
        };
        let [before, after] =
            [loss.before, loss.after].map(|it| locate(self.listing.get(it.backup)?));
        let mut earlier = self.listing.backups.iter().filter(|it| !loss.precedes(&it.manifest));
        loss.kind == LossKind::RolledBack
            && before.zip(after).is_some_and(|(a, b)| a.0 == b.0 && a.1 != b.1)
            && earlier.any(|backup| locate(backup) == after)
    }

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

    fn find_end_before(&self, loss: &Loss) -> Option<DataLine> {
        let history = loss.history.and_then(|end| Some((end.revision, end.until?)));
        let line = DataLine::new(self.listing, self.listing.find_last_before(loss)?, history);
        Some(DataLine { end: Some(loss.kind.describe()), ..line })
    }

    /// The history that a clone has written to is unreliable, which leaves each host's last backup.
    fn list_clones(&self) -> Vec<DataLine> {
        let shared = self.catalog.find_shared_timeline(self.listing);
        let Some(began) = shared.map(|timeline| timeline.began) else { return Vec::new() };
        let mut backups = Vec::from_iter(&self.listing.backups);
        backups.retain(|it| it.manifest.started >= began && it.unfit_reason().is_none());
        backups.sort_by_key(|&it| (&it.manifest.host, Reverse(it.manifest.position())));
        backups.dedup_by(|a, b| a.manifest.host == b.manifest.host);
        backups.into_iter().map(|backup| DataLine::new(self.listing, backup, None)).collect()
    }

    /// A file with a lower revision is no loss, because it may be old data that was saved late.
    /// If such backups continue for longer than an outage, they are a line of their own.
    fn list_around_fall(&self, now: Timestamp) -> Option<[DataLine; 2]> {
        let fallen = self.listing.find_fall(&Losses::default(), now)?;
        let ends = [self.listing.get(fallen.highest)?, self.listing.get(fallen.newest)?];
        let times = self.listing.backups.iter().map(|backup| backup.manifest.started);
        let first = times.filter(|time| *time > fallen.highest_started).min()?;
        let is_late = ends[0].timeline == ends[1].timeline
            && fallen.newest_started.duration_since(first) < OUTAGE_MAX;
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
        let (revision, until) = history.unwrap_or((manifest.etcd.revision, manifest.position()));
        let own = steps.iter().rfind(|step| step.id == manifest.id);
        let first = own.and_then(|own| steps.iter().find(|step| step.line == own.line));
        DataLine {
            backup: manifest.id,
            point: name_point(manifest.id, manifest.etcd.revision, revision),
            revision,
            until,
            from: first.map_or(manifest.started, |step| step.started),
            host: manifest.host.as_ref().map(|host| host.escape_debug().to_string()),
            keys: manifest.etcd.live_keys,
            later_writes: revision.writes_since(manifest.etcd.revision),
            end: None,
        }
    }

    fn describe_keys(&self) -> String {
        match self.later_writes {
            0 => self.keys.to_string(),
            1 => format!("{} + 1 write", self.keys),
            writes => format!("{} + {writes} writes", self.keys),
        }
    }
}

impl SeveralLines {
    /// Sorts the lines, and drops duplicates.
    pub fn new(listing: &Listing, mut lines: Vec<DataLine>, now: Timestamp) -> Self {
        lines.sort_by_key(|line| (Reverse(line.until), line.backup, line.end.is_none()));
        lines.dedup_by_key(|line| (line.backup, line.revision));
        Self { cluster: listing.cluster.clone(), lines, now }
    }

    fn headline(&self) -> String {
        match self.lines.len() {
            ..=2 => format!("{} has two lines of data", self.cluster),
            count => format!("{} has {count} lines of data", self.cluster),
        }
    }

    /// Lists the candidates on one line, for a condition, a report or a warning.
    pub fn summarize(&self) -> String {
        let describe = |line: &DataLine| {
            format!("{} (until {:.0}, keys: {})", line.point, line.until, line.describe_keys())
        };
        let points = Vec::from_iter(self.lines.iter().map(describe));
        format!("{}, which end at {}", self.headline(), points.join(" and "))
    }
}

/// A table for the terminal.
impl fmt::Display for SeveralLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["WRITTEN BY", "FROM", "UNTIL", "KEYS", "", ""].map(String::from)];
        rows.extend(self.lines.iter().map(|line| {
            [
                line.host.clone().unwrap_or_else(|| "unknown".to_owned()),
                ago(line.from, self.now),
                ago(line.until, self.now),
                line.describe_keys(),
                format!("--at {}", line.point),
                line.end.map(|end| format!("(then etcd {end})")).unwrap_or_default(),
            ]
        }));
        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        write!(f, "{}; choose one", self.headline())?;
        for row in &rows {
            let cells = row.iter().enumerate().map(|(at, cell)| format!("{cell:0$}", width(at)));
            write!(f, "\n  {}", Vec::from_iter(cells).join("  ").trim_end())?;
        }
        Ok(())
    }
}
