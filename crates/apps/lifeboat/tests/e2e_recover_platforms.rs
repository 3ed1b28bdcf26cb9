//! Runs the procedures that `recover plan` prints for Kubernetes distributions.

use serde_json::Value;
use std::{path::Path, process::Command};
use testbed::{
    Etcd, EtcdOnHosts, Host, Hosts, Run,
    fixtures::{fixture, killed},
    until,
};

/// Stands in for k3s around a real etcd. Like k3s, it refuses a reset with a server URL or the
/// wrong token, and creates an empty cluster if it has neither data nor a server.
const K3S: &str = r#"#!/bin/sh -e
[ "$1" != kubectl ] || exec "$TOOLS/etcdctl" endpoint health
server=$(sed -n 's/^server: //p' /etc/rancher/k3s/config.yaml)
top=$(sed -n 's/^data-dir: //p' /etc/rancher/k3s/config.yaml)
for word; do
  case $last in --node-ip) peer=http://$word:2380 ;; --data-dir) top=$word ;; esac
  case $word in --server=) server= ;; --cluster-reset-restore-path=*) snapshot=${word#*=} ;; esac
  last=$word
done
data=$top/server/db/etcd name=$K3S_NODE_NAME state=new
members=$name=$peer
if [ -n "$snapshot" ]; then
  [ -z "$server" ]
  [ "$(cat "$K3S_TOKEN_FILE")" = hunter2 ]
  [ ! -d "$data" ] || mv "$data" "$data-old-1"
  exec "$TOOLS/etcdutl" snapshot restore "$snapshot" --data-dir "$data" --name "$name" \
    --initial-cluster "$members" --initial-advertise-peer-urls "$peer"
fi
if [ -n "$server" ] && [ ! -d "$data/member" ]; then
  added=$("$TOOLS/etcdctl" --endpoints "$server" member add "$name" --peer-urls "$peer")
  members=$(echo "$added" | sed -n 's/^ETCD_INITIAL_CLUSTER="\(.*\)"/\1/p') state=existing
fi
exec "$TOOLS/etcd" --data-dir "$data" --name "$name" --initial-cluster "$members" \
  --initial-cluster-state $state --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
  --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "${peer%:*}:2379"
"#;

/// Runs a shell command in `dir`, with `lifeboat` on the path.
fn shell(dir: &Path, script: &str) -> Run {
    let bin = Path::new(env!("CARGO_BIN_EXE_lifeboat")).parent().unwrap();
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
    Run::of(Command::new("sh").args(["-ec", script]).current_dir(dir).env("PATH", path))
}

/// The hosts and the script of every command in a procedure.
fn commands(procedure: &Value) -> Vec<(Vec<String>, String)> {
    let steps = procedure["steps"].as_array().unwrap().iter();
    let all = steps.flat_map(|step| step["commands"].as_array().unwrap());
    let read = |it: &Value| {
        let hosts = serde_json::from_value(it["hosts"].clone()).unwrap();
        (hosts, it["script"].as_str().unwrap().to_owned())
    };
    all.map(read).collect()
}

fn install_k3s(host: &Host, tools: &str, config: &str) {
    host.write_script("/usr/local/bin/k3s", &K3S.replace("$TOOLS", tools));
    host.write("/etc/rancher/k3s/config.yaml", format!("data-dir: /srv/my k3s\n{config}"));
    host.write("/etc/k3s.env", format!("K3S_NODE_NAME={}\nK3S_TOKEN=hunter2\n", host.name()));
    let unit = format!(
        "[Service]\nRestart=always\nRestartSec=1\nEnvironmentFile=/etc/k3s.env\n\
         ExecStart=/usr/local/bin/k3s server --token hunter2 --node-ip {}\n",
        host.address()
    );
    host.write("/etc/systemd/system/k3s.service", unit);
    host.ssh("systemctl daemon-reload && systemctl start k3s");
}

#[test]
fn the_k3s_procedure_restores_two_servers() {
    let hosts = Hosts::start(2);
    let (first, second, dir) = (&hosts[0], &hosts[1], hosts.folder());
    let etcdctl = EtcdOnHosts::builder(Etcd::V3_6).lay_out(&hosts).etcdctl_on_host();
    let wait_for = |host: &Host, arguments: &str| {
        let ask = || Some(host.try_ssh(&format!("{etcdctl} {arguments}")));
        until(arguments, || ask().filter(|run| run.code == Some(0)), || host.journal("k3s"))
    };
    let (tools, url) =
        (etcdctl.rsplit_once('/').unwrap().0, format!("http://{}:2379", first.address()));
    install_k3s(first, tools, "token: hunter2\n");
    wait_for(first, "put key backed-up");
    install_k3s(second, tools, &format!("server: {url}\n"));
    wait_for(second, "get key");
    shell(
        &dir,
        &format!(
            "mkdir -p k3s/server && echo hunter2 >k3s/server/token
            lifeboat backup --repo 'my repo' --cluster prod --endpoints {url} --include-unencrypted \
                --include \"$PWD/k3s/server/token\""
        ),
    )
    .ok();
    wait_for(second, "put key lost");

    let discover =
        format!("--discover h2,h1 --ssh-user ops --ssh-config {}", hosts.ssh_config().display());
    let plan = format!("lifeboat recover plan c.yaml --backup 'my repo' {discover} -w json");
    let planned = shell(&dir, &plan).code_is(5).stderr_has(&["h2 runs k3s"]);
    assert!(!planned.to_string().contains("hunter2") && !dir.join("c.yaml").exists(), "{planned}");
    let script = shell(&dir, &plan.replace("-w json", "--as-shell"));
    assert_eq!(script.code_is(5).stderr_has(&["omit --as-shell"]).stdout, "");
    let replace = shell(&dir, &format!("lifeboat recover replace c.yaml h2 {discover}"));
    replace.code_is(5).stderr_has(&["lifeboat recover plan --platform k3s --discover h2,h1"]);
    for (names, script) in commands(&planned.json()) {
        if names.is_empty() {
            shell(&dir, &script).ok();
        } else if script.contains("kubectl") {
            wait_for(second, "endpoint health");
        }
        for name in names {
            hosts.host(&name).ssh(&format!("set -e\n{script}"));
        }
    }
    let read = wait_for(second, "get key -w json").json();
    assert_eq!(read["kvs"][0]["value"], "YmFja2VkLXVw", "base64 of backed-up");
    assert!(read["header"]["revision"].as_u64().unwrap() > 1_000_000_000);
    assert_eq!(wait_for(first, "member list").stdout.lines().count(), 2);
    first.ssh("test -d '/srv/my k3s/server/db/etcd-old-1/member'");
    second.ssh("test -d '/srv/my k3s/server/db.old/etcd/member'");

    // With an etcd unit next to it, k3s would count as a client of that etcd.
    first.ssh("ln -sf /dev/null /etc/systemd/system/etcd.service && systemctl daemon-reload");
    first.ssh("systemctl stop k3s; cd '/srv/my k3s/server/db' && rm -r etcd && touch state.db");
    let sqlite = shell(&dir, &plan.replace("h2,h1", "h1"));
    assert_eq!(sqlite.code_is(5).stderr_has(&["h1 runs k3s with SQLite"]).stdout, "");
}

/// Creates the snapshot `a b.db`, the repository `repo` with history, a host's files below `host`,
/// the repository `full` that includes them, and the backups `k0s.tar.gz` and `openshift`.
fn create_backups() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = fixture("history-format-1.tar.gz").canonicalize().unwrap();
    let snapshot = fixture("3.5.16/final.db").canonicalize().unwrap();
    let script = format!(
        "tar -xf {}; cp {} 'a b.db'
        mkdir -p openshift host/etc/k0s host/var/lib/k0s/pki; cd host
        echo 'peerAddress: 10.0.0.2' >etc/k0s/k0s.yaml; echo key >var/lib/k0s/pki/ca.key
        mkdir var/lib/k0s/pki/etcd var/lib/k0s/manifests; touch var/lib/k0s/manifests/a.yaml
        for file in ca.crt sa.key sa.pub etcd/ca.crt etcd/ca.key; do echo x >var/lib/k0s/pki/$file; done
        for pod in etcd kube-apiserver kube-controller-manager kube-scheduler; do
          mkdir -p etc/kubernetes/static-pod-resources/$pod-pod-1
        done
        lifeboat backup --repo ../full --cluster c --from-file '../a b.db' --include-unencrypted \\
          --include etc --include var
        cp '../a b.db' etcd-snapshot.db; cp '../a b.db' ../openshift/snapshot_T.db
        tar -czf ../k0s.tar.gz etcd-snapshot.db -C etc/k0s k0s.yaml -C ../../var/lib/k0s pki
        tar -czf ../openshift/static_kuberesources_T.tar.gz -C etc/kubernetes static-pod-resources",
        archive.display(),
        snapshot.display()
    );
    shell(dir.path(), &script).ok();
    dir
}

fn plan(dir: &Path, flags: &str) -> Value {
    shell(dir, &format!("lifeboat recover plan -w json --platform {flags}")).done().json()
}

#[test]
fn every_printed_lifeboat_command_works_without_access_to_the_hosts() {
    let dir = create_backups();
    let dir = dir.path();
    let plan = |flags: &str| commands(&plan(dir, flags));
    let run_first = |flags: &str| {
        let script = plan(flags).remove(0).1;
        shell(dir, &format!("rm -rf export\n{script}")).done();
        script
    };
    for platform in ["k3s", "rke2", "talos", "kops", "microk8s"] {
        let script = run_first(&format!("{platform} --backup repo --at revision:16"));
        assert!(script.contains("--repo repo --cluster ") && script.contains("--at revision:16"));
    }
    for (platform, own) in [("k0s", "k0s.tar.gz"), ("openshift", "openshift")] {
        assert!(run_first(&format!("{platform} --backup full")).contains("--include-to"));
        let unreachable = "--discover 127.0.0.1 --ssh-option ProxyCommand=false";
        run_first(&format!("{platform} --backup {own} {unreachable}"));
    }
    assert!(run_first("talos --discover n1 --backup 'a b.db'").contains("--from 'a b.db'"));
    for backup in ["'a b.db'", "k0s.tar.gz", "openshift"] {
        run_first(&format!("k3s --backup {backup}"));
    }
    let rejected = plan("talos --discover n1 --backup s3://key:hunter2@bucket");
    assert!(rejected[0].1.contains("--repo REPOSITORY"));
    shell(dir, "lifeboat recover plan").code_is(2);

    // This backup's members have only loopback URLs.
    assert_eq!(plan("microk8s --backup repo")[1].0, ["HOST"]);
    let urls = ["http://localhost:2380", "https://10.0.0.5:12379"].map(str::to_owned);
    assert_eq!(hosts::discover::host_of_platform_member(&urls[..1], &urls[1..]), "10.0.0.5");
}

#[test]
fn a_member_is_exported_where_its_files_are() {
    let (dir, member) = (create_backups(), killed("3.5.16"));
    let (dir, member) = (dir.path(), member.path().display());
    for (platform, data_dir, stop) in [
        ("k0s", "/var/lib/k0s/etcd", "systemctl stop k0scontroller"),
        ("microk8s", "/var/snap/microk8s/common/var/run/etcd", "snap stop microk8s"),
    ] {
        let scripts = commands(&plan(dir, &format!("{platform} --from-member s1")));
        assert_eq!(scripts[0].0, ["MEMBER_HOST"]);
        let export =
            scripts[0].1.split_once(stop).unwrap().1.replace(data_dir, &member.to_string());
        let script =
            format!("ssh() {{ eval \"${{2#sudo }}\"; }}\nrm -rf export{export}\n{}", scripts[1].1);
        let script = script.replace("/var/lib/lifeboat-restore", "copy");
        shell(dir, &script.replace("--files-from /", "--files-from host")).ok();
        shell(dir, "test -s export/k0s.tar.gz || test -d export/etcd/member").ok();
    }
    let talos =
        commands(&plan(dir, "talos --discover n1,n2 --from-member n2 --db-only")).remove(0).1;
    assert!(talos.contains("--nodes n2 copy /var/lib/etcd etcd.old/source\n"), "{talos}");
    assert!(talos.ends_with("--from-data-dir etcd.old/source --db-only"), "{talos}");
}

#[test]
fn a_procedure_names_the_key_and_the_files_and_reports_the_point_once() {
    let dir = create_backups();
    let (dir, key) = (dir.path(), testbed::generate_age_key().to_public());
    let backup =
        "lifeboat backup --repo sealed --cluster c --from-file 'a b.db' --include host/etc";
    shell(dir, &format!("{backup} --recipient {key}")).ok();
    let print = |flags| shell(dir, &format!("lifeboat recover plan --platform k3s {flags}")).ok();
    let text = print("--backup sealed").stdout;
    for wanted in ["--identity KEY_FILE", "cp -pv --backup", "delete node", "each further attempt"]
    {
        assert!(text.contains(wanted), "{text}");
    }
    let run = print("--backup repo --at revision:16");
    assert_eq!(run.stderr.matches("using revision 16").count(), 1, "{run}");

    let restore = commands(&plan(dir, "microk8s --backup full")).remove(0).1;
    let again = shell(dir, &format!("{restore}\n{restore}")).code_is(5).stderr_has(&["warning: "]);
    assert!(!again.stderr.contains("warning: help"), "{again}");
}

#[test]
fn the_k0s_procedure_can_be_repeated() {
    let dir = create_backups();
    let (dir, procedure) = (dir.path(), plan(dir.path(), "k0s --backup repo"));
    let (scripts, notes) = (commands(&procedure), &procedure["steps"][0]["notes"]);
    let export = &scripts[0].1;
    shell(dir, export).code_is(1).stderr_has(&["--files-from"]);
    assert!(notes.to_string().contains("First run `rm -r export`"));
    shell(dir, &format!("rm -r export\n{export} --files-from host")).ok().stderr_has(&["10.0.0.2"]);

    let keep = scripts.iter().find(|(_, script)| script.contains("pki.old")).unwrap();
    let keep = keep.1.replace("/var/lib/k0s", ".");
    let top = dir.join("host/var/lib/k0s");
    shell(&top, &format!("{keep}\necho new >pki/ca.key\n{keep}")).ok();
    assert_eq!(shell(&top, "cat pki.old.~1~/ca.key pki.old/ca.key").ok().stdout, "key\nnew\n");
}
