//! What a recovery needs besides a recent backup: the right cluster, the keys and the files.

use super::*;
use backup::include::FilesState;
use codec::Identities;
use repository::{
    lease::this_host,
    prune::{PruneOptions, PrunePlan},
    retention::Policy,
};
use serde_json::Value;
use std::fs;

impl Stored {
    /// A backup whose manifest has these further fields. Objects are merged one level deep.
    fn backup_with(&self, age: i64, fields: &[Value]) -> BackupId {
        let id = self.backup(u64::try_from(100 * DAY - age).unwrap(), age);
        let path = self.root.path().join(format!("prod/snapshots/{id}/manifest.json"));
        let mut manifest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        for (name, value) in fields.iter().flat_map(|it| it.as_object().unwrap().clone()) {
            match (&mut manifest[&name], value) {
                (Value::Object(known), Value::Object(more)) => known.extend(more),
                (known, value) => *known = value,
            }
        }
        fs::write(path, manifest.to_string()).unwrap();
        self.write(&format!("snapshots/{id}/include.tar.zst"), "x");
        id
    }

    async fn on_host(&self, of_cluster: &str, of_repository: &str) -> (Evidence, ClusterStatus) {
        let settings = configure(of_cluster, of_repository);
        let (cluster, repository) = (&settings.clusters[0], &settings.repositories[0]);
        let mut expected = Expectations::configured(cluster, repository);
        // The real root would show the API servers that other tests start and stop.
        expected.discovery_root = expected.discovery_root.map(|_| self.root.path().join("host"));
        let facts = FactsReader::default().read(&self.repository, &cluster.name, before(0)).await;
        let place = (repository, self.repository.store());
        let evidence =
            Evidence::on_this_host(&facts.unwrap(), cluster, place, &expected, before(0));
        let status = judge_after(0, &evidence, &expected);
        (evidence, status)
    }

    async fn host_findings(&self, of_cluster: &str, of_repository: &str) -> Vec<String> {
        names(&self.on_host(of_cluster, of_repository).await.1)
    }

    /// The backups that `keep-last: 1` would delete, oldest first.
    async fn prunable(&self) -> Vec<BackupId> {
        let (prod, policy) =
            ("prod".parse().unwrap(), Policy { keep_last: 1, ..Policy::default() });
        let plan =
            PrunePlan::new(&self.repository, &prod, &policy, before(0), PruneOptions::default());
        let mut removals: Vec<_> = plan.await.unwrap().removals().collect();
        removals.sort();
        removals
    }
}

fn of_cluster(address: &str) -> Value {
    json!({"source": {"endpoint": address}, "etcd": {
        "cluster_id": address, "members": [{"id": address, "name": "m", "peer_urls": [address]}],
    }})
}

fn for_key(recipient: &str) -> Value {
    json!({"encryption": {"format": "age", "recipients": [recipient]}})
}

fn with_files(host: &str, paths: Value, keys: &[&str]) -> Value {
    json!({"host": host, "include": {
        "object": {"name": "include.tar.zst", "bytes": 1, "sha256": "00"},
        "tar": {"bytes": 1, "sha256": "00"},
        "paths": paths, "per_host": true, "encryption_keys": keys,
    }})
}

#[tokio::test]
async fn another_clusters_backups_are_a_problem_and_are_kept_until_the_user_confirms() {
    let stored = Stored::new().await;
    let production = stored.backup_with(30, &[of_cluster("production")]);
    let first = stored.backup_with(20, &[of_cluster("staging")]);
    let last = stored.backup_with(10, &[of_cluster("staging")]);
    assert_eq!(stored.findings(PLAIN).await, ["cluster_name_shared"]);
    assert_eq!(stored.prunable().await, []);
    let adopting = Expectations { adopted: Some(last.started()), ..Expectations::default() };
    let adopted = judge_after(0, &stored.evidence(&adopting).await, &adopting);
    assert_eq!(names(&adopted), ["cluster_name_shared"], "a restore does not see an annotation");

    let prod = "prod".parse().unwrap();
    stored.repository.note_began_anew(&prod, last, None, before(0)).await.unwrap();
    assert_eq!(stored.findings(PLAIN).await, OK);
    assert_eq!(stored.prunable().await, [production, first]);
}

#[tokio::test]
async fn a_cluster_that_stopped_long_ago_is_a_problem_because_a_restore_would_ask() {
    for host in ["retired".to_owned(), this_host()] {
        let stored = Stored::new().await;
        stored.backup_with(5 * DAY, &[of_cluster("old"), json!({"host": host})]);
        let first = stored.backup_with(20, &[of_cluster("new")]);
        stored.backup_with(10, &[of_cluster("new")]);
        assert_eq!(stored.findings(PLAIN).await, ["cluster_name_shared"]);
        assert_eq!(stored.prunable().await, [first]);
    }
}

#[tokio::test]
async fn the_configured_key_must_exist_and_fit_the_recipients_and_the_last_backup() {
    let stored = Stored::new().await;
    let [(own, own_file), (other, other_file)] = [(); 2].map(|()| {
        let (identities, file) = Identities::generate();
        (identities.recipients().keys().remove(0), file)
    });
    let key = stored.root.path().join("key.txt");
    let settings = format!("recipients: [{own}], identities: [{key:?}]");
    stored.backup_with(20, &[for_key(&own)]);
    for (content, expected) in [
        (None, &["key_missing"][..]),
        (Some(""), &["key_missing"]),
        (Some(other_file.as_str()), &["key_missing"]),
        (Some(own_file.as_str()), &[]),
    ] {
        content.inspect(|text| fs::write(&key, text).unwrap());
        assert_eq!(stored.host_findings("", &settings).await, expected);
    }
    stored.backup_with(10, &[for_key(&other)]);
    assert_eq!(stored.host_findings("", &settings).await, ["key_mismatch"]);
    assert_eq!(stored.host_findings("", &format!("identities: [{key:?}]")).await, ["key_missing"]);
}

#[tokio::test]
async fn backups_for_a_replaced_key_are_a_problem_if_a_restore_can_use_no_other() {
    let stored = Stored::new().await;
    let (identities, file) = Identities::generate();
    let own = identities.recipients().keys().remove(0);
    for (age, key) in [(30, "age1old"), (20, "age1old"), (10, own.as_str())] {
        stored.backup_with(age, &[for_key(key)]);
    }
    let judge_with = async |keys: &[&str]| {
        let keys = keys.iter().map(ToString::to_string).collect();
        let expected = Expectations { only_keys: Some(keys), ..Expectations::default() };
        judge_after(0, &stored.evidence(&expected).await, &expected)
    };
    let replaced = judge_with(&[&own]).await;
    assert_eq!(names(&replaced), ["key_missing"]);
    assert!(replaced.attention[0].message.contains("2 of 3 backups"), "{replaced:?}");
    assert_eq!(names(&judge_with(&[&own, "age1old"]).await), OK);

    let key = stored.root.path().join("key.txt");
    fs::write(&key, file.as_str()).unwrap();
    let (_, on_host) = stored.on_host("", &format!("identities: [{key:?}]")).await;
    assert!(on_host.protected && on_host.notes[0].contains("2 of 3 backups"), "{on_host:?}");
}

#[tokio::test]
async fn new_recipients_count_once_a_backup_was_decrypted_with_their_key() {
    let stored = Stored::new().await;
    let oldest = stored.backup_with(40, &[for_key("age1old")]);
    let old = stored.backup_with(30, &[for_key("age1old")]);
    stored.verified(old, 25).await;
    let new = stored.backup_with(20, &[for_key("age1new")]);
    stored.backup_with(10, &[for_key("age1new")]);
    let (_, status) = stored.on_host("", "recipients: [age1new]").await;
    assert!(status.protected && status.last_decryption.is_none());
    assert!(status.notes[0].contains("no verification or drill"), "{:?}", status.notes);
    assert_eq!(stored.prunable().await, [oldest, new]);

    stored.verified(new, 5).await;
    let (_, status) = stored.on_host("", "recipients: [age1new]").await;
    assert_eq!(status.last_decryption, Some(before(5)));
    assert_eq!(stored.prunable().await, [oldest, old, new]);
}

#[tokio::test]
async fn a_host_with_replaced_recipients_yields_until_a_slot_stays_empty() {
    let (own, rotated) = (this_host(), ["age1old", "age1new"]);
    let (a, b) = ("a", own.as_str());
    // Backups, this host's key, and whether it yields, has newer keys and is protected.
    for (backups, key, expected) in [
        (vec![(30, a, "age1new")], "age1old", (true, false, false)),
        (vec![(61, a, "age1new")], "age1old", (false, false, false)),
        (vec![(61, a, "age1new"), (0, b, "age1old")], "age1old", (false, false, false)),
        (vec![(30, b, "age1new")], "age1old", (false, false, false)),
        (vec![(30, b, "age1new"), (20, b, "age1old")], "age1old", (false, false, true)),
        (vec![(30, a, "age1new"), (20, a, "age1old")], "age1old", (false, false, true)),
        (vec![(30, b, "age1new"), (20, a, "age1old")], "age1new", (false, true, false)),
        (vec![(30, a, "age1old"), (20, b, "age1new")], "age1new", (false, false, true)),
    ] {
        let stored = Stored::new().await;
        for &(age, host, key) in &backups {
            stored.backup_with(age, &[for_key(key), json!({"host": host, "key_order": rotated})]);
        }
        let (evidence, status) = stored.on_host("", &format!("recipients: [{key}]")).await;
        let found = (evidence.superseded_by.is_some(), evidence.has_newer_keys, status.protected);
        assert_eq!(found, expected, "{backups:?} {key}");
        assert_eq!(status.find(FindingKind::KeyMismatch).is_none(), status.protected);
    }
}

#[tokio::test]
async fn every_revision_after_the_base_must_be_stored_for_its_recipients() {
    let [old, new] = [(); 2].map(|()| Identities::generate().0.recipients());
    // Segments of one revision each, counted from the base: for the old key, and for the new one.
    for (for_old, for_new, is_mismatch) in [
        (vec![], vec![1, 2, 3], false),
        (vec![1], vec![2, 3], true),
        (vec![3], vec![1, 2], true),
        (vec![1, 2], vec![1, 3], true),
        (vec![1, 2, 3], vec![1, 2, 3], false),
    ] {
        let stored = Stored::new().await;
        let (timeline, prod) = (stored.timeline(1, HOUR), "prod".parse().unwrap());
        stored.backup_with(10, &[for_key(&new.keys()[0])]);
        for (recipients, numbers) in [(&old, &for_old), (&new, &for_new)] {
            let encoding = Encoding { recipients: recipients.clone(), ..Encoding::default() };
            for &number in numbers {
                let index = BlockIndex {
                    timeline,
                    after: units::Revision(100 * DAY - 11 + number),
                    times: vec![before(0)],
                    until: before(0),
                    caught_up: before(0),
                    fingerprint: 1,
                    auth: AuthState::default(),
                };
                let block = Block::seal(&index, b"change", &encoding).unwrap();
                stored.repository.write_segment(&prod, &[block]).await.unwrap();
            }
        }
        let expected = Vec::from_iter(is_mismatch.then_some("key_mismatch"));
        assert_eq!(stored.findings(HISTORY).await, expected, "{for_old:?} {for_new:?}");
    }
}

#[tokio::test]
async fn each_host_is_judged_by_its_own_files_and_retention_keeps_them() {
    let stored = Stored::new().await;
    let older = stored.backup_with(40, &[with_files(&this_host(), json!(["/own.pem"]), &[])]);
    stored.backup_with(30, &[with_files(&this_host(), json!(["/own.pem"]), &[])]);
    stored.backup_with(20, &[with_files("second", json!(["/second.pem"]), &[])]);
    stored.backup_with(10, &[with_files("third", json!(["/third.pem"]), &[])]);
    assert_eq!(stored.findings(Some("include: [/own.pem]")).await, OK);
    assert_eq!(stored.findings(Some("include: [/second.pem]")).await, ["include_missing"]);
    assert_eq!(stored.prunable().await, [older]);
}

#[tokio::test]
async fn hosts_with_one_name_are_told_apart_by_their_addresses() {
    let stored = Stored::new().await;
    let host = tempfile::tempdir().unwrap();
    let file = host.path().join("own.pem");
    fs::write(&file, "").unwrap();
    let back_up = |age, address: Option<&str>| {
        let files = with_files(&this_host(), json!([file]), &[]);
        stored.backup_with(age, &[files, json!({"include": {"host_address": address}})])
    };
    let settings = format!("include: [{file:?}]");
    let needs_backup = async || stored.on_host(&settings, "").await.0.lacks_host_files;

    let of_old_release = back_up(40, None);
    assert!(!needs_backup().await);
    // This host reaches 127.0.0.2 from 127.0.0.1, so it counts as another host's address.
    let older = back_up(30, Some("127.0.0.2"));
    assert!(needs_backup().await);
    let own = back_up(20, Some("127.0.0.1"));
    back_up(10, Some("127.0.0.2"));
    assert!(!needs_backup().await);
    assert_eq!(stored.prunable().await, [of_old_release, older]);

    let listing = stored.repository.backups(&"prod".parse().unwrap()).await.unwrap();
    let found = listing.find_files(&listing.backups[0].manifest, &this_host()).unwrap();
    assert_eq!(found.extracted.id, own);
}

#[tokio::test]
async fn it_is_a_problem_if_a_restore_would_extract_another_hosts_files_for_their_keys() {
    let stored = Stored::new().await;
    let host = tempfile::tempdir().unwrap();
    let paths = json!([host.path()]);
    stored.backup_with(20, &[with_files(&this_host(), paths.clone(), &["aescbc:k1"])]);
    stored.backup_with(10, &[with_files("second", paths.clone(), &["aescbc:k1", "aescbc:k2"])]);
    let (evidence, status) = stored.on_host(&format!("include: {paths}"), "").await;
    assert_eq!(names(&status), ["encryption_key_missing"]);
    assert!(!evidence.lacks_host_files, "another backup would not help");
}

#[tokio::test]
async fn a_link_target_that_the_backup_lacks_is_a_problem_once_it_exists() {
    let stored = Stored::new().await;
    let (etc, opt) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (link, target) = (etc.path().join("enc.yaml"), opt.path().join("enc.yaml"));
    std::os::unix::fs::symlink(&target, &link).unwrap();
    let links = json!({"include": {"unfollowed_links": [link]}});
    stored.backup_with(10, &[with_files(&this_host(), json!([etc.path()]), &[]), links]);
    let settings = format!("include: [{:?}]", etc.path());
    assert_eq!(stored.host_findings(&settings, "").await, OK);
    fs::write(target, "").unwrap();
    assert_eq!(stored.host_findings(&settings, "").await, ["include_missing"]);
}

#[tokio::test]
async fn values_need_their_encryption_key_in_the_files_unless_it_is_known_to_be_elsewhere() {
    let files = |keys| with_files("h", json!(["/etc"]), keys);
    let of_old_release = json!({"include": {"encryption_keys": null}});
    let replaced = json!({"include": {"wrong_keys": ["aescbc:k1"]}});
    for (provider, included, more, expected, notes) in [
        ("aescbc", vec![files(&["aescbc:k1"]), replaced], PLAIN, Some("encryption_key_missing"), 0),
        ("aescbc", vec![files(&["aescbc:k1"])], PLAIN, None, 0),
        ("aescbc", vec![files(&["aescbc:k0"])], PLAIN, Some("encryption_key_missing"), 0),
        ("aescbc", vec![files(&[])], None, Some("(encryption_key_missing)"), 0),
        ("aescbc", vec![], PLAIN, Some("encryption_key_missing"), 0),
        ("aescbc", vec![files(&[])], Some("keys-kept-elsewhere: true"), None, 1),
        ("aescbc", vec![files(&[]), of_old_release], PLAIN, None, 1),
        ("kms-v2", vec![files(&[])], PLAIN, None, 1),
    ] {
        let stored = Stored::new().await;
        let needed = json!({"etcd": {"encryption_keys": [{"provider": provider, "name": "k1", "values": 1}]}});
        stored.backup_with(10, &[&[needed], &included[..]].concat());
        let status = stored.status(more).await;
        assert_eq!(names(&status), Vec::from_iter(expected), "{provider} {included:?} {more:?}");
        assert_eq!(status.notes.len(), notes, "{:?}", status.notes);
    }
}

#[tokio::test]
async fn old_files_do_not_hide_a_missing_secret() {
    let key = json!({"encryption_keys": [{"provider": "aescbc", "name": "k1", "values": 1}]});
    let token = json!({"token_revision": 5});
    let of_old_release = json!({"include": {"encryption_keys": null}});
    let of_cluster = |uid| json!({"etcd": {"kubernetes_uid": uid}});
    for (needed, files, age, is_missing) in [
        (&key, &of_old_release, DAY, false),
        (&key, &of_old_release, 8 * DAY, true),
        (&token, &of_old_release, DAY, false),
        (&token, &of_old_release, 8 * DAY, true),
        (&key, &of_cluster("own"), 8 * DAY, false),
        (&key, &of_cluster("earlier"), DAY, true),
    ] {
        let stored = Stored::new().await;
        stored.backup_with(age, &[with_files("h", json!(["/etc"]), &["aescbc:k1"]), files.clone()]);
        let last = stored.backup_with(10, &[json!({"etcd": needed}), of_cluster("own")]);
        let prod = "prod".parse().unwrap();
        stored.repository.note_began_anew(&prod, last, None, before(0)).await.unwrap();
        let expected = Vec::from_iter(is_missing.then_some("encryption_key_missing"));
        assert_eq!(stored.findings(PLAIN).await, expected, "{needed} {files} {age}");
    }
}

#[tokio::test]
async fn changed_files_call_for_a_backup_and_a_new_encryption_key_is_a_problem() {
    let stored = Stored::new().await;
    let host = tempfile::tempdir().unwrap();
    let file = host.path().join("pki/enc.yaml");
    fs::create_dir(file.parent().unwrap()).unwrap();
    fs::write(&file, "none").unwrap();
    let paths = [file.clone()];
    let digest = json!({"include": {"tar": {"bytes": 1, "sha256": FilesState::read(&paths).unwrap().sha256}}});
    let settings = format!("include: [{file:?}], discover-files: true");
    let check = async || {
        let (evidence, status) = stored.on_host(&settings, "").await;
        (evidence.lacks_host_files, names(&status).join(" "))
    };

    stored.backup_with(20, &[with_files("other", json!(paths), &[]), digest.clone()]);
    assert_eq!(check().await, (true, "include_missing".to_owned()));
    stored.backup_with(10, &[with_files(&this_host(), json!(paths), &[]), digest]);
    assert_eq!(check().await, (false, String::new()));
    fs::write(&file, "other").unwrap();
    assert_eq!(check().await, (true, "(include_changed)".to_owned()));
    let config = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:
- resources: [secrets]
  providers: [{aescbc: {keys: [{name: k1, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]";
    fs::write(&file, config).unwrap();
    assert_eq!(check().await, (true, "encryption_key_missing".to_owned()));
}

#[tokio::test]
async fn a_backup_that_retention_keeps_must_not_disappear() {
    let stored = Stored::new().await;
    let gone = BackupId::new(1, before(20));
    stored.backup_with(10, &[json!({"previous": gone})]);
    for (more, expected) in [
        ("retention: {keep-last: 1}", None),
        ("retention: {keep-last: 2}", Some("(backup_vanished)")),
        ("retention: {keep-last: 2}, prune: false", None),
    ] {
        assert_eq!(stored.findings(Some(more)).await, Vec::from_iter(expected), "{more}");
    }
}

#[tokio::test]
async fn backup_that_lifeboat_deleted_has_not_vanished_whatever_the_reason() {
    const KEEP_ALL: Option<&str> = Some("retention: {keep-last: 9}");
    let prod = "prod".parse().unwrap();
    let prune = async |stored: &Stored, keep_last| {
        let (repository, policy) = (&stored.repository, Policy { keep_last, ..Policy::default() });
        let plan = PrunePlan::new(repository, &prod, &policy, before(0), PruneOptions::default());
        plan.await.unwrap().execute(repository).await.unwrap().removed
    };
    let stored = Stored::new().await;
    let unverified = stored.backup_with(50, &[json!({"verification": {"tree": false}})]);
    let second = stored.backup_with(40, &[json!({"previous": unverified})]);
    assert_eq!(prune(&stored, 9).await, [unverified]);
    assert_eq!(stored.findings(KEEP_ALL).await, OK, "the policy keeps only verified backups");

    let third = stored.backup_with(30, &[json!({"previous": second})]);
    assert_eq!(prune(&stored, 1).await, [second]);
    assert_eq!(stored.findings(KEEP_ALL).await, OK, "it was pruned with another policy");

    let fourth = stored.backup_with(20, &[json!({"previous": third})]);
    stored.repository.remove(&prod, fourth, before(0)).await.unwrap();
    let fifth = stored.backup_with(10, &[json!({"previous": fourth})]);
    assert_eq!(stored.findings(KEEP_ALL).await, OK, "it was deleted by name");
    assert_eq!(stored.repository.backups(&prod).await.unwrap().pruned, [second, fourth]);

    stored.backup_with(5, &[json!({"previous": fifth})]);
    fs::remove_dir_all(stored.root.path().join(format!("prod/snapshots/{fifth}"))).unwrap();
    assert_eq!(stored.findings(KEEP_ALL).await, ["(backup_vanished)"]);
}

#[tokio::test]
async fn pruned_base_with_a_later_name_has_not_vanished() {
    // The base took the same second as the backup, so it got the name of the next one.
    let stored = Stored::new().await;
    let base = BackupId::new(
        u64::try_from(100 * DAY - 10).unwrap(),
        before(10) + SignedDuration::from_secs(1),
    );
    stored.backup_with(10, &[json!({"previous": base})]);
    assert_eq!(stored.findings(Some("retention: {keep-last: 1}")).await, OK);
}

#[tokio::test]
async fn server_token_must_be_of_the_backups_time() {
    let stored = Stored::new().await;
    let profile = json!({"leased_keys": 0, "oldest": "", "spread": "", "complete": false});
    let back_up = |age, token: u64, has_token: Option<bool>| {
        let mut fields = vec![json!({"etcd": {"token_revision": token, "profile": profile}})];
        if let Some(has_token) = has_token {
            let files = json!({"include": {"has_token": has_token, "per_host": false}});
            fields.extend([with_files("h", json!([]), &[]), files]);
        }
        stored.backup_with(age, &fields)
    };
    let first = back_up(50, 5, None);
    assert_eq!(stored.findings(None).await, ["(encryption_key_missing)"]);
    assert_eq!(stored.findings(PLAIN).await, ["encryption_key_missing"]);
    assert_eq!(stored.findings(Some("keys-kept-elsewhere: true")).await, OK);
    let holder = back_up(40, 5, Some(true));
    let base = back_up(30, 5, None);
    assert_eq!(stored.findings(PLAIN).await, OK);
    assert_eq!(stored.prunable().await, [first]);

    let rotated = back_up(20, 9, Some(false));
    assert_eq!(stored.findings(PLAIN).await, ["encryption_key_missing"]);
    back_up(10, 9, Some(true));
    assert_eq!(stored.findings(PLAIN).await, OK);
    assert_eq!(stored.prunable().await, [first, holder, base, rotated]);

    let (prod, rebuilt) = ("prod".parse().unwrap(), back_up(5, 9, None));
    assert_eq!(stored.findings(PLAIN).await, OK);
    stored.repository.note_began_anew(&prod, rebuilt, None, before(0)).await.unwrap();
    assert_eq!(stored.findings(PLAIN).await, ["encryption_key_missing"]);
}

#[tokio::test]
async fn a_repository_on_the_disk_of_etcd_is_a_warning() {
    let stored = Stored::new().await;
    stored.backup(10, 1);
    let data_in = |path: &str| format!("history: {{fill-from: {path:?}}}");
    let same = data_in(stored.root.path().to_str().unwrap());
    assert_eq!(stored.host_findings(&same, "").await, ["(repository_on_etcd_disk)"]);
    assert_eq!(stored.host_findings(&data_in("/proc"), "").await, OK);
}

#[tokio::test]
async fn a_backup_under_a_corrupt_alarm_is_a_problem_and_displaces_no_good_one() {
    let stored = Stored::new().await;
    stored.backup(10, 20);
    stored.backup_with(10, &[json!({"etcd": {"doubt": "corrupt"}})]);
    assert_eq!(stored.findings(PLAIN).await, ["backup_unverified"]);
    assert_eq!(stored.prunable().await, []);
}

#[tokio::test]
async fn a_drill_that_finds_no_fitting_encryption_key_in_the_backups_is_a_problem() {
    let stored = Stored::new().await;
    stored.backup(10, 30);
    let mut report =
        DrillReport::new("prod".parse().unwrap(), "latest".into(), "h".into(), before(20));
    let step = json!({"name": "encryption_keys", "passed": false, "seconds": 1, "detail": ""});
    report.steps.push(serde_json::from_value(step).unwrap());
    let cause = DrillCause::MissingEncryptionKey;
    (report.passed, report.failure) =
        (false, Some(DrillFailure { cause, message: "m".into(), help: None }));
    stored.repository.store_drill(&report).await.unwrap();
    assert_eq!(stored.findings(PLAIN).await, ["drill_failed"]);
    assert_eq!(stored.findings(Some("keys-kept-elsewhere: true")).await, ["(drill_failed)"]);
    stored.backup(20, 10);
    assert_eq!(stored.findings(PLAIN).await, ["(drill_failed)"]);
}

#[tokio::test]
async fn the_saved_sheet_must_match_the_config_file() {
    let (stored, etc) = (Stored::new().await, tempfile::tempdir().unwrap());
    let config = etc.path().join("lifeboat/lifeboat.yaml");
    fs::create_dir(config.parent().unwrap()).unwrap();
    let clusters = [cluster("prod", "disk", ""), cluster("another", "disk", "")].join(", ");
    fs::write(
        &config,
        format!("clusters: [{clusters}]\nrepositories: [{{name: disk, url: /srv}}]"),
    )
    .unwrap();
    stored.backup_with(10, &[with_files(&this_host(), json!([config]), &[]), for_key("age1new")]);
    for (cluster, url, key, expected) in [
        ("prod", "/srv", "age1new", None),
        ("prod", "'/srv/?timeout=5'", "age1new", None),
        ("prod", "/srv", "age1old", Some("key_mismatch")),
        ("prod", "/srv2", "age1new", Some("sheet_outdated")),
        ("prod", "'/srv?endpoint=http%3A%2F%2Fold'", "age1new", Some("sheet_outdated")),
        ("renamed", "/srv", "age1new", Some("sheet_outdated")),
        ("another", "/srv2", "age1old", None),
    ] {
        let sheet = format!(
            "# Recovery sheet for the etcd cluster {cluster}. Keep it.\n# {key}\n\
             # lifeboat init --yes --repo {url} --cluster {cluster}\n"
        );
        fs::write(config.with_file_name("recovery-sheet.txt"), sheet).unwrap();
        let include = format!("include: [{config:?}]");
        let findings = stored.host_findings(&include, "recipients: [age1new]").await;
        assert_eq!(findings, Vec::from_iter(expected), "{cluster} {url} {key}");
    }

    let (one, two) = ("# Member:   a\n", "# Member:   a\n# Member:   b\n");
    let old = "# lifeboat init --yes --repo /srv --cluster prod";
    let new = |url| format!("lifeboat recover run --sheet --backup {url} --cluster prod \"$@\"");
    let rows = [
        (1, one, old.to_owned(), false),
        (1, "# Restore procedure for k3s\n", old.to_owned(), true),
        (3, one, old.to_owned(), true),
        (3, two, old.to_owned(), false),
        (3, one, new("/srv"), false),
        (3, "", new("/srv2"), true),
        (3, "", new("'/srv?endpoint=e'"), true),
        (3, "# Configured as: /srv\n", new("'/srv?endpoint=e'"), false),
        (3, "# Configured as: '/srv?endpoint=e'\n", new("/srv"), true),
    ];
    for (size, comments, command, is_outdated) in rows {
        let stored = Stored::new().await;
        let members = vec![json!({"id": "1", "name": "a", "peer_urls": []}); size];
        let files = with_files(&this_host(), json!([config]), &[]);
        stored.backup_with(10, &[files, for_key("age1new"), json!({"etcd": {"members": members}})]);
        let sheet = format!(
            "# Recovery sheet for the etcd cluster prod. Keep it.\n# age1new\n{comments}{command}\n"
        );
        fs::write(config.with_file_name("recovery-sheet.txt"), &sheet).unwrap();
        let include = format!("include: [{config:?}]");
        let findings = stored.host_findings(&include, "recipients: [age1new]").await;
        assert_eq!(findings, Vec::from_iter(is_outdated.then_some("sheet_outdated")), "{sheet}");
    }
}

#[tokio::test]
async fn backups_from_before_a_clock_was_set_back_are_not_a_fallen_revision() {
    let stored = Stored::new().await;
    let at = |revision: u64| json!({"etcd": {"revision": revision}});
    let first = stored.backup_with(20, &[at(15)]);
    let second = stored.backup_with(10, &[at(16), json!({"previous": first})]);
    let third = stored.backup_with(600, &[at(17), json!({"previous": second})]);
    assert_eq!(stored.findings(PLAIN).await, OK);
    stored.backup_with(500, &[at(3), json!({"previous": third})]);
    assert_eq!(stored.findings(PLAIN).await, ["revision_fell"]);
}
