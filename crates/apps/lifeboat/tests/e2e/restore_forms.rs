//! A restore in each form of the command: which members it makes, of which files, and for whom.

use testbed::{Cluster, Etcd, Security};

use crate::e2e::{Workdir, listing, save, text};

/// The names of the members that a restore makes.
#[track_caller]
fn restore_members(dir: &Workdir, line: &str) -> Vec<String> {
    let report = dir.lifeboat(&format!("{line} -w json")).ok().json();
    let members = report["members"].as_array().unwrap().iter();
    let mut names: Vec<_> =
        members.map(|member| member["name"].as_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

#[test]
fn names_urls_and_learners_come_from_the_backup_in_every_form() {
    let mut cluster = Cluster::builder(Etcd::V3_7).members(1).security(Security::Plain).start();
    let dir = Workdir::new();
    save(&cluster, &dir.path("one.db"));
    dir.lifeboat("backup --repo one --cluster c --from-file one.db").ok();
    assert_eq!(restore_members(&dir, "restore --repo one --data-dir a"), ["m1"]);
    assert_eq!(restore_members(&dir, "restore one.db --data-dir b"), ["m1"]);
    let as_etcdutl = dir.lifeboat("snapshot restore one.db").ok();
    as_etcdutl.stderr_has(&["default=http://localhost:2380", &cluster.peer_url(0)]);

    cluster.add_learner();
    // The learner's name is in the database once a later write is.
    cluster.put("a", "1");
    save(&cluster, &dir.path("two.db"));
    dir.lifeboat("backup --repo two --cluster c --from-file two.db").ok();
    for (n, form) in
        ["restore --repo two", "restore two.db", "snapshot restore two.db"].iter().enumerate()
    {
        assert_eq!(restore_members(&dir, &format!("{form} --all-members all{n}")), ["m1", "m2"]);
        assert_eq!(restore_members(&dir, &format!("{form} --data-dir alone{n}")), ["default"]);
        let flags = format!("--name m1 --data-dir named{n} --bump-revision 0");
        let named = dir.lifeboat(&format!("{form} {flags}")).ok();
        named.stderr_has(&[
            &cluster.initial_cluster(),
            "m2 was a learner, and is restored as a learner",
        ]);
        dir.lifeboat(&format!("{form} --name m3")).code_is(2).stderr_has(&["m1", "m2"]);
    }
    cluster.kill_all();
    let data = cluster.set_data_aside().join("m1");
    let flags = format!("--name m1 --data-dir {} --bump-revision 0", text(&data));
    dir.lifeboat(&format!("restore two.db {flags}")).ok();
    cluster.start(0);
    cluster.put("the one voter", "serves alone");
}

#[test]
fn files_belong_to_the_owner_of_the_directory_or_chown_is_named() {
    let dir = Workdir::new();
    dir.lifeboat("backup --repo repo --cluster c --from-file s.db").ok();
    dir.shell("install -d -o 12345 -g 54321 a b c wal denied").ok();
    for line in [
        "snapshot restore s.db --data-dir a --wal-dir wal",
        "restore --repo repo --data-dir b --wal-dir new-wal",
        "restore --repo repo --all-members c",
    ] {
        let run = dir.lifeboat(line).ok();
        assert!(!run.stderr.contains("chown"), "{run}");
    }
    let owners = dir.shell("find a b c wal new-wal -printf '%U:%G\\n' | sort -u").ok();
    assert_eq!(owners.stdout, "12345:54321\n");
    dir.lifeboat("restore s.db --data-dir new").ok().stderr_has(&["chown -R USER: new"]);
    dir.lifeboat("restore s.db --data-dir $(id)").ok().stderr_has(&["chown -R USER: '$(id)'"]);
    let denied = dir.shell(
        "setpriv --bounding-set -chown --inh-caps -chown \"$0\" restore s.db --data-dir denied",
    );
    denied.code_is(6).stderr_has(&["chown -R 12345:54321 denied"]);
}

#[test]
fn etcd_starts_on_a_wal_directory_that_was_there_and_empty() {
    let dir = Workdir::new();
    dir.shell("mkdir -p wal/lost+found").ok();
    let wal = format!("--wal-dir={}", text(&dir.path("wal")));
    let mut cluster =
        Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).flag(&wal).lay_out();
    let (data, members) = (text(cluster.members()[0].data_dir()), cluster.initial_cluster());
    dir.lifeboat(&format!(
        "restore s.db --name m1 --initial-cluster {members} --data-dir {data} {wal}"
    ))
    .ok();
    assert_eq!(listing(&dir.path("wal")), ["0000000000000000-0000000000000000.wal", "lost+found"]);
    cluster.start_all();
    assert!(cluster.members()[0].log().contains("restarting local member"));
}

#[test]
fn every_command_for_files_reads_compressed_ones_and_archives() {
    let dir = Workdir::new();
    dir.shell("gzip -k s.db; tar cf s.tar s.db; zstd -q s.tar; xz -0k s.db").ok();
    for command in ["status", "verify", "hashkv", "restore --dry-run"] {
        let run = |file: &str| dir.lifeboat(&format!("snapshot {command} {file}"));
        let plain = run("s.db").ok().stdout;
        for file in ["s.db.gz", "s.tar", "s.tar.zst"] {
            assert_eq!(run(file).ok().stdout, plain, "{command} {file}");
        }
        run("s.db.xz").code_is(1).stderr_has(&["compression format: xz"]);
    }
    dir.lifeboat("snapshot restore s.tar.zst --data-dir data").ok();
    testbed::bolt_check(&dir.path("data/member/snap/db"));
}

#[test]
fn a_dry_run_of_a_file_makes_nothing_and_ends_as_the_restore_would() {
    let dir = Workdir::new();
    for line in ["restore s.db --dry-run", "snapshot restore -n s.db"] {
        assert!(dir.lifeboat(line).ok().stdout.starts_with("would restore"));
    }
    dir.lifeboat("restore s.db --dry-run --data-dir .").code_is(5);
    dir.shell("truncate -s -32 s.db; truncate -s +32 s.db").ok();
    dir.lifeboat("restore s.db --dry-run").code_is(3);
    assert_eq!(listing(&dir.path("")), ["s.db"]);
}

#[test]
fn a_dry_run_tells_of_a_release_that_is_newer_than_all_known() {
    let dir = Workdir::new();
    dir.shell(
        "LC_ALL=C sed -i s/clusterVersion3.5.0/clusterVersion3.9.0/g s.db; truncate -s -32 s.db",
    )
    .ok();
    dir.lifeboat("backup --repo repo --cluster c --from-file s.db --skip-hash-check").ok();
    let plan = dir.lifeboat("restore --repo repo --dry-run").ok();
    assert!(plan.stdout.contains("etcd 3.9"), "{plan}");
    let restored = dir.lifeboat("restore --repo repo").code_is(6);
    assert_eq!(restored.stderr.matches("Lifeboat knows").count(), 1, "{restored}");
}

#[test]
fn a_member_that_never_started_is_omitted_with_a_note() {
    let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
    cluster.etcdctl(["member", "add", "m2", "--learner", "--peer-urls=http://127.0.0.1:1"]);
    let dir = Workdir::new();
    save(&cluster, &dir.path("saved.db"));
    let restored = dir.lifeboat("restore saved.db --all-members out -w json").ok();
    assert_eq!(restored.json()["members"].as_array().unwrap().len(), 1);
    restored.stderr_has(&["note: the member at http://127.0.0.1:1 is omitted"]);
}
