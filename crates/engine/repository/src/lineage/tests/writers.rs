//! A simulated etcd, and writers that record their judgement.

use super::*;
use units::Revision;

#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) revision: i64,
    /// The stamp of each key, and whether it has a lease.
    keys: BTreeMap<String, (KeyStamp, bool)>,
    restore: Option<RestoreOrigin>,
    replaces_original: bool,
    assumes_latest: bool,
    pub(super) id: u32,
    /// The raft entries besides those of its revisions. `None` if the index is not recorded.
    other_entries: Option<i64>,
}

impl Disk {
    pub(super) fn put(&mut self, name: String, has_lease: bool) {
        self.revision += 1;
        let new =
            KeyStamp { created: self.revision, name_length: name.len(), ..KeyStamp::default() };
        let (stamp, _) = self.keys.entry(name).or_insert((new, has_lease));
        (stamp.version, stamp.modified) = (stamp.version + 1, self.revision);
    }

    fn delete(&mut self, prefix: &str) {
        self.revision += 1;
        self.keys.retain(|name, _| !name.starts_with(prefix));
    }
}

/// A restore gives the member a new ID.
fn name_member(disk: &Disk) -> String {
    disk.restore.map_or(1, |origin| origin.to.0).to_string()
}

#[derive(Default)]
pub(super) struct Site {
    pub(super) disk: Disk,
    pub(super) saved: Disk,
    pub(super) host: u32,
    pub(super) hours: i64,
    /// The error of the writer's clock at each backup, in minutes.
    pub(super) skews: Vec<i64>,
    is_old_release: bool,
    prunes: bool,
    pub(super) manifests: Vec<Manifest>,
    pub(super) annotations: Annotations,
    /// The backup that followed `good`.
    pub(super) good: Option<BackupId>,
}

impl Site {
    /// Starts with 100 routes and ten heartbeat keys, and runs the words of the script.
    pub(super) fn run(script: &str, prunes: bool) -> Self {
        let mut site = Self { prunes, ..Self::default() };
        site.disk.revision = 1;
        for word in format!("routes beats {script}").split(' ') {
            site.take(word);
        }
        site
    }

    pub(super) fn now(&self) -> Timestamp {
        "2026-01-01T00:00:00Z".parse::<Timestamp>().unwrap()
            + SignedDuration::from_hours(self.hours)
    }

    pub(super) fn take(&mut self, word: &str) {
        let disk = &mut self.disk;
        match word {
            "routes" => (0..100).for_each(|n| disk.put(format!("/routes/{n}"), false)),
            "beats" => (0..200).for_each(|n| disk.put(format!("/nodes/{}", n % 10), false)),
            "few" => (0..3).for_each(|n| disk.put(format!("/few/{n}"), false)),
            "sessions" => (0..500).for_each(|n| disk.put(format!("/sessions/{n}"), true)),
            "churn" => {
                (0..900).for_each(|_| disk.put("/tmp".into(), true));
                disk.delete("/tmp");
            }
            "expire" => disk.delete("/sessions/"),
            "delete" => disk.delete("/routes/"),
            "delete-one" => disk.delete("/routes/99"),
            "delete-some" => (1..4).for_each(|n| disk.delete(&format!("/routes/{n}"))),
            "empty" => *disk = Disk { revision: 1, id: disk.id, ..Disk::default() },
            "other-values" => disk.keys.values_mut().for_each(|it| it.0.value_length += 1),
            "young" => disk.other_entries = Some(4),
            "aged" => disk.other_entries = Some(50),
            "new-log" => disk.other_entries = Some(4 - disk.revision),
            "new-id" => disk.id += 1,
            "save" => self.saved = disk.clone(),
            "swap" => std::mem::swap(disk, &mut self.saved),
            "restore" | "restore-unbumped" => {
                let from = Revision(self.saved.revision);
                let to = if word == "restore" {
                    disk.revision.max(from.0) + 1_000_000_000
                } else {
                    from.0
                };
                let restore = Some(RestoreOrigin { from, to: Revision(to) });
                let mut restored = Disk {
                    revision: to,
                    restore,
                    replaces_original: false,
                    assumes_latest: false,
                    ..self.saved.clone()
                };
                let bump = KeyStamp::default();
                restored.keys.insert(String::new(), (bump, false));
                self.saved = std::mem::replace(disk, restored);
            }
            "original-is-lost" => disk.replaces_original = true,
            "unasked" => disk.assumes_latest = true,
            "etcdutl-bump" => disk.revision += 1_000_000_000,
            "give-up" => self.annotations.rolled_back.push(name_member(disk)),
            "new-host" => self.host += 1,
            "first-host" => self.host = 0,
            "month" => self.hours += 31 * 24,
            "old-release" => self.is_old_release ^= true,
            "confirm" => self.annotations.confirmed.extend(self.manifests.last().map(|it| it.id)),
            "b" => _ = self.back_up(),
            "good" => self.good = Some(self.back_up()),
            _ => panic!("unknown word {word}"),
        }
    }

    pub(super) fn back_up(&mut self) -> BackupId {
        self.hours += 1;
        let Disk { revision, keys, restore, replaces_original, assumes_latest, id, other_entries } =
            &self.disk;
        let text =
            format!("http://127.0.0.1:2379 id{id} http://localhost:2380 host=h{}", self.host);
        let mut manifest = backup(0, &text, self.manifests.last().map(|it| it.id));
        let skew = self.skews.get(self.manifests.len()).copied().unwrap_or(0);
        let time = self.now() + SignedDuration::from_mins(skew);
        manifest.id = BackupId::new(revision.cast_unsigned(), time);
        (manifest.started, manifest.finished) = (time, time);
        manifest.etcd.members[0].id = name_member(&self.disk);
        (manifest.etcd.revision, manifest.etcd.live_keys) =
            (Revision(*revision), keys.len() as u64);
        if !self.is_old_release {
            let mut sampler = ProfileSampler::default();
            keys.values().for_each(|(stamp, has_lease)| sampler.add(*stamp, *has_lease));
            let index = other_entries.map(|entries| (revision + entries).cast_unsigned());
            let mut profile = sampler.finish(*restore, index);
            profile.replaces_original = *replaces_original;
            profile.assumes_latest = *assumes_latest;
            manifest.etcd.profile = Some(profile);
            // Every etcd has the same HashKV at its first revision.
            let is_first = |it: &&Manifest| it.etcd.revision == Revision::FIRST;
            let same_hash = self.manifests.last().filter(is_first).map(|_| true);
            manifest.lineage =
                judge_next(&self.manifests, &self.annotations, &manifest, same_hash).0;
        }
        let json = serde_json::to_string(&manifest).unwrap();
        assert!(!json.contains("routes"), "{json}");
        self.manifests.push(serde_json::from_str(&json).unwrap());
        if self.prunes {
            // The last three stand for the policy and the evidence of recent changes.
            let lineage = self.trace();
            let held = lineage.losses.list_held(self.now());
            let mut kept = Vec::from_iter(held.flat_map(|it| [it.before.backup, it.after.backup]));
            kept.extend(self.manifests.iter().rev().take(3).map(|it| it.id));
            self.manifests.retain(|it| kept.contains(&it.id));
        }
        manifest.id
    }

    fn trace(&self) -> Lineage {
        Lineage::of(&self.manifests, &self.annotations, self.now())
    }
}

#[test]
fn losses_last_until_they_are_restored_or_confirmed() {
    use LossKind::{Deleted, Reset, RolledBack, Unknown};
    for (script, expected) in [
        ("b beats b routes b month churn b", None),
        ("b new-host beats b b new-host b", None),
        ("sessions b expire b b", None),
        ("good empty b beats beats b b b month b b b", Some(Reset)),
        ("good empty beats beats b b b b month b", Some(Reset)),
        ("good empty new-id new-host beats beats b b b b", Some(Reset)),
        // The emptied etcd gets keys that look the same. A restore has a short raft log instead.
        ("aged good empty young routes beats few b b b b", Some(RolledBack)),
        ("young good empty young new-id routes beats few b b b b", Some(Unknown)),
        ("aged b new-log new-id few b b b b", None),
        ("young b few aged b b b b", None),
        ("good empty churn b b b b", Some(Unknown)),
        ("save routes good swap b churn b b b month b", Some(RolledBack)),
        ("save routes good swap churn b b b b", Some(RolledBack)),
        ("good empty beats beats b old-release b b b b old-release b b b b", Some(Reset)),
        ("good old-release empty b churn b b b b old-release b b b b", Some(Reset)),
        ("good empty b confirm b b", None),
        ("good empty beats b b b confirm b b b b", None),
        ("b empty b confirm routes good empty b b b b", Some(Reset)),
        // The volume is mounted again.
        ("b save empty b b b swap b b b b", None),
        ("sessions b save empty b swap expire few b b b b", None),
        ("b save empty b swap beats good swap b b b b", Some(Reset)),
        ("b save empty beats b b b restore b b b b month b", None),
        ("save b routes b restore-unbumped b b b b", None),
        ("save b routes b swap new-id b b b b", None),
        ("save restore save routes good empty b swap b b b", Some(Reset)),
        // After a restore, a start script reverts to its own snapshot, with the configured ID.
        ("save restore save few good swap new-id b b b b", Some(RolledBack)),
        ("save restore save good few swap new-id b b b b", Some(Unknown)),
        // The later line is restored. That is a choice only if it has writes of its own.
        ("b empty beats b save restore b b b b month b", None),
        ("save routes b swap beats b save restore b b b b", None),
        ("good empty sessions b save restore b b b b month b", Some(Reset)),
        // A restore is rolled back.
        ("save b restore b month b give-up swap beats b b b b", None),
        ("save b restore good swap beats b b b b", Some(RolledBack)),
        ("b save empty beats b restore good give-up swap b b b b", Some(Reset)),
        ("save b restore good empty routes beats other-values b b b b", Some(RolledBack)),
        // A second loss resembles the first. Or the restore was a rehearsal on another host.
        ("b save empty b restore b routes good empty b b b b", Some(Reset)),
        ("good save empty beats b restore new-host b swap first-host b b b b", Some(Reset)),
        ("good save empty beats b restore new-id new-host b swap first-host b b b", Some(Reset)),
        // The emptied etcd repeats the first writes, but lacks a few later ones.
        ("empty beats b confirm few good empty b beats beats b b b b", Some(Reset)),
        // An older point is restored.
        ("empty beats b confirm save routes good empty b restore b b", Some(Reset)),
        ("save b few good empty b restore b b b b", Some(Reset)),
        ("good delete b b b month b", Some(Deleted)),
        ("b delete-one good delete-some b delete b b b b month b", Some(Deleted)),
        ("b delete-some good confirm delete b b b b", Some(Deleted)),
        ("good delete b month month b", None),
        ("good delete b routes b", None),
        ("good delete b b confirm", None),
    ] {
        for prunes in [false, true] {
            let site = Site::run(script, prunes);
            let (lineage, newest) = (site.trace(), site.manifests.last().unwrap());
            let losses = &lineage.losses;
            let loss =
                losses.list_open().next().or(losses.list_deletions(newest, site.now()).next());
            let found = loss.map(|loss| (loss.kind, Some(loss.before.backup)));
            assert_eq!(found, expected.map(|kind| (kind, site.good)), "{script} ({prunes})");
            assert!(loss.is_none() || site.manifests.iter().any(|it| Some(it.id) == site.good));
        }
    }
}

#[test]
fn a_restored_loss_stays_in_the_records_while_it_is_pinned() {
    let mut site = Site::run("good save empty beats b", false);
    site.annotations.pinned = site.trace().losses.0;
    ["restore", "b", "month", "b"].into_iter().for_each(|word| site.take(word));
    let losses = site.trace().losses;
    assert_eq!(Vec::from_iter(losses.0.iter().map(|loss| Some(loss.before.backup))), [site.good]);
    assert_eq!(losses.list_held(site.now()).count(), 0, "without history, the pins are released");

    site.annotations.pinned.clear();
    site.take("b");
    assert!(site.trace().losses.is_empty());
}

#[test]
fn a_restore_is_compared_with_the_start_of_an_unconfirmed_decline() {
    for (script, is_compared) in [
        ("good delete-some b b b b", true),
        ("good delete-some b month b", false),
        ("good delete b b b month b", true),
        ("good delete b month month b", false),
        ("good delete b confirm b", false),
        ("good empty b b b month month b", true),
        ("good old-release empty b b b", true),
        ("good save empty b restore b", false),
    ] {
        for prunes in [false, true] {
            let site = Site::run(script, prunes);
            let starts = site.trace().declines.remove(&site.manifests.last().unwrap().id);
            let starts = Vec::from_iter(starts.into_iter().flatten().map(|it| it.backup));
            let expected = Vec::from_iter(site.good.filter(|_| is_compared));
            assert_eq!(starts, expected, "{script} ({prunes})");
        }
    }
}

#[test]
fn data_that_was_in_use_is_lost_when_earlier_data_returns() {
    for script in [
        "b save empty beats b month beats good swap b",
        // The third empty etcd resembles the first, whose loss is still open.
        "b save empty beats b empty few b restore good empty beats few b",
    ] {
        let site = Site::run(script, false);
        let open = Vec::from_iter(site.trace().losses.list_open().map(|it| it.before.backup));
        assert_eq!((open.len(), open.last().copied()), (2, site.good), "{script}");
    }
}

#[test]
fn nightly_resets_hold_the_largest_data() {
    let nights = (0..6).map(|night| format!(" empty b{} few b", " churn".repeat(night)));
    let site =
        Site::run(&format!("b empty b beats routes good{}", String::from_iter(nights)), true);
    assert!(site.trace().losses.list_open().any(|it| Some(it.before.backup) == site.good));
}

#[test]
fn nightly_resets_hold_the_first_loss_and_the_last_three() {
    let nights = (0..12).map(|night| format!(" empty b{} routes b b", " churn".repeat(night)));
    let site = Site::run(&format!("good{}", String::from_iter(nights)), true);
    let lineage = site.trace();
    assert_eq!(lineage.losses.list_open().count(), 4);
    assert_eq!(lineage.losses.list_open().next().map(|it| it.before.backup), site.good);
    assert!(site.manifests.len() <= 4 * 2 + 3, "{}", site.manifests.len());
}

#[test]
fn default_addresses_on_two_hosts_are_a_shared_name() {
    let site = Site::run("b save empty new-host beats b swap first-host b", false);
    assert!(find_shared(&site.manifests).is_some_and(|it| it.is_concurrent));
}

#[test]
fn unknown_values_of_a_later_release_count_as_a_loss() {
    let site = Site::run("good empty b", false);
    let json = serde_json::to_string(&site.manifests).unwrap();
    let json = json.replace("\"reset\"", "\"later\"").replace(":\"revision\"", ":\"later\"");
    let lineage = trace(&serde_json::from_str::<Vec<Manifest>>(&json).unwrap());
    assert_eq!(lineage.losses.list_open().next().map(|it| it.kind), Some(LossKind::Unknown));
}

#[test]
fn a_pin_remembers_a_loss_that_an_earlier_release_has_dropped_from_the_manifests() {
    let mut site = Site::run("good empty beats beats b b", false);
    site.annotations.pinned = site.trace().losses.0;
    for manifest in &mut site.manifests {
        (manifest.lineage, manifest.etcd.profile) = (None, None);
    }
    site.take("b");
    assert_eq!(site.trace().losses.find_certain().map(|it| it.before.backup), site.good);
}

#[test]
fn restore_ends_no_loss_if_two_have_its_keys() {
    let lost_twice = "b few save empty b routes beats b empty b";
    let count_open = |script: &str| Site::run(script, false).trace().losses.list_open().count();
    let different = lost_twice.replace("beats", "beats other-values");
    assert_eq!((count_open(&different), count_open(&format!("{different} restore b"))), (2, 1));
    let equal = lost_twice.replace("empty b routes", "empty routes b");
    assert_eq!(count_open(&format!("{equal} restore b")), count_open(&equal));
}

#[test]
fn sample_without_value_lengths_matches_one_with_them() {
    let site = Site::run("other-values b", false);
    let (etcd, mut json) = (&site.manifests[0].etcd, json!(site.manifests[0].etcd.profile));
    json.as_object_mut().unwrap().remove("lengths").unwrap();
    let (old, new): (DataProfile, _) =
        (serde_json::from_value(json).unwrap(), etcd.profile.clone().unwrap());
    assert!(old.compare(etcd.revision, &new).unwrap().shows_descent());
    assert!(new.compare(etcd.revision, &old).unwrap().shows_descent());
}

#[test]
fn copies_from_a_reverted_repository_do_not_hide_the_loss() {
    for (script, is_lost) in [("sessions b b b", true), ("sessions b confirm b", false)] {
        let mut site = Site::run("b save routes good swap", false);
        let copied_earlier = site.manifests.pop().unwrap();
        script.split(' ').for_each(|word| site.take(word));
        site.manifests.push(copied_earlier);
        let lost = site.trace().losses.find_certain().map(|loss| loss.before.backup);
        assert_eq!(lost, site.good.filter(|_| is_lost), "{script}");
    }
}
