//! The repositories of the rows. Each has the cluster `prod`, from the same etcd.

use super::process::{Background, copy_tree, lifeboat, wait_for_history};
use crate::e2e_operator::world::plain;
use age::{secrecy::ExposeSecret, x25519::Identity};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
};
use testbed::{Cluster, Etcd, Run, until};

pub(super) struct Fixtures {
    pub(super) etcd: Cluster,
    /// The latest revision in every repository that is restored.
    pub(super) revision: i64,
    key: Identity,
}

impl Fixtures {
    pub(super) fn create() -> Self {
        let mut fixtures =
            Self { etcd: plain(Etcd::V3_5), revision: 0, key: testbed::generate_age_key() };
        fixtures.record_upgrade();
        fixtures.revision = fixtures.etcd.revision();
        fixtures.back_up("intact", "");
        fixtures.back_up("encrypted", &format!("--recipient {}", fixtures.key.to_public()));
        fixtures.record_encrypted_value();
        fixtures.record_key_loss();
        fixtures.record_fall();
        fixtures
    }

    /// Creates the repository of a row at `to`.
    pub(super) fn copy(&self, row: &str, to: &Path) {
        let copy = |name| {
            copy_tree(&self.etcd.folder().join(name), to);
            list_backups(to).remove(0)
        };
        match row {
            "backup" | "capture" => fs::create_dir(to).unwrap(),
            "intact" | "inexact point" => drop(copy("intact")),
            "right key" | "wrong key" | "no key" => drop(copy("encrypted")),
            "upgraded to 3.6" => drop(copy("upgraded")),
            "fell below history" => drop(copy("fallen")),
            "keys lost 2 days ago" => drop(copy("emptied")),
            "wrong hash" => falsify(&copy("intact"), "/etcd/hash"),
            "wrong key count" => falsify(&copy("intact"), "/etcd/live_keys"),
            "wrong HashKV" => falsify(&copy("intact"), "/etcd/hash_kv/hash"),
            "damaged" => flip_bit(&copy("intact").join("db.zst")),
            "no key, damaged" => flip_bit(&copy("encrypted").join("db.zst.age")),
            "no encryption key" => drop(copy("encrypted-at-rest")),
            "years old" => {
                let backup = copy("intact");
                copy_backdated(&backup, "2020-01-01T10:00Z".parse().unwrap());
                fs::remove_dir_all(backup).unwrap();
            }
            "damaged history" => {
                copy("upgraded");
                let timelines = fs::read_dir(to.join("prod/history")).unwrap();
                let files =
                    timelines.flat_map(|entry| fs::read_dir(entry.unwrap().path()).unwrap());
                let files = files.map(|entry| entry.unwrap().path());
                for segment in files.filter(|file| file.extension().is_some_and(|end| end == "log"))
                {
                    fs::write(segment, "rubbish").unwrap();
                }
            }
            "two lines" => {
                copy_backdated(&copy("intact"), "2024-01-01T10:00Z".parse().unwrap());
                edit_manifest(&list_backups(to)[0], |other| {
                    other["etcd"]["cluster_id"] = json!("1");
                    other["etcd"]["members"] = json!([]);
                    other["source"]["endpoint"] = json!("http://other:2379");
                    other["lineage"] = Value::Null;
                });
            }
            "keep-last 2" | "keep-daily 3" => {
                let backup = copy("intact");
                for time in ["01T10", "02T10", "02T12", "03T10"] {
                    copy_backdated(&backup, format!("2024-01-{time}:00Z").parse().unwrap());
                }
                fs::remove_dir_all(backup).unwrap();
            }
            _ => panic!("unknown row {row:?}"),
        }
    }

    /// The public key that the front ends of a row are configured with.
    pub(super) fn recipient(&self, row: &str) -> Option<String> {
        matches!(row, "right key" | "wrong key" | "no key" | "no key, damaged")
            .then(|| self.key.to_public().to_string())
    }

    /// The private key that they are configured with.
    pub(super) fn identity(&self, row: &str) -> Option<String> {
        let key = match row {
            "right key" => self.key.clone(),
            "wrong key" => testbed::generate_age_key(),
            _ => return None,
        };
        Some(key.to_string().expose_secret().to_owned())
    }

    /// A backup of etcd 3.5, and history that continues on 3.6.
    fn record_upgrade(&mut self) {
        self.wait_for_cluster_version();
        self.etcd.transact(&["a", "b", "c"].map(|key| format!("put {key} value")));
        let base = self.back_up("upgraded", "");
        let mut capture = self.start_capture("upgraded");
        self.wait_until_recorded("upgraded");
        self.write_and_record("upgraded");
        self.etcd.stop(0);
        self.etcd.set_version(Etcd::V3_6);
        self.etcd.start(0);
        self.wait_for_cluster_version();
        self.write_and_record("upgraded");
        capture.wait_for_line("the members or the etcd version have changed");
        self.write_and_record("upgraded");
        drop(capture);
        // The capture creates a base soon after an upgrade.
        for backup in list_backups(&self.etcd.folder().join("upgraded")) {
            if backup != base {
                fs::remove_dir_all(backup).unwrap();
            }
        }
    }

    /// A backup with a Kubernetes Secret, but without the key that encrypts it.
    fn record_encrypted_value(&self) {
        let key = "/registry/secrets/a/b";
        self.etcd.put(key, "k8s:enc:aescbc:v1:key1:0123456789abcdef0123456789abcdef");
        self.back_up("encrypted-at-rest", "");
        self.etcd.etcdctl(["del", key]);
    }

    /// A backup with many keys three days ago, and backups without them two days ago and now.
    fn record_key_loss(&self) {
        let days_ago = |days: i64| Timestamp::now() - SignedDuration::from_hours(24 * days);
        self.etcd.transact(&Vec::from_iter((0..99).map(|index| format!("put lost/{index} value"))));
        let full = self.back_up("emptied", "");
        self.etcd.etcdctl(["del", "--prefix", "lost/"]);
        copy_backdated(&self.back_up_with_code("emptied", "", 6), days_ago(2));
        copy_backdated(&full, days_ago(3));
        fs::remove_dir_all(full).unwrap();
    }

    /// etcd loses writes that only history has recorded. The revisions of the backups keep rising.
    fn record_fall(&mut self) {
        let data = self.etcd.members()[0].data_dir().to_owned();
        let earlier = self.etcd.folder().join("earlier");
        self.back_up("fallen", "");
        self.etcd.stop(0);
        copy_tree(&data, &earlier);
        self.etcd.start(0);
        let capture = self.start_capture("fallen");
        self.wait_until_recorded("fallen");
        (0..8).for_each(|_| self.etcd.put("a", "lost"));
        self.write_and_record("fallen");
        drop(capture);

        self.etcd.stop(0);
        fs::remove_dir_all(&data).unwrap();
        fs::rename(earlier, data).unwrap();
        self.etcd.start(0);
        self.etcd.put("a", "after the fall");
        let capture = self.start_capture("fallen");
        let read = || Run::of(&mut lifeboat(self.etcd.folder(), "status --json --repo ./fallen"));
        let has_fallen = || read().stdout.contains("revision_fell").then_some(());
        until("a new timeline with a base", has_fallen, || capture.output() + &read().stdout);
        drop(capture);
        // The killed capture may have held the writer lease.
        fs::remove_dir_all(self.etcd.folder().join("fallen/prod/writer")).unwrap();
    }

    fn wait_for_cluster_version(&self) {
        let line = format!(r#""cluster-version":"{}""#, self.etcd.version().minor());
        let log = || self.etcd.members()[0].log();
        until("the cluster version", || log().contains(&line).then_some(()), log);
    }

    fn flags(&self, name: &str) -> String {
        format!("--repo ./{name} --cluster prod --endpoints {}", self.etcd.endpoints())
    }

    /// Returns the directory of the new backup.
    fn back_up(&self, name: &str, flags: &str) -> PathBuf {
        self.back_up_with_code(name, flags, 0)
    }

    fn back_up_with_code(&self, name: &str, flags: &str, code: i32) -> PathBuf {
        let line = format!("backup {} {flags}", self.flags(name));
        Run::of(&mut lifeboat(self.etcd.folder(), &line)).code_is(code);
        list_backups(&self.etcd.folder().join(name)).pop().unwrap()
    }

    fn start_capture(&self, name: &str) -> Background {
        let line = format!("history capture --segment-age 1s {}", self.flags(name));
        Background::start(lifeboat(self.etcd.folder(), &line))
    }

    fn write_and_record(&self, name: &str) {
        self.etcd.put("a", "recorded");
        self.wait_until_recorded(name);
    }

    fn wait_until_recorded(&self, name: &str) {
        wait_for_history(self.etcd.folder(), &format!("./{name}"), self.etcd.revision());
    }
}

fn list_backups(repository: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(repository.join("prod/snapshots")).unwrap();
    let mut backups = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    backups.sort();
    backups
}

fn edit_manifest(backup: &Path, edit: impl FnOnce(&mut Value)) {
    let path = backup.join("manifest.json");
    let mut manifest = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    edit(&mut manifest);
    fs::write(path, manifest.to_string()).unwrap();
}

/// Changes one number in the manifest. The snapshot and its checksums stay valid.
fn falsify(backup: &Path, pointer: &str) {
    edit_manifest(backup, |manifest| {
        let number = manifest.pointer_mut(pointer).unwrap();
        *number = json!(number.as_u64().unwrap() ^ 1);
    });
}

fn flip_bit(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(file, bytes).unwrap();
}

fn copy_backdated(backup: &Path, time: Timestamp) {
    let (revision, _) = backup.file_name().unwrap().to_str().unwrap().split_once('-').unwrap();
    let id = format!("{revision}-{}", time.strftime("%Y%m%dT%H%M%SZ"));
    let copy = backup.with_file_name(&id);
    copy_tree(backup, &copy);
    edit_manifest(&copy, |manifest| {
        manifest["id"] = json!(id);
        manifest["started"] = json!(time);
        manifest["finished"] = json!(time);
    });
}
