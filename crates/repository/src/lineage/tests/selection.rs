//! Random incidents, and a model of which lines of data they leave.

use super::{
    list,
    writers::{Disk, Site},
};
use crate::{BackupId, history::HistoryCatalog, listing::Target};
use proptest::prelude::*;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug)]
enum Incident {
    /// Two days of ordinary use.
    Days,
    Loss,
    /// The point before an open loss is restored, or else the current data.
    Recovery(usize),
    Confirmation(usize),
    /// The current data is restored on another host.
    Move,
    /// A copy on another host takes one backup, and the original continues.
    Rehearsal,
    /// After a move, the old host takes one more backup.
    ReturningHost,
}

struct OpenLoss {
    data: Disk,
    before: BackupId,
    after: BackupId,
}

#[derive(Default)]
struct Model {
    site: Site,
    losses: Vec<OpenLoss>,
    rivals: Vec<BackupId>,
    /// The losses since the last recovery, the last confirmed loss and the last days of use.
    recent: Vec<BackupId>,
    hosts: u32,
    writes: usize,
    restores: i64,
    /// Whether a restore changes the cluster ID.
    changes_ids: bool,
}

impl Model {
    /// Each call writes names of another length, so that the samples can tell the lines apart.
    fn write_and_back_up(&mut self) -> BackupId {
        self.writes += 1;
        for key in 0..20 {
            self.site.disk.put(format!("{key:0$}", 20 + self.writes), false);
        }
        self.site.back_up()
    }

    fn last(&self) -> BackupId {
        self.site.manifests.last().unwrap().id
    }

    fn restore(&mut self, data: Disk) -> BackupId {
        // As in the product, the bump is above every revision in the repository.
        (self.site.saved, self.site.disk.revision) = (data, self.restores * 2_000_000_000);
        self.restores += 1;
        self.site.take("restore");
        self.site.disk.id = if self.changes_ids { self.restores.try_into().unwrap() } else { 0 };
        self.rivals.clear();
        self.recent.clear();
        self.write_and_back_up()
    }

    /// Returns the old host and its data.
    fn move_away(&mut self) -> (u32, Disk) {
        let old = (self.site.host, self.site.disk.clone());
        self.hosts += 1;
        self.site.host = self.hosts;
        self.restore(old.1.clone());
        old
    }

    fn switch_to(&mut self, (host, disk): (u32, Disk)) {
        self.rivals = vec![self.last()];
        (self.site.host, self.site.disk) = (host, disk);
        self.write_and_back_up();
    }

    fn take(&mut self, incident: Incident) {
        match incident {
            Incident::Days => {
                self.site.hours += 48;
                self.recent.clear();
                self.write_and_back_up();
            }
            Incident::Loss if self.losses.len() < 4 => {
                let (data, before) = (self.site.disk.clone(), self.last());
                self.site.take("empty");
                let after = self.write_and_back_up();
                self.losses.push(OpenLoss { data, before, after });
                self.recent.push(after);
            }
            Incident::Recovery(at) if at < self.losses.len() => {
                let loss = self.losses.remove(at);
                self.restore(loss.data);
            }
            Incident::Recovery(_) => _ = self.restore(self.site.disk.clone()),
            Incident::Confirmation(at) if at < self.losses.len() => {
                let after = self.losses.remove(at).after;
                self.site.annotations.confirmed_alone.push(after);
                self.recent.retain(|it| it.started() > after.started());
            }
            Incident::Loss | Incident::Confirmation(_) => {}
            Incident::Move => _ = self.move_away(),
            Incident::Rehearsal => {
                let original = self.move_away();
                self.switch_to(original);
            }
            Incident::ReturningHost => {
                let old = self.move_away();
                let new = (self.site.host, self.site.disk.clone());
                self.switch_to(old);
                self.switch_to(new);
            }
        }
    }

    /// The default, or the candidates.
    fn expect(&self) -> BTreeSet<BackupId> {
        match (&self.losses[..], &self.rivals[..]) {
            ([loss], []) if self.recent.contains(&loss.after) => [loss.before].into(),
            (losses, rivals) => {
                let lost = losses.iter().map(|loss| loss.before);
                lost.chain(rivals.iter().copied()).chain([self.last()]).collect()
            }
        }
    }

    fn select(&self) -> BTreeSet<BackupId> {
        let (listing, now) = (list(&self.site.manifests, &self.site.annotations), self.site.now());
        let (catalog, host) = (HistoryCatalog::default(), format!("h{}", self.site.host));
        match catalog.find_several_lines(&listing, (&[], &listing.lineage.losses), Some(&host), now)
        {
            Some(several) => several.lines.iter().map(|line| line.backup).collect(),
            None => [listing.find(&Target::Newest, now).unwrap().backup.id()].into(),
        }
    }
}

#[test]
fn loss_has_no_default_after_a_long_pause_or_with_more_keys() {
    for (script, points) in [("b empty b", 1), ("b empty month b", 2), ("b empty sessions b", 2)] {
        let model = Model { site: Site::run(script, false), ..Model::default() };
        assert_eq!(model.select().len(), points, "{script}");
    }
}

fn any_incident() -> impl Strategy<Value = Incident> {
    prop_oneof![
        2 => Just(Incident::Days),
        4 => Just(Incident::Loss),
        3 => (0..3_usize).prop_map(Incident::Recovery),
        2 => (0..2_usize).prop_map(Incident::Confirmation),
        1 => Just(Incident::Move),
        1 => Just(Incident::Rehearsal),
        1 => Just(Incident::ReturningHost),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8 * ProptestConfig::default().cases, ..ProptestConfig::default() })]

    #[test]
    fn latest_is_the_only_line_or_lists_all(incidents in prop::collection::vec(any_incident(), 1..7), changes_ids: bool) {
        let mut model = Model { site: Site::run("b", false), changes_ids, ..Model::default() };
        for incident in incidents {
            model.take(incident);
        }
        prop_assert_eq!(model.select(), model.expect());
    }
}
