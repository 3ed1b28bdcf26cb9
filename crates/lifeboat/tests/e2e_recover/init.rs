//! `lifeboat init` on hosts with systemd. `tools/kube/protect.sh` covers a kubeadm host.

use testbed::{Etcd, EtcdOnHosts, Fault, FaultProxy, Host, Hosts, Identity, S3, until};

use crate::stripped_binary;

/// Prints everything that `init` could change.
const STATE: &str = "find /etc/lifeboat /etc/systemd/system -path '*lifeboat*' -type f \
    -exec sha256sum {} + | sort; systemctl show -p MainPID,UnitFileState lifeboat";

fn install(host: &Host) {
    std::fs::copy(stripped_binary(), host.path("/usr/local/bin/lifeboat")).unwrap();
}

#[test]
fn a_second_host_joins_the_cluster_and_a_second_run_changes_nothing() {
    let hosts = Hosts::start(2);
    let _cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let s3 = S3::start();
    let proxy = FaultProxy::at(hosts.gateway(), s3.endpoint(), |_| Fault::Pass);
    let repo = s3.url_through(&proxy.url(), "etcd");
    let init = |host: &Host, identity: Identity, flags: &str| {
        let variables = identity.env().into_iter().map(|(name, value)| format!("{name}={value} "));
        let variables: String = variables.collect();
        let run = host.try_ssh(&format!("{variables} lifeboat init --repo '{repo}' {flags}"));
        let text = format!("{}{}", run.stdout, run.stderr);
        assert!(!text.contains(identity.secret()) && !text.contains("AGE-SECRET"), "{run}");
        run
    };
    let (first, second) = (&hosts[0], &hosts[1]);
    install(first);
    install(second);

    let untouched = first.ssh(STATE).stdout;
    let plan = init(first, Identity::Admin, "--dry-run").ok();
    assert!(plan.stdout.contains("key: /etc/etcd/pki/"), "{plan}");
    init(first, Identity::Admin, "").code_is(5).stderr_has(&["--yes"]);
    assert_eq!(first.ssh(STATE).stdout, untouched);

    // Only the service's own attempt shows that these keys cannot write.
    init(first, Identity::ReadOnly, "--yes").code_is(1).stderr_has(&["cannot take a backup"]);
    assert_eq!(first.ssh("ls /etc/lifeboat").stdout, "key.txt\n");
    assert!(!first.is_active("lifeboat"));

    init(first, Identity::Admin, "--yes --cluster prod").ok().stderr_has(&["off this host"]);
    first.ssh("lifeboat status && lifeboat verify");
    assert_eq!(first.ssh("ps -o user= -C lifeboat").stdout.trim(), "lifeboat");
    let set_up = first.ssh(STATE).stdout;
    init(first, Identity::Admin, "--yes").ok().stderr_has(&["nothing to change"]);
    init(first, Identity::Admin, "--yes --cluster other").code_is(5);
    assert_eq!(first.ssh(STATE).stdout, set_up);

    init(second, Identity::Admin, "--yes").code_is(5).stderr_has(&["another key", "--identity"]);
    second.write("/root/key.txt", first.ssh("cat /etc/lifeboat/key.txt").stdout);
    let before = first.ssh("lifeboat list").stdout.lines().count();
    let joined = init(second, Identity::Admin, "--yes --identity key.txt --json").ok().json();
    assert_eq!(joined["cluster"], "prod");
    assert_eq!(second.ssh("lifeboat list").stdout.lines().count(), before + 1);
    second.ssh("lifeboat status");
}

#[test]
fn the_recovery_sheet_restores_a_host_that_has_lost_everything() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_5).start(&hosts);
    let host = &hosts[0];
    install(host);
    let init = host.ssh("lifeboat init --yes --repo '/srv/etcd backups'");
    let sheet = init.stderr_has(&["/srv/etcd backups is on etcd's own disk"]).stdout;
    host.write("/root/sheet", sheet);
    cluster.client().put("only-in-history", "1");
    let keys = cluster.client().keys_at(cluster.client().revision());
    let is_recorded = || host.try_ssh("lifeboat log history | grep only-in-history").stdout;
    until("history", || (!is_recorded().is_empty()).then_some(()), || host.journal("lifeboat"));

    host.ssh(
        "cp /etc/lifeboat/key.txt . && systemctl stop lifeboat etcd && \
         rm -r /etc/lifeboat /etc/etcd /etc/default/etcd /var/lib/etcd/* /var/lib/lifeboat",
    );
    host.ssh("sh -e sheet && lifeboat status");
    assert_eq!(cluster.client().keys_at(cluster.client().revision()), keys);
    assert_eq!(host.ssh("stat -c %a / /etc /etc/default").stdout, "755\n755\n755\n");
}
