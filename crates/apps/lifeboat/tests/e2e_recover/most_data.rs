//! A recovery that names no source, while a member has other data than the repository.

use crate::e2e_recover::{BACKED_UP, Gate, Scene, lifeboat};
use std::process::Command;
use testbed::{DiskImage, Etcd, EtcdOnHosts, Run, until};

const LATER: &str = "only m2 has it";

impl Scene {
    fn repository(&self) -> String {
        self.hosts.folder().join("repo").display().to_string()
    }

    fn back_up_to_repository(&self) {
        let mut backup =
            lifeboat().command(["backup", "--cluster", "prod", "--repo", &self.repository()]);
        Run::of(backup.args(self.cluster.connection_flags())).ok();
    }

    fn run_from_repository(&self, flags: &[&str]) -> Command {
        let mut run = self.recover("run", ["--backup", &self.repository()]);
        run.args(flags);
        run
    }

    /// Stops all members once m2 has every write, and deletes the data of the others.
    fn leave_only_m2(&self) {
        self.cluster.client().try_etcdctl_at(1, ["get", "x"]).ok();
        self.lose_all_members();
        for index in [0, 2] {
            self.hosts[index].ssh(&format!("rm -r {}", self.cluster.data_dir(index)));
        }
    }
}

/// The word after `--at` in the text.
#[track_caller]
fn find_point(text: &str) -> &str {
    let (_, rest) = text.split_once("--at ").expect(text);
    rest.split(['`', '\n', ' ']).next().unwrap()
}

#[test]
fn later_member_is_restored_unless_the_user_goes_back() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    scene.write_generation(BACKED_UP);
    scene.back_up_to_repository();
    scene.write_generation(LATER);
    scene.leave_only_m2();

    let plan = Run::of(&mut scene.run_from_repository(&["--dry-run"])).ok();
    assert!(plan.stdout.contains("From      m2's data"), "{plan}");
    let asked = Run::of(&mut scene.run_from_repository(&["--allow-healthy"])).code_is(5);
    let asked = asked.stderr_has(&["a member still has them", "--from-member m2`"]);
    let point = find_point(&plan.stdout);
    assert_eq!(find_point(&asked.stderr), point);

    let stop = Gate::before(&scene.hosts[0], "systemctl", "'stop etcd'*");
    stop.kill_there(&mut scene.run_from_repository(&[]));
    Run::of(&mut scene.run_from_repository(&[])).ok().stderr_has(&["resuming run"]);
    scene.assert_serves_old_data(LATER);

    Run::of(&mut scene.recover("rollback", [""; 0])).ok();
    let back = Run::of(&mut scene.run_from_repository(&["--at", point])).done();
    back.stderr_has(&["1 revision, up to revision"]);
    scene.assert_serves_old_data(BACKED_UP);
}

#[test]
fn mass_deletion_on_the_later_member_is_a_known_loss() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let client = scene.cluster.client();
    (0..20).for_each(|number| client.put(&format!("many/{number}"), "value"));
    scene.back_up_to_repository();
    client.etcdctl(["del", "", "--prefix"]);
    scene.leave_only_m2();

    let refused = Run::of(&mut scene.run_from_repository(&[])).code_is(3);
    refused.stderr_has(&["most keys were deleted or lost: m2 has 0", "select the point"]);
    assert!(scene.beside().is_empty());
}

#[test]
fn members_that_started_empty_and_passed_the_backup_are_not_chosen() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    scene.back_up_to_repository();
    let stored = scene.client().revision();
    scene.lose_all_members();
    for (index, host) in scene.hosts.iter().enumerate() {
        let data = scene.cluster.data_dir(index);
        host.ssh(&format!("rm -r {data}/member && systemctl start --no-block etcd"));
    }
    scene.cluster.wait_until_healthy();
    (0..stored).for_each(|number| scene.client().put(&format!("new/{number}"), "value"));
    scene.hosts.iter().for_each(|host| drop(host.ssh("systemctl stop etcd")));

    let asked = Run::of(&mut scene.run_from_repository(&[])).code_is(5);
    asked.stderr_has(&["no source is known to have all writes", "--from-member m", "--at "]);
}

#[test]
fn reverted_disks_that_passed_the_backup_and_compacted_are_not_chosen() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let restart_after = |command: &str| {
        scene.hosts.iter().for_each(|host| drop(host.ssh("systemctl stop etcd")));
        for (index, host) in scene.hosts.iter().enumerate() {
            let data = scene.cluster.data_dir(index);
            host.ssh(&format!("cd {data} && {command} && systemctl start --no-block etcd"));
        }
        scene.cluster.wait_until_healthy();
    };
    let overwrite_and_compact = |count| {
        (0..count).for_each(|number| scene.write_generation(&format!("{number} of {count}")));
        let revision = scene.client().revision().to_string();
        scene.client().etcdctl(["compaction", "--physical", &revision]);
    };
    overwrite_and_compact(1);
    restart_after("cp -a member /srv/image");
    scene.client().put("only in the backup", "value");
    scene.back_up_to_repository();

    overwrite_and_compact(2);
    scene.lose_all_members();
    let plan = Run::of(&mut scene.run_from_repository(&["--dry-run"])).ok();
    assert!(plan.stdout.contains("'s data is later than the backups"), "{plan}");

    restart_after("rm -r member && mv /srv/image member");
    overwrite_and_compact(3);
    scene.lose_all_members();
    let asked = Run::of(&mut scene.run_from_repository(&[])).code_is(5);
    asked.stderr_has(&["no source is known to have all writes", "--from-member m", "--at "]);
}

#[test]
fn member_that_was_forced_does_not_replace_the_majority_unasked() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    scene.back_up_to_repository();
    let (client, forced) = (scene.cluster.client(), &scene.hosts[2]);
    forced.ssh("systemctl stop etcd");
    let put = |index, key: &str| {
        let put = || client.try_etcdctl_at(index, ["put", key, "value"]);
        until("a write", || (put().code == Some(0)).then_some(()), || put().to_string());
    };
    put(0, "of the majority");
    scene.hosts[..2].iter().for_each(|host| drop(host.ssh("systemctl stop etcd")));
    forced.ssh("echo ETCD_FORCE_NEW_CLUSTER=true >>/etc/default/etcd && systemctl start etcd");
    forced.ssh("sed -i /FORCE_NEW_CLUSTER/d /etc/default/etcd");
    (0..5).for_each(|number| put(2, &format!("forced/{number}")));

    let mut replace = lifeboat().command(["recover", "replace"]);
    replace.arg(scene.spec()).args(["m1", "--dry-run", "--agent"]).arg(&scene.agent);
    Run::of(&mut replace)
        .code_is(5)
        .stderr_has(&["m1's data may have writes that the cluster lacks"]);

    forced.ssh("systemctl stop etcd");
    let asked = Run::of(&mut scene.run_from_repository(&[])).code_is(5);
    asked.stderr_has(&["no source is known to have all writes", "--from-member m3`"]);
}

#[test]
fn user_that_was_added_after_the_backup_is_kept() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    scene.back_up_to_repository();
    scene.client().etcdctl(["user", "add", "app:sesame"]);
    scene.leave_only_m2();
    Run::of(&mut scene.run_from_repository(&[])).ok();
    assert_eq!(scene.client().etcdctl(["user", "list"]).stdout, "app\n");
}

#[test]
fn later_wal_is_restored_if_it_is_intact_and_offered_if_not() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    scene.back_up_to_repository();
    scene.write_generation("the first later write");
    scene.write_generation(LATER);
    scene.leave_only_m2();
    let data_dir = scene.cluster.data_dir(1);
    let path = scene.hosts[1].path(&data_dir);

    DiskImage::read(&path).wipe_database().write(&path);
    let plan = Run::of(&mut scene.run_from_repository(&["--dry-run"])).ok();
    assert!(plan.stdout.contains("From      m2's data"), "{plan}");

    DiskImage::read(&path).damage_log_at("the first later write").write(&path);
    let asked = Run::of(&mut scene.run_from_repository(&[])).code_is(5);
    asked.stderr_has(&["the latest data is damaged", "WAL entries are missing"]);
}

#[test]
fn later_data_that_was_moved_aside_is_a_known_loss() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    scene.back_up_to_repository();
    scene.write_generation(LATER);
    // A snapshot commits the write to m2's database.
    let committed = scene.hosts.folder().join("committed.db").display().to_string();
    scene.cluster.client().try_etcdctl_at(1, ["get", "x"]).ok();
    scene.cluster.client().try_etcdctl_at(1, ["snapshot", "save", &committed]).ok();
    scene.leave_only_m2();
    scene.hosts[1].ssh(&format!("cd {} && mv member member.bak", scene.cluster.data_dir(1)));

    let refused = Run::of(&mut scene.run_from_repository(&[])).code_is(3);
    refused.stderr_has(&["member.bak/snap/db, which etcd does not use", "move that data back"]);
}

#[test]
fn later_wal_that_continues_no_base_is_offered() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    scene.back_up_to_repository();
    (0..20).for_each(|number| scene.write_generation(&format!("later {number}")));
    let status = scene.client().try_etcdctl_at(1, ["endpoint", "status", "-w", "json"]).ok().json();
    let last = status[0]["Status"]["raftIndex"].as_u64().unwrap();
    scene.leave_only_m2();
    let path = scene.hosts[1].path(scene.cluster.data_dir(1));
    DiskImage::read(&path).purge_log(last - 5).wipe_database().write(&path);

    let asked = Run::of(&mut scene.run_from_repository(&[])).code_is(5);
    asked.stderr_has(&["--from-member m2 --salvage"]);
}
