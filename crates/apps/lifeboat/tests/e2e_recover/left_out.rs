//! A recovery of the first member alone, while the other two may have quorum.

use std::{fs, process::Command};

use testbed::{Client, Etcd, EtcdOnHosts, Hosts, Run, Security, until};

use crate::e2e_recover::{Gate, Scene, WatchedRun, lifeboat};

/// `recover COMMAND` with a cluster file that has only the first host.
fn recover_first(scene: &Scene, command: &str, more: &[&str]) -> Command {
    let (command, file) = (scene.recover(command, more), scene.spec());
    let all = fs::read_to_string(&file).unwrap();
    let (second, _) = all.match_indices("- host:").nth(1).unwrap();
    fs::write(file, &all[..second]).unwrap();
    command
}

fn run_first(scene: &Scene, more: &[&str]) -> Run {
    Run::of(&mut recover_first(scene, "run", more))
}

fn on_others(scene: &Scene, command: &str) {
    scene.hosts.iter().skip(1).for_each(|host| drop(host.ssh(command)));
}

/// Starts a member as kubeadm does: its `--initial-cluster` ends with itself.
fn start_member(scene: &Scene, index: usize) {
    let all = scene.cluster.initial_cluster();
    let list = Vec::from_iter(all.split(',').take(index + 1)).join(",");
    let (host, file) = (&scene.hosts[index], "/etc/default/etcd");
    let state = if index == 0 { "\"new\"" } else { "\"existing\"" };
    let settings = fs::read_to_string(host.path(file)).unwrap();
    assert!(settings.contains(&all), "{settings}");
    host.write(file, settings.replace(&all, &list).replace("\"new\"", state));
    host.ssh("systemctl daemon-reload && systemctl enable --now etcd");
}

#[test]
fn an_emptied_first_node_is_replaced_even_if_no_backup_lists_the_others() {
    let hosts = Hosts::builder().disk_bytes(3 << 30).start(3);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).security(Security::Plain).lay_out(&hosts);
    let scene = Scene::of(hosts, cluster, false);
    let first = Client { endpoints: vec![scene.cluster.client_url(0)], ..scene.client() };
    let endpoint = format!("--endpoints={}", first.endpoints[0]);
    start_member(&scene, 0);
    first.put("key", "alone");
    scene.save(std::slice::from_ref(&endpoint));
    let repo = scene.hosts.folder().join("repo").display().to_string();
    let history = |words: &[&str]| {
        let mut command = lifeboat().command(["history"]);
        command.args(words).args(["--cluster", "prod", "--repo", &repo]);
        command.env("LIFEBOAT_SPOOL_DIR", scene.hosts.folder());
        command
    };
    let mut capture = WatchedRun::start(&mut history(&["capture", "--segment-age=1s", &endpoint]));
    capture.wait_for(|line| line.contains("created base backup")).unwrap();
    for index in 1..3 {
        let (name, url) = (scene.cluster.member_name(index), scene.cluster.peer_url(index));
        let add = || first.try_etcdctl_at(0, ["member", "add", name, "--peer-urls", &url]);
        until("an added member", || (add().code == Some(0)).then_some(()), || add().to_string());
        start_member(&scene, index);
    }
    scene.write_generation("grown");
    let plan = || Run::of(&mut recover_first(&scene, "plan", &["--backup", &repo]));
    let is_recorded = || plan().stderr.contains("they were not queried").then_some(());
    until("the members in history", is_recorded, || plan().to_string());
    capture.kill();
    capture.end();
    let backups = fs::read_dir(format!("{repo}/prod/snapshots")).unwrap();
    let mut backups = Vec::from_iter(backups.map(|entry| entry.unwrap().path()));
    backups.sort();
    backups[1..].iter().for_each(|later| fs::remove_dir_all(later).unwrap());
    plan().ok().stderr_has(&["found in history", &scene.cluster.peer_url(2)]);

    run_first(&scene, &["--allow-healthy"]).code_is(5).stderr_has(&["they have quorum"]);
    // Now only the connections to its peer port show the other members.
    scene.hosts[0].ssh(&format!("systemctl stop etcd; rm -r {}/member", scene.cluster.data_dir(0)));
    Run::of(&mut recover_first(&scene, "plan", &["--query-etcd"])).code_is(5);
    let refused = run_first(&scene, &[]).code_is(5).stderr_has(&["they have quorum"]);
    let printed = refused.stderr.lines().find_map(|it| it.split_once("no writes: lifeboat "));
    let mut replace = Command::new("sh");
    replace.args(["-c", &format!("\"$0\" {} --yes", printed.unwrap().1)]);
    Run::of(replace.arg(env!("CARGO_BIN_EXE_lifeboat")).current_dir(scene.hosts.folder())).ok();
    scene.assert_serves_old_data("grown");
}

#[test]
fn a_run_proceeds_only_while_the_other_members_are_down() {
    let mut scene = Scene::without_clients(EtcdOnHosts::builder(Etcd::V3_5));
    scene.hosts[0].ssh("systemctl stop etcd");
    run_first(&scene, &["--from-member", "m1"]).code_is(5).stderr_has(&["they have quorum"]);

    // Without certificates, the open peer ports are the only evidence.
    scene.hosts[0].ssh("mv /etc/etcd/pki /etc/etcd/away");
    let others = format!("{},{}", scene.hosts[1].address(), scene.hosts[2].address());
    run_first(&scene, &[]).code_is(5).stderr_has(&[&format!("--unrelated-hosts {others}")]);
    let unrelated = ["--query-etcd", "--unrelated-hosts", &others];
    let plan = Run::of(&mut recover_first(&scene, "plan", &unrelated));
    assert!(!plan.stdout.is_empty() && !plan.stderr.contains("leaves out"), "{plan}");
    scene.hosts[0].ssh("mv /etc/etcd/away /etc/etcd/pki");

    on_others(&scene, "systemctl kill --signal=KILL etcd; systemctl stop etcd");
    let lost = format!("--lost-hosts {others}`");
    run_first(&scene, &[]).code_is(5).stderr_has(&["could form a second cluster", &lost]);
    let lost = ["--lost-hosts", &others];
    let claim = Gate::before(&scene.hosts[0], "mv", "*/plan.yaml.part*");
    let run = WatchedRun::start(&mut recover_first(&scene, "run", &lost));
    claim.wait();
    on_others(&scene, "systemctl start --no-block etcd");
    on_others(&scene, "systemctl start etcd");
    claim.open();
    run.end().code_is(5).stderr_has(&["they have quorum", "no data was replaced"]);

    on_others(&scene, "systemctl kill --signal=KILL etcd; systemctl stop etcd");
    let gate = Gate::before(&scene.hosts[0], "systemctl", "*stop*");
    let mut run = WatchedRun::start(&mut recover_first(&scene, "run", &lost));
    gate.wait();
    run.kill();
    gate.open();
    run.end().stderr_has(&["note: the recovery leaves out", "cannot be reached"]);
    on_others(&scene, "systemctl start --no-block etcd");
    on_others(&scene, "systemctl start etcd");
    run_first(&scene, &[]).code_is(5).stderr_has(&["they have quorum", "first roll back"]);

    on_others(&scene, "systemctl kill --signal=KILL etcd; systemctl stop etcd");
    run_first(&scene, &[]).ok();
    scene.members = vec![0];
    scene.assert_serves_backup();
}
