//! Random incidents, and a model of which timelines they leave.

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
    /// etcd starts empty, and gets other keys.
    Loss,
    /// A disk from before the last backup returns, and gets other writes.
    Revert,
    /// The point before an open loss is restored, or else the current data.
    Recovery(usize),
    Confirmation(usize),
    /// The cluster is recovered on another host.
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
    /// Whether the last open loss has started the current line.
    follows_loss: bool,
    hosts: u32,
    writes: usize,
    restores: i64,
    /// Whether a restore changes the cluster ID.
    changes_ids: bool,
}

impl Model {
    fn run(incidents: &[Incident], changes_ids: bool, skews: Vec<i64>) -> Self {
        let mut model = Self { site: Site::run("few", false), changes_ids, ..Self::default() };
        model.site.skews = skews;
        model.site.back_up();
        for incident in incidents {
            model.take(*incident);
        }
        model
    }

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

    fn restore(&mut self, data: Disk, is_recovery: bool) -> BackupId {
        // As in the product, the bump is above every revision in the repository.
        (self.site.saved, self.site.disk.revision) = (data, self.restores * 2_000_000_000);
        self.restores += 1;
        self.site.take("restore");
        if is_recovery {
            self.site.take("original-is-lost");
        }
        self.site.disk.id = if self.changes_ids { self.restores.try_into().unwrap() } else { 0 };
        self.rivals.clear();
        self.follows_loss = false;
        self.write_and_back_up()
    }

    /// A restore of the current line ends the loss that started it, unless the original continues.
    fn choose_current_line(&mut self) {
        if self.follows_loss {
            self.losses.pop();
        }
    }

    /// Returns the old host and its data.
    fn move_away(&mut self, is_recovery: bool) -> (u32, Disk) {
        let old = (self.site.host, self.site.disk.clone());
        self.hosts += 1;
        self.site.host = self.hosts;
        self.restore(old.1.clone(), is_recovery);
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
                self.write_and_back_up();
            }
            Incident::Loss if self.losses.len() < 4 => {
                let (data, before) = (self.site.disk.clone(), self.last());
                self.site.take("empty");
                let after = self.write_and_back_up();
                self.losses.push(OpenLoss { data, before, after });
                self.follows_loss = true;
            }
            Incident::Revert if self.losses.len() < 4 => {
                let disk = self.site.disk.clone();
                self.write_and_back_up();
                let (before, data) = (self.write_and_back_up(), self.site.disk.clone());
                self.site.disk = disk;
                let after = self.write_and_back_up();
                self.losses.push(OpenLoss { data, before, after });
                self.follows_loss = true;
            }
            Incident::Recovery(at) if at < self.losses.len() => {
                let loss = self.losses.remove(at);
                self.restore(loss.data, false);
            }
            Incident::Recovery(_) => {
                self.choose_current_line();
                self.restore(self.site.disk.clone(), false);
            }
            Incident::Confirmation(at) if at < self.losses.len() => {
                self.follows_loss &= at + 1 < self.losses.len();
                let after = self.losses.remove(at).after;
                self.site.annotations.confirmed_alone.push(after);
            }
            Incident::Loss | Incident::Revert | Incident::Confirmation(_) => {}
            Incident::Move => {
                self.choose_current_line();
                self.move_away(true);
            }
            Incident::Rehearsal => {
                let original = self.move_away(false);
                self.switch_to(original);
            }
            Incident::ReturningHost => {
                let old = self.move_away(true);
                let new = (self.site.host, self.site.disk.clone());
                self.switch_to(old);
                self.switch_to(new);
            }
        }
    }

    /// Every line has writes of its own, so each is a candidate.
    fn expect(&self) -> BTreeSet<BackupId> {
        let lost = self.losses.iter().map(|loss| loss.before);
        lost.chain(self.rivals.iter().copied()).chain([self.last()]).collect()
    }

    fn select(&self) -> BTreeSet<BackupId> {
        let (listing, now) = (list(&self.site.manifests, &self.site.annotations), self.site.now());
        let (catalog, host) = (HistoryCatalog::default(), format!("h{}", self.site.host));
        let losses = &listing.lineage.losses;
        let lines = catalog.find_several_lines(&listing, (&[], losses), Some(&host), now);
        match lines.filter(|lines| !lines.needs_no_choice()) {
            Some(several) => several.lines.iter().map(|line| line.backup).collect(),
            None => [listing.find(&Target::Newest, now).unwrap().backup.id()].into(),
        }
    }
}

#[test]
fn loss_needs_a_choice_only_if_later_data_has_keys_without_a_lease() {
    for (script, points) in [
        ("b empty b", 1),
        ("b empty month b month b", 1),
        ("b empty sessions b", 1),
        ("b empty sessions b empty churn b", 1),
        ("b empty few b", 2),
        ("save routes b swap few b", 2),
    ] {
        let model = Model { site: Site::run(script, false), ..Model::default() };
        assert_eq!(model.select().len(), points, "{script}");
    }
}

fn any_incident() -> impl Strategy<Value = Incident> {
    prop_oneof![
        2 => Just(Incident::Days),
        3 => Just(Incident::Loss),
        2 => Just(Incident::Revert),
        3 => (0..3_usize).prop_map(Incident::Recovery),
        2 => (0..2_usize).prop_map(Incident::Confirmation),
        1 => Just(Incident::Move),
        1 => Just(Incident::Rehearsal),
        1 => Just(Incident::ReturningHost),
    ]
}

/// Minutes. No shifted backup gets the name of another one.
fn any_skew() -> impl Strategy<Value = i64> {
    let hours = prop_oneof![Just(0), -9..9_i64, -24_000..24_000_i64];
    (hours, 0..60_i64).prop_map(|(hours, minutes)| hours * 60 + minutes)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8 * ProptestConfig::default().cases, ..ProptestConfig::default() })]

    #[test]
    fn latest_is_the_only_line_or_lists_all(incidents in prop::collection::vec(any_incident(), 1..7), changes_ids: bool) {
        let model = Model::run(&incidents, changes_ids, Vec::new());
        prop_assert_eq!(model.select(), model.expect());
    }

    #[test]
    fn wrong_clocks_change_no_selection(
        incidents in prop::collection::vec(any_incident(), 1..7),
        changes_ids: bool,
        skews in prop::collection::vec(any_skew(), 24),
    ) {
        let [right, wrong] = [Vec::new(), skews].map(|skews| {
            let model = Model::run(&incidents, changes_ids, skews);
            let (selected, manifests) = (model.select(), &model.site.manifests);
            Vec::from_iter(manifests.iter().map(|manifest| selected.contains(&manifest.id)))
        });
        prop_assert_eq!(right, wrong);
    }
}
