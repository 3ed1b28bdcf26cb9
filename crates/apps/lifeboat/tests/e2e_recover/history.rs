//! A point of history, restored while history goes on.

use testbed::{Cluster, Etcd, EtcdOnHosts, Fault, FaultProxy, Hosts, Identity, Run, S3, until};

use crate::e2e_recover::{Gate, Scene, WatchedRun, init::install, lifeboat};

/// Goal: a continued run and hosts that pull restore the planned revision, and raise it alike. Method: the run is killed
/// and its build is lost; then the mark is moved, and more history is recorded.
#[test]
fn a_continued_run_and_hosts_that_pull_restore_the_planned_point() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let s3 = S3::start();
    let proxy = FaultProxy::at(scene.hosts.gateway(), s3.endpoint(), |_| Fault::Pass);
    let repo = s3.url_through(&proxy.url(), "etcd");
    let history = |words: &[&str]| {
        let mut command = lifeboat().command(["history"]);
        command.args(words).args(["--cluster", "prod", "--repo", &repo]);
        command.envs(s3.env(Identity::Admin)).env("LIFEBOAT_SPOOL_DIR", scene.hosts.folder());
        command
    };
    let recover_at = |verb: &str, at: &str, more: &str| {
        let mut command = scene.recover(verb, ["--pull", "--backup", &repo, "--at", at, more]);
        command.envs(s3.env(Identity::Admin));
        command
    };
    let recover = |verb: &str, more: &str| recover_at(verb, "mark:good", more);
    let write_and_mark = |generation: &str, mark: &str| {
        scene.write_generation(generation);
        Run::of(&mut history(&["mark", mark])).ok();
        scene.client().revision()
    };
    let mut capture = WatchedRun::start(
        history(&["capture", "--segment-age", "1s"]).args(scene.cluster.connection_flags()),
    );
    capture.wait_for(|line| line.contains("created base backup")).unwrap();
    let (good, recorded) = (write_and_mark("wanted", "good"), write_and_mark("wrong", "bad"));

    let bump = crate::bump::ClockBump::now();
    let script = Run::of(&mut recover("plan", "--as-shell")).ok();
    let (_, raised) = script.stdout.split_once(&format!("{good}, bumped by ")).unwrap();
    bump.assert_printed(raised, " to ");
    let undone = format!("according to the history, up to revision {recorded} at ");
    assert!(script.stdout.contains(&undone), "{script}");
    let drill =
        format!("none yet; to test a restore: lifeboat drill --repo '{repo}' --cluster prod");
    assert!(script.stdout.contains(&drill), "{script}");
    let export = script.stdout.lines().find(|line| line.contains("lifeboat export"));
    assert!(export.is_some_and(|line| line.ends_with(&format!("@{good}"))), "{script}");

    assert!(export.is_some_and(|line| line.contains(&format!("--repo '{repo}' "))), "{script}");

    let claim = Gate::before(&scene.hosts[0], "mv", "*/plan.yaml.part*");
    let mut run = WatchedRun::start(&mut recover("run", "--allow-healthy"));
    claim.wait();
    run.kill();
    let keys = script.stdout.lines().find_map(|line| line.split_once("  keys  ")).unwrap().1;
    run.end().stderr_has(&[&format!("keys: {}\n", keys.trim())]);
    claim.open();
    let runs = scene.state_dir.join("recover").read_dir().unwrap();
    let build = runs.map(|run| run.unwrap().path().join("build")).find(|it| it.exists());
    std::fs::remove_dir_all(build.unwrap()).unwrap();
    let holds =
        proxy.seen().into_iter().filter(|(request, _)| request.is("PUT", "/marks/restore-"));
    assert!(holds.count() >= 2, "the point is held by the plan, and not only by the fetch");
    Run::of(&mut history(&["mark", "good", "--remove"])).ok();
    let plan_latest = || Run::of(&mut recover_at("run", "latest", "--dry-run"));
    plan_latest()
        .code_is(5)
        .stderr_has(&["--at mark:good, not latest", "lifeboat recover rollback"]);
    write_and_mark("later", "good");
    capture.kill();
    plan_latest().ok().stderr_has(&["is outdated: the cluster has accepted writes"]);

    for (at, more, flag) in [
        ("mark:bad", "--allow-healthy", "--at mark:good, not mark:bad"),
        ("mark:good", "--backup-cluster=other", "--backup-cluster prod, not other"),
        ("mark:good", "--bump-revision=0", "--bump-revision 1000000000, not 0"),
    ] {
        let refused = Run::of(&mut recover_at("run", at, more)).code_is(5);
        refused.stderr_has(&[flag, "lifeboat recover rollback"]);
    }
    Run::of(&mut recover("run", "--allow-healthy")).ok().stderr_has(&["resuming run"]);
    scene.assert_serves_old_data("wanted");
    assert!(scene.client().revision() >= recorded + 1_000_000_000);

    let mut drill = lifeboat().command(["drill", "--repo", &repo, "--etcd"]);
    Run::of(drill.arg(Etcd::V3_6.server()).envs(s3.env(Identity::Admin))).ok();
    let script = Run::of(&mut recover("plan", "--as-shell")).ok();
    assert!(script.stdout.contains(" ago, recovery time "), "{script}");
}

#[test]
fn data_that_was_rolled_back_is_neither_protection_nor_the_latest_point() {
    let scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_6));
    let folder = tempfile::tempdir().unwrap();
    let repo = folder.path().to_str().unwrap();
    let command = |verb: &str| lifeboat().command([verb, "--cluster", "prod", "--repo", repo]);
    let back_up = || Run::of(command("backup").args(scene.cluster.connection_flags())).ok();
    let recover = || Run::of(&mut scene.recover("run", ["--allow-healthy", "--backup", repo]));
    back_up();
    // The run restores a file, so only the cluster file names the repository.
    let mut from_file = scene.recover("run", ["--allow-healthy", "--backup"]);
    let spec = scene.spec();
    let file = format!("file: {}", scene.snapshot().display());
    let text = std::fs::read_to_string(&spec).unwrap();
    std::fs::write(&spec, text.replace(&file, &format!("repo: {repo}"))).unwrap();
    Run::of(from_file.arg(scene.snapshot())).ok();
    scene.write_generation("rolled back");
    back_up();
    Run::of(&mut scene.recover("rollback", [""; 0])).ok().stderr_has(&["take a backup"]);

    let status = Run::of(&mut command("status")).code_is(1);
    assert!(status.stdout.contains("backup_stale"), "{status}");
    recover().code_is(5).stderr_has(&["two open timelines", "preceded a restore"]);
    // The latest backup has the data that was rolled back.
    Run::of(command("keep").args(["latest", "--as", "good"])).code_is(5);
    let second = tempfile::tempdir().unwrap();
    let copied = Run::of(command("copy").args(["latest", "--to"]).arg(second.path())).done();
    assert_eq!(copied.stdout.matches("copied ").count(), 2, "{copied}");

    scene.write_generation("current");
    back_up();
    Run::of(&mut command("status")).ok();
    recover().ok();
    scene.assert_serves_old_data("current");
    let log = Run::of(command("log").arg("--json")).ok();
    let records = log.stdout.lines().rev().map(|line| serde_json::from_str(line).unwrap());
    let describe = |record: serde_json::Value| {
        ["operation", "result"].map(|field| record[field].as_str().unwrap()).join(": ")
    };
    let expected =
        ["recover run: succeeded", "recover rollback: succeeded", "recover run: succeeded"];
    assert_eq!(Vec::from_iter(records.map(describe)), expected, "{log}");
}

#[test]
fn capture_uploads_the_last_writes_as_soon_as_etcd_fails() {
    let mut cluster = Cluster::builder(Etcd::V3_5).members(1).start();
    let folder = tempfile::tempdir().unwrap();
    let spool = tempfile::tempdir().unwrap();
    let command = |words: &[&str]| {
        let mut command = lifeboat().command(words);
        command.args(["--cluster", "prod", "--repo"]).arg(folder.path());
        command.env("LIFEBOAT_SPOOL_DIR", spool.path());
        command
    };
    let mut capture = WatchedRun::start(
        command(&["history", "capture", "--segment-age", "5m"]).args(cluster.connection_flags()),
    );
    capture.wait_for(|line| line.contains("created base backup")).unwrap();
    cluster.put("last-write", "1");
    let is_journalled = || {
        let mut find = std::process::Command::new("find");
        find.arg(spool.path()).args(["-name", "*.journal", "-size", "+0"]);
        !Run::of(&mut find).stdout.is_empty()
    };
    let log = || Run::of(&mut command(&["log", "history"])).stdout;
    let is_stored = || log().contains("last-write");
    until("the captured write", || (is_journalled() || is_stored()).then_some(()), log);
    cluster.kill_all();
    until("the uploaded write", || is_stored().then_some(()), log);
    capture.kill();
    capture.end();
}

/// The daemon cannot upload the last write until the run pauses it.
#[test]
fn history_that_arrives_after_the_plan_is_restored() {
    const RECOVER: &str = "lifeboat recover run --yes --agent /srv/agent";
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_5).start(&hosts);
    let host = &hosts[0];
    cluster.client().put("first", "1");
    install(host);
    host.write_script("/srv/agent", "#!/bin/sh\nexec /usr/local/bin/lifeboat \"$@\"\n");
    host.ssh("lifeboat init --yes --repo /srv/backups --cluster prod --schedule '0 0 29 2 *'");
    let log = || host.try_ssh("lifeboat log history").stdout;

    for (key, is_resumed) in [("late-for-new-run", false), ("late-for-resumed-run", true)] {
        host.ssh("chmod -R a-w /srv/backups/prod");
        cluster.client().put(key, "1");
        // A capture catches up before it stops, and keeps its spool.
        host.ssh("systemctl reset-failed lifeboat; systemctl restart lifeboat");
        host.ssh("systemctl stop etcd && rm -r /var/lib/etcd/m1/member");
        let pause = Gate::before(host, "systemctl", "'stop lifeboat'");
        let run = std::thread::scope(|scope| {
            let run = scope.spawn(|| host.try_ssh(&format!("echo $$ >/srv/pid; exec {RECOVER}")));
            pause.wait();
            host.ssh("chmod -R u+w /srv/backups/prod");
            let is_uploaded = || log().contains(key).then_some(());
            until("the upload", is_uploaded, || host.journal("lifeboat"));
            if is_resumed {
                host.ssh("kill -KILL $(cat /srv/pid)");
            }
            pause.open();
            run.join().unwrap()
        });
        println!("{run}");
        if is_resumed {
            let refused = host.try_ssh(RECOVER).code_is(5);
            refused.stderr_has(&["resuming run", "the backups now reach", "repeat the command"]);
            assert!(host.is_active("lifeboat"));
            host.ssh(RECOVER);
        } else {
            run.ok().stderr_has(&["the backups now reach", "planning a new run"]);
        }
        assert_eq!(cluster.client().etcdctl(["get", key, "--print-value-only"]).stdout, "1\n");
        host.ssh("lifeboat recover commit && lifeboat status");
    }
}
