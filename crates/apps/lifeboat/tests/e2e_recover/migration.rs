//! The move from a backup script and its snapshots to Lifeboat.

use crate::e2e_recover::init::install;
use serde_json::Value;
use testbed::{Etcd, EtcdOnHosts, Host, Hosts, fixtures::fixture};

const PAGE: &str = include_str!("../../../../../docs/migrate/from-etcdctl.md");
const DIRECTORY: &str = "/var/lib/etcd_backup";

/// The commands in the page's first section.
fn list_commands() -> Vec<&'static str> {
    let section = PAGE.split("\n## ").nth(1).unwrap();
    let blocks = section.split("```sh\n").skip(1);
    blocks.flat_map(|block| block.split("```").next().unwrap().lines()).collect()
}

/// Writes a value and saves it as a cron script does. Returns the file.
fn save(cluster: &EtcdOnHosts, host: &Host, age: &str) -> String {
    cluster.client().put("written", age);
    let etcdctl = format!("{} {}", cluster.etcdctl_on_host(), cluster.flags_on_host());
    let stamp = host.ssh(&format!("date -d '{age}' +%Y%m%d%H%M")).stdout;
    let file = format!("{DIRECTORY}/etcd_snapshot_{}.db", stamp.trim());
    // The linearizable read makes this member apply the write first.
    host.ssh(&format!(
        "export ETCDCTL_API=3; mkdir -p {DIRECTORY} && {etcdctl} get written && \
         {etcdctl} snapshot save {file} && touch -d '{age}' {file}"
    ));
    file
}

fn list_imports(host: &Host) -> Vec<Value> {
    let listed = host.ssh("lifeboat list --json").json();
    let manifests = listed["backups"].as_array().unwrap().iter().map(|backup| &backup["manifest"]);
    manifests.filter(|manifest| manifest["source"]["kind"] == "file").cloned().collect()
}

fn allow_ssh_from_first_host(hosts: &Hosts) {
    let (second, third) = (hosts[1].address(), hosts[2].address());
    let config = format!(
        "Host etcd-02 workstation\n HostName {second}\nHost etcd-03\n HostName {third}\n\
         Host *\n KexAlgorithms curve25519-sha256\n"
    );
    hosts[0].write("/etc/ssh/ssh_config.d/names.conf", config);
    hosts.allow_ssh_from(&hosts[0]);
}

#[test]
fn migration_page_ends_with_the_restore_of_an_imported_snapshot() {
    let hosts = Hosts::builder().with_share().start(3);
    let cluster = EtcdOnHosts::builder(Etcd::V3_4).start(&hosts);
    assert!(cluster.client_url(0).starts_with("https"));
    hosts.iter().for_each(install);
    allow_ssh_from_first_host(&hosts);
    let first = &hosts[0];
    first.write("/etc/cron.d/etcd_backup", "0 */2 * * * root /opt/etcd_backup.sh\n");
    save(&cluster, first, "5 days ago");
    let copied = save(&cluster, first, "3 days ago");
    let damaged = save(&cluster, first, "60 hours ago");
    save(&cluster, first, "1 day ago");
    first.ssh(&format!("touch {copied} && truncate -s -100 {damaged}"));
    cluster.client().put("written", "today");
    let describe_originals =
        || first.ssh(&format!("cd {DIRECTORY} && sha256sum * && ls -l --full-time")).stdout;
    let originals = describe_originals();

    let commands = list_commands();
    assert!(commands.len() <= 8, "{commands:?}");
    for command in commands {
        let asks = command.starts_with("lifeboat init") || command.starts_with("lifeboat recover");
        let run = first.try_ssh(&format!("{command}{}", if asks { " --yes" } else { "" }));
        // The import skips the damaged file.
        let run = run.code_is(if command.contains("--import") { 6 } else { 0 });
        println!("{run}");
        assert_eq!(run.stderr.contains(&damaged), command.contains("--import"), "{run}");
        assert!(!run.stderr.contains("differ"), "{run}");
        if command.contains("--import") {
            // So far, nothing distinguishes the share from a local directory.
            let notes =
                first.ssh("lifeboat status --json").json()["clusters"][0]["notes"].to_string();
            assert!(notes.contains("if a host is lost") && !notes.contains("init"), "{notes}");
        }
    }

    for index in 0..3 {
        let client =
            testbed::Client { endpoints: vec![cluster.client_url(index)], ..cluster.client() };
        assert_eq!(client.etcdctl(["get", "written", "--print-value-only"]).stdout, "3 days ago\n");
        assert_eq!(client.etcdctl(["member", "list"]).stdout.lines().count(), 3);
        let config = hosts[index].ssh("lifeboat status >&2 && cat /etc/lifeboat/lifeboat.yaml");
        for setting in ["schedule: '0 */2 * * *'", "{keep-within: 15d, keep-history: 7d}"] {
            assert!(config.stdout.contains(setting), "{config}");
        }
    }
    assert_eq!(describe_originals(), originals);
    let imports = list_imports(first);
    assert_eq!(imports.len(), 3);
    assert!(imports.iter().all(|manifest| manifest["encryption"]["format"] == "age"));

    // Another cluster's file of one member must not silently leave a cluster of one.
    first.write("/srv/other.db", std::fs::read(fixture("3.4.23/final.db")).unwrap());
    hosts.iter().for_each(|host| drop(host.ssh("systemctl stop etcd")));
    first
        .try_ssh("lifeboat recover run /srv/other.db --yes")
        .code_is(5)
        .stderr_has(&["--discover"]);
    first.ssh("truncate -s -32 /srv/other.db");
    first
        .try_ssh("lifeboat recover plan /srv/other.db")
        .code_is(3)
        .stderr_has(&["--skip-hash-check"]);
    hosts.iter().for_each(|host| drop(host.ssh("systemctl start --no-block etcd")));
    cluster.wait_until_healthy();

    hosts[2].ssh("sed -i 's/keep-within: 15d/keep-within: 1d/' /etc/lifeboat/lifeboat.yaml");
    hosts[2]
        .try_ssh("lifeboat init --yes --no-service")
        .code_is(6)
        .stderr_has(&["differs", "the last 15d"]);
}

#[test]
fn older_import_changes_neither_status_nor_latest() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_4).start(&hosts);
    let host = &hosts[0];
    install(host);
    let init = "lifeboat init --yes --no-service --repo /srv/backups";
    let import = format!("{init} --import {DIRECTORY}");

    // This snapshot is from before the cluster was rebuilt, and has the highest revision.
    for _ in 0..10 {
        cluster.client().put("earlier", "1");
    }
    save(&cluster, host, "40 days ago");
    host.ssh("systemctl stop etcd && rm -r /var/lib/etcd/*/member && systemctl start etcd");
    cluster.wait_until_healthy();
    let refused = host.try_ssh(&import).code_is(5).stderr_has(&["restore it first"]);
    host.ssh(&format!("{} --allow-healthy --dry-run", refused.stderr.split('`').nth(1).unwrap()));
    assert!(!host.path("/etc/lifeboat").exists());

    let recent = save(&cluster, host, "3 days ago");
    cluster.client().put("written", "today");
    host.ssh(&format!("lifeboat backup --repo /srv/backups --cluster prod --from-file {recent}"));
    let status = host.try_ssh("lifeboat status --repo /srv/backups --json").code_is(1).json();
    assert_eq!(status["clusters"][0]["attention"][0]["kind"], "backup_stale");
    assert_eq!(host.try_ssh(&format!("{init} --json")).code_is(6).json()["cluster"], "prod");
    host.ssh(
        "sed -i '/^    history:/d; /fill-from:/d' /etc/lifeboat/lifeboat.yaml && lifeboat backup",
    );

    let observe = || {
        let mut status = host.ssh("lifeboat status --json").json()["clusters"].clone();
        // The evidence for the other checks is collected by each run.
        for check in &mut status[0]["checks"].as_array_mut().unwrap()[1..] {
            check["evidence_time"].take();
        }
        (status, host.ssh("lifeboat show --json").json()["manifest"]["id"].clone())
    };
    let before = observe();
    host.write(&format!("{DIRECTORY}/backup.log"), "saved\n".repeat(1000));
    let other = std::fs::read(fixture("3.5.30/final.db")).unwrap();
    host.write(&format!("{DIRECTORY}/events/snapshot.db"), other);
    // Neither the name nor the modification time of this copy shows its age.
    // Kubespray stores each snapshot next to a data directory.
    host.ssh(&format!(
        "mkdir -p /srv/kubespray/member/snap && touch /srv/kubespray/member/snap/db && \
         cp {recent} /srv/kubespray/snapshot.db && ln -s /srv/kubespray {DIRECTORY}/linked && \
         ln -s . {DIRECTORY}/loop"
    ));
    for _ in 0..2 {
        let run = host
            .try_ssh(&format!("{import} --json"))
            .code_is(6)
            .stderr_has(&["backup.log", "other members"]);
        assert_eq!(run.json()["imported"].as_array().unwrap().len(), 3, "{run}");
        assert_eq!(list_imports(host).len(), 3);
        assert_eq!(observe(), before);
    }
    host.ssh(&format!("lifeboat backup --from-file {DIRECTORY}/events/snapshot.db"));
    assert_eq!(observe(), before);
    host.ssh("lifeboat backup && lifeboat status");
    host.try_ssh(&format!("{init} --keep-last 3"))
        .code_is(3)
        .stderr_has(&["deletes existing backups"]);
}

#[test]
fn time_selects_the_import_of_that_time_after_a_manual_restore() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_4).start(&hosts);
    let host = &hosts[0];
    install(host);
    save(&cluster, host, "9 days ago");
    host.ssh("systemctl stop etcd && cp -a /var/lib/etcd /srv/old && systemctl start etcd");
    cluster.wait_until_healthy();
    for number in 0..5 {
        cluster.client().put(&format!("abandoned-{number}"), "1");
    }
    save(&cluster, host, "7 days ago");
    host.ssh("systemctl stop etcd && rm -r /var/lib/etcd/* && cp -a /srv/old/* /var/lib/etcd");
    host.ssh("systemctl start etcd");
    cluster.wait_until_healthy();
    cluster.client().put("kept", "1");
    save(&cluster, host, "3 days ago");
    host.try_ssh(&format!(
        "for file in {DIRECTORY}/*; do lifeboat backup --repo /srv/loop --cluster prod --from-file $file; done"
    )).code_is(6).stderr_has(&["the revision has fallen"]);
    for _ in 0..10 {
        cluster.client().put("later", "1");
    }
    host.ssh(&format!(
        "lifeboat init --yes --no-service --repo /srv/init --keep-within 15d --import {DIRECTORY}"
    ));
    // The loop has written without a key, and the key from `init` requires tags.
    for repository in ["/srv/loop", "/srv/init --identity /etc/lifeboat/key.txt"] {
        let get =
            format!("lifeboat inspect get written --repo {repository} --at 'time:2 days ago'");
        let get = host.try_ssh(&get).code_is(6);
        assert!(get.stdout.contains("3 days ago"), "{get}");
    }
}

#[test]
fn loss_that_the_imported_directory_shows_is_reported() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_4).start(&hosts);
    let host = &hosts[0];
    install(host);
    for number in 0..30 {
        cluster.client().put(&format!("lost-{number}"), "1");
    }
    save(&cluster, host, "4 days ago");
    host.ssh("systemctl stop etcd && rm -r /var/lib/etcd/*/member && systemctl start etcd");
    cluster.wait_until_healthy();
    save(&cluster, host, "1 day ago");

    let init =
        format!("lifeboat init --yes --repo /srv/backups --keep-last 1 --import {DIRECTORY}");
    host.try_ssh(&init).code_is(6).stderr_has(&["NOT PROTECTED"]);
    assert!(host.try_ssh("lifeboat status").code_is(1).stdout.contains("revision_fell"));
    host.ssh("systemctl stop lifeboat && lifeboat prune");
    assert!(list_imports(host).iter().any(|manifest| manifest["etcd"]["live_keys"] == 31));
}
