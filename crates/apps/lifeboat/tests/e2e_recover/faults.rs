//! Networks and disks that fail while data are on their way: before anything was stopped, so nothing is lost.

use std::process::Command;

use testbed::{Etcd, EtcdOnHosts, Host, Run};

use crate::e2e_recover::{Gate, Scene, WatchedRun, is_step};

/// Stands before the `rm` that makes way for what arrives on a host: once, when the `db` comes, it does something more. The stream
/// is its standard input too.
#[track_caller]
fn once_while_the_db_arrives(scene: &Scene, index: usize, fault: &str) {
    scene.hosts[index].write_script(
        "/usr/local/bin/rm",
        &format!(
            "#!/bin/sh\ncase \"$2\" in */snap/db.part*) if mkdir /run/fault 2>/dev/null; then\n\
             {fault}\nfi ;; esac\nexec /usr/bin/rm \"$@\"\n"
        ),
    );
}

/// Starts a run, and kills it when the first host is about to run this command.
#[track_caller]
fn kill_run_before(scene: &Scene, program: &str, arguments: &str) -> Run {
    Gate::before(&scene.hosts[0], program, arguments).kill_there(&mut scene.run_though_healthy())
}

/// Makes runs fail with their data in place, until `/usr/local/bin/touch` is removed.
pub(super) fn fail_the_start(host: &Host) {
    let script = "#!/bin/sh\ncase $1 in */started) exit 1 ;; esac\nexec /usr/bin/touch \"$@\"\n";
    host.write_script("/usr/local/bin/touch", script);
}

#[track_caller]
fn etcd_still_runs(scene: &Scene) {
    assert!(scene.hosts.iter().all(|host| host.is_active("etcd")));
    scene.assert_serves_old_data("after the backup");
}

/// Overwrites what was built, as a power cut does with what was not yet on the disk.
#[track_caller]
fn damage_what_was_built(scene: &Scene, file: &str) {
    let runs = scene.state_dir.join("recover");
    let built = runs.read_dir().unwrap().map(|run| run.unwrap().path().join("build").join(file));
    let built = built.into_iter().find(|file| file.exists()).unwrap();
    let len = std::fs::metadata(&built).unwrap().len();
    std::fs::write(&built, vec![0; usize::try_from(len).unwrap()]).unwrap();
}

/// Goal: whatever damages the data before they are on the hosts, the run comes to its end by itself. Method: one host gets a part,
/// one loses its connection, and what was built is damaged between two parts of the run.
#[test]
fn what_is_damaged_or_cut_off_on_its_way_is_sent_again() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    kill_run_before(&scene, "mv", "*/plan.yaml.part*");
    damage_what_was_built(&scene, "db.zst");
    once_while_the_db_arrives(&scene, 0, "head -c 1000 >/dev/null");
    once_while_the_db_arrives(
        &scene,
        1,
        "head -c 1000 >/dev/null; pkill -KILL -f 'sshd: root@notty'; exit 1",
    );
    let run = Run::of(&mut scene.run_though_healthy()).ok();
    let run = run.stderr_has(&["db.zst has changed since it was built: rebuilding the data"]);
    for again in ["m1: checksum mismatch after transferring", "m2: "] {
        let told = run.stderr.lines().any(|line| line.contains(again) && line.contains("retrying"));
        assert!(told, "{again}\n{run}");
    }
    scene.assert_serves_backup();
}

#[test]
fn a_database_that_keeps_arriving_damaged_ends_the_run_before_etcd_is_stopped() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    once_while_the_db_arrives(&scene, 1, "head -c 1000 >/dev/null; rmdir /run/fault");
    let run = Run::of(&mut scene.run_though_healthy()).code_is(1);
    let run = run.stderr_has(&["m2: checksum mismatch after transferring", "expected xxh128:"]);
    assert!(!run.stderr.contains("Stop etcd"), "{run}");
    etcd_still_runs(&scene);

    // The uncompressed database may be gone, but the rest is enough to resume.
    scene.hosts[1].ssh("/usr/bin/rm /usr/local/bin/rm");
    let run = Run::of(&mut scene.run_though_healthy()).ok().stderr_has(&["resuming run"]);
    assert!(!run.stderr.contains("built for etcd"), "{run}");
    scene.assert_serves_backup();
}

#[test]
fn resumed_run_of_an_earlier_release_checks_its_database_with_sha256() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    kill_run_before(&scene, "mv", "*/plan.yaml.part*").stderr_has(&["built for etcd"]);
    let as_released = r#"cd recover/*/build/.. &&
        sum=$(sha256sum <build/tree/member/snap/db | cut -c1-64) &&
        sed -i -E "s/xxh128:[0-9a-f]+/$sum/" built.yaml"#;
    Run::of(Command::new("sh").args(["-c", as_released]).current_dir(&scene.state_dir)).ok();

    once_while_the_db_arrives(&scene, 0, "head -c 1000 >/dev/null");
    let run = Run::of(&mut scene.run_though_healthy()).ok();
    let run = run.stderr_has(&["resuming run", "m1: checksum mismatch after transferring"]);
    assert!(!run.stderr.contains("xxh128") && !run.stderr.contains("built for etcd"), "{run}");
    scene.assert_serves_backup();
}

#[test]
fn staged_data_that_has_changed_is_sent_again_when_the_run_resumes() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    kill_run_before(&scene, "systemctl", "stop*");
    scene.hosts[1].ssh("truncate -s 4096 $(find /var/lib -path '*.new/*' -name db)");
    scene.hosts[2].ssh("rm $(find /var/lib -path '*.new/*' -name '*.wal')");

    Run::of(&mut scene.run_though_healthy()).ok().stderr_has(&["resuming run"]);
    scene.assert_serves_backup();
}

#[test]
fn a_database_that_has_changed_in_place_ends_the_resumed_run_before_etcd_starts() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let host = &scene.hosts[0];
    fail_the_start(host);
    Run::of(&mut scene.run_though_healthy()).code_is(1).stderr_has(&["Start all members"]);
    host.ssh("rm /usr/local/bin/touch");
    host.ssh("echo damage >>$(find /var/lib -path '*/member/snap/db')");

    let run = Run::of(&mut scene.run_though_healthy()).code_is(1);
    run.stderr_has(&["m1", "the new database has changed since it was sent"]);
    assert!(!host.is_active("etcd"));
    Run::of(&mut scene.recover("rollback", [""; 0])).ok();
    etcd_still_runs(&scene);
}

#[test]
fn a_stopped_service_that_mounts_the_disk_is_refused_until_it_has_run() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6).data_dir("/var/lib/etcd"));
    scene.lose_all_members();
    let host = &scene.hosts[0];
    host.ssh(
        "mv /var/lib/etcd /srv/disk && mkdir /var/lib/etcd && cd /etc/systemd/system && \
         mkdir -p etcd.service.d && \
         printf '[Unit]\\nWants=disk.service\\nAfter=disk.service\\n' >etcd.service.d/disk.conf && \
         printf '[Service]\\nType=oneshot\\nRemainAfterExit=yes\\n%s\\n' \
           'ExecStart=/bin/mount --bind /srv/disk /var/lib/etcd' >disk.service && \
         systemctl daemon-reload",
    );
    scene.run().code_is(5).stderr_has(&["m1: ", "first: systemctl start disk.service"]);
    assert_eq!(host.ssh("ls -A /var/lib/etcd").stdout, "");

    host.ssh("systemctl start disk.service");
    scene.run().ok();
    scene.assert_serves_backup();
}

#[test]
fn a_host_that_cannot_run_the_program_keeps_no_copy_of_it() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let host = &scene.hosts[0];
    host.ssh("mkdir -p /var/lib/lifeboat && mount -t tmpfs -o noexec tmpfs /var/lib/lifeboat");
    let run = Run::of(&mut scene.run_though_healthy()).code_is(1);
    run.stderr_has(&["cannot run the copied lifeboat", "noexec", "ssh.state-dir"]);
    assert_eq!(host.ssh("find /var/lib/lifeboat -type f").stdout, "");
    etcd_still_runs(&scene);
}

#[test]
fn an_installed_program_that_other_users_can_write_is_not_run() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let query = || Run::of(&mut scene.recover("plan", ["--query-etcd"])).ok();
    query();
    for (host, loosen) in scene.hosts.iter().zip(["chown nobody", "chmod g+w", "chmod o+w"]) {
        host.write_script("/usr/local/bin/lifeboat", "#!/bin/sh\ntouch /var/tmp/ran\nexit\n");
        host.ssh(&format!(
            "cd /var/lib/lifeboat/bin && truncate -r lifeboat-* /usr/local/bin/lifeboat && \
             {loosen} /usr/local/bin/lifeboat && rm lifeboat-*"
        ));
    }
    query();
    for host in scene.hosts.iter() {
        assert!(!host.path("/var/tmp/ran").exists());
        host.ssh("/var/lib/lifeboat/bin/lifeboat-* --version | grep lifeboat");
    }
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn a_disk_that_is_full_before_or_while_data_arrive_stops_the_run_and_not_etcd() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_7));
    Run::of(&mut scene.recover("plan", ["--query-etcd"])).ok();
    // etcd itself needs a little.
    scene.hosts[2].fill_disk(4 << 20);
    let refused = Run::of(&mut scene.run_though_healthy()).code_is(5);
    refused.stderr_has(&["m3", "bytes are free", "nothing was stopped"]);
    etcd_still_runs(&scene);
    scene.hosts[2].empty_disk();

    once_while_the_db_arrives(
        &scene,
        1,
        "fallocate -l $(($(df --output=avail --block-size=1 / | tail -n 1) - 65536)) /var/filler",
    );
    let mut run = WatchedRun::start(&mut scene.run_though_healthy());
    assert!(run.wait_for(|line| is_step(line) && line.contains("Stage the new data")).is_some());
    let full = run.end().code_is(1).stderr_has(&["m2", "No space left on device"]);
    assert!(!full.stderr.contains("Stop etcd"), "{full}");
    scene.hosts[1].empty_disk();
    etcd_still_runs(&scene);

    // The same command resumes from there. A file that travels inside a script is verified too.
    damage_what_was_built(&scene, "m2.wal");
    let rebuilt = "m2.wal has changed since it was built";
    Run::of(&mut scene.run_though_healthy()).ok().stderr_has(&["resuming run", rebuilt]);
    scene.assert_serves_backup();
}
