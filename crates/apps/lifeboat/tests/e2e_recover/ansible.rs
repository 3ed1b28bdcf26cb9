//! The role in `deploy/ansible`, and the recovery of its hosts after the loss of a site.

use crate::e2e_recover::{init::install, stripped_binary};
use codec::{Identities, TagKeys};
use serde_json::json;
use std::{fs, process::Command};
use testbed::{
    Etcd, EtcdOnHosts, Fault, FaultProxy, Hosts, Identity, Run, S3, from_environment, until,
};

const PLAYBOOK: &str = "../../../deploy/ansible/playbook.yml";

/// Runs the playbook with the most verbose output, and returns how many hosts it has changed.
fn run_playbook(hosts: &Hosts, arguments: &[&str]) -> usize {
    let ansible = from_environment("LIFEBOAT_ANSIBLE");
    let mut playbook = hosts.admin_shell(r#"exec python3 -m ansible playbook "$@""#);
    playbook.args(["-vvv", "--diff", "--inventory", "inventory.json"]);
    playbook.arg(fs::canonicalize(PLAYBOOK).unwrap()).args(arguments);
    playbook.env("PYTHONPATH", ansible).env("LC_ALL", "C.UTF-8");
    playbook.env("ANSIBLE_HOME", hosts.folder().join("ansible"));
    let run = Run::of(playbook.env("ANSIBLE_PIPELINING", "true")).ok();
    for secret in [Identity::Admin.secret(), "-KEY-1"] {
        assert!(!run.stdout.contains(secret) && !run.stderr.contains(secret), "{secret} in {run}");
    }
    let (_, recap) = run.stdout.split_once("PLAY RECAP").unwrap();
    assert_eq!(recap.matches("failed=0").count(), hosts.len(), "{recap}");
    hosts.len() - recap.matches("changed=0").count()
}

fn write_inventory(hosts: &Hosts, repositories: &[String], writer_key: &str) {
    let credentials = json!({
        "AWS_ACCESS_KEY_ID": Identity::Admin.access_key(),
        "AWS_SECRET_ACCESS_KEY": Identity::Admin.secret(),
    });
    let repositories =
        repositories.iter().map(|url| json!({"url": url, "credentials": credentials}));
    let names = hosts.iter().map(|host| (host.name().to_owned(), json!({})));
    let inventory = json!({"etcd": {
        "hosts": serde_json::Map::from_iter(names),
        "vars": {
            "ansible_python_interpreter": "/opt/python/usr/bin/python3.11",
            "ansible_ssh_transfer_method": "piped",
            "lifeboat_binary": stripped_binary(),
            "lifeboat_repositories": Vec::from_iter(repositories),
            "lifeboat_writer_key": writer_key,
            "lifeboat_arguments": ["--cluster", "prod", "--schedule", "0 0 29 2 *", "--keep-last", 9],
            "lifeboat_sheet": hosts.folder().join("sheet"),
        },
    }});
    fs::write(hosts.folder().join("inventory.json"), inventory.to_string()).unwrap();
}

#[test]
fn three_hosts_are_rolled_out_and_recovered_from_the_second_site() {
    let hosts = Hosts::start(3);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    for host in hosts.iter() {
        let python = from_environment("LIFEBOAT_HOST_PYTHON");
        Run::of(Command::new("cp").arg("-a").arg(python).arg(host.path("/opt/python"))).ok();
    }
    // The role sends the large test build to the remaining host.
    hosts[1..].iter().for_each(install);
    let s3 = S3::start();
    let [first_site, second_site] =
        [(); 2].map(|()| FaultProxy::at(hosts.gateway(), s3.endpoint(), |_| Fault::Pass));
    // Without retries, the commands that try the lost site end sooner.
    let first = s3.url_through(&first_site.url(), "first") + "&retries=0";
    let second = s3.url_through(&second_site.url(), "second");
    let (identities, key) = Identities::generate();
    fs::write(hosts.folder().join("key.txt"), key.as_bytes()).unwrap();
    let writer_key = TagKeys::of(&identities).format_writer_keys("prod").unwrap();
    write_inventory(&hosts, &[first.clone(), second.clone()], &writer_key);

    assert_eq!(run_playbook(&hosts, &[]), 3);
    assert_eq!(run_playbook(&hosts, &[]), 0);
    hosts[0].ssh("! ls -d /run/lifeboat-* && ! grep -r AGE-SECRET-KEY /etc/lifeboat");

    let as_admin = |script: &str| Run::of(hosts.admin_shell(script).envs(Identity::Admin.env()));
    cluster.client().put("only-in-history", "1");
    let keys = cluster.client().keys_at(cluster.client().revision());
    let log = || as_admin(&format!("lifeboat log history --repo '{second}' --identity key.txt"));
    let is_stored = || log().stdout.contains("only-in-history").then_some(());
    until("history at the second site", is_stored, || log().to_string());

    drop(first_site);
    for (index, host) in hosts.iter().enumerate() {
        hosts.replace(index);
        install(host);
    }
    let agent = hosts.lifeboat_launcher();
    let recovery = as_admin(&format!("sh sheet --yes --original-is-lost --agent {agent:?}"));
    println!("{recovery}");
    recovery
        .code_is(6)
        .stderr_has(&[&format!("cannot read {first}"), &format!("using repository {second}")]);
    assert_eq!(cluster.client().keys_at(cluster.client().revision()), keys);
    for host in hosts.iter() {
        host.ssh("systemctl is-enabled lifeboat && lifeboat status --repo second");
    }
}
