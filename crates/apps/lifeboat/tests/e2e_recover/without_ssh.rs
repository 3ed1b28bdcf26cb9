//! Recoveries on hosts that cannot log in to each other.

use crate::e2e_recover::{init::install, sheet::Site};
use testbed::{Etcd, EtcdOnHosts, Host, Hosts, Run, Security};

const WIPE: &str = "systemctl stop etcd && rm -r /var/lib/etcd/m?/*";

/// Runs the first printed command that has these words. It is in backticks, or on a line of its own.
#[track_caller]
pub(super) fn follow(host: &Host, printed: &Run, words: &str) -> Run {
    let steps = printed.stderr.lines().map(str::trim).filter(|line| line.starts_with("lifeboat "));
    let hints = printed.stderr.split('`').skip(1).step_by(2);
    let command = steps.chain(hints).find(|command| command.contains(words));
    let run = host.try_ssh(&format!("{} --yes", command.expect(&printed.stderr)));
    println!("{run}");
    run.ok()
}

#[test]
fn printed_commands_recover_one_member_and_then_all() {
    let hosts = Hosts::start(3);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let site = Site::protect(hosts, "");
    let [first, second, third] = &site.hosts[..] else { panic!() };
    cluster.client().put("key", "kept");
    third.ssh(WIPE);
    let failed = third.try_ssh("lifeboat recover run").code_is(4).stderr_has(&["--ssh-user"]);
    assert!(follow(third, &failed, "recover replace").stdout.contains("3 members healthy"));
    third.try_ssh("lifeboat recover replace --yes").code_is(5).stderr_has(&["m3 is healthy"]);

    first.ssh("lifeboat backup --wait 5m");
    assert_eq!(first.ssh("lifeboat member list").stdout.lines().count(), 3);
    first.ssh("lifeboat endpoint health");
    let url = r#""$(grep -om1 's3://[^ "]*' /etc/lifeboat/lifeboat.yaml)""#;
    first.ssh(&format!("lifeboat restore --repo {url} --data-dir /srv/decrypted"));
    // The config names every member, and another one must not answer for this host's.
    first.ssh(&format!("grep -F {}: /etc/lifeboat/lifeboat.yaml", second.address()));
    first.ssh("systemctl stop etcd");
    third.ssh("systemctl stop etcd");
    let alone = "lifeboat recover run --discover localhost --dry-run";
    let silent = format!("--lost-hosts {}", third.address());
    first.try_ssh(alone).code_is(5).stderr_has(&[&silent]);
    let plan = first.ssh(&format!("{alone} {silent}"));
    assert!(!plan.stderr.contains("is named m2"), "{plan}");
    site.on_all(WIPE);
    second.try_ssh("lifeboat recover replace").code_is(5).stderr_has(&["`lifeboat doctor`"]);
    let failed = second.try_ssh("lifeboat recover run").code_is(4);
    let recovered = follow(second, &failed, "--discover");
    let plan = recovered.stderr.lines().take_while(|line| !line.starts_with("built for"));
    assert!(plan.count() <= 15, "{recovered}");
    assert!(follow(third, &recovered, "recover replace").stdout.ends_with("Protected: prod\n"));
    second.try_ssh("lifeboat recover rollback --yes").code_is(5).stderr_has(&["m3 joined"]);
    // As on kubeadm's first node, only the backups name the other members.
    first.ssh("sed -Ei '/INITIAL_CLUSTER=/s/,[^\"]*//' /etc/default/etcd && systemctl start etcd");
    assert!(first.ssh("lifeboat recover replace --yes").stdout.contains("3 members healthy"));
    assert_eq!(cluster.client().try_etcdctl_at(0, ["get", "key"]).ok().stdout, "key\nkept\n");
}

#[test]
fn local_replacement_checks_the_start_and_resumes_with_a_password() {
    const REPLACE: &str = "mkdir -p /empty && cd /empty && lifeboat recover replace --yes";
    let hosts = Hosts::start(3);
    let builder = EtcdOnHosts::builder(Etcd::V3_6).security(Security::Plain).auth("sesame");
    let cluster = builder.start(&hosts);
    cluster.client().put("key", "kept");
    let host = &hosts[2];
    install(host);
    host.ssh(&format!("{WIPE} && cp /etc/default/etcd /settings"));
    host.try_ssh(REPLACE).code_is(5).stderr_has(&["pass --user"]);
    let replace_with = |settings: &str| {
        host.ssh(&format!("(cat /settings; printf '%s\\n' {settings}) >/etc/default/etcd"));
        let run = host.try_ssh(&format!("{REPLACE} --user root:sesame"));
        assert!(!run.stderr.contains("sesame"), "{run}");
        run
    };

    let unit = "/etc/systemd/system/etcd.service.d/zz.conf";
    host.write(unit, "[Service]\nExecStart=\nExecStart=/missing/etcd\n");
    host.ssh("systemctl daemon-reload");
    replace_with("ETCD_FORCE_NEW_CLUSTER=true ETCD_LISTEN_PEER_URLS=http://192.0.2.1:2380")
        .code_is(5)
        .stderr_has(&["--force-new-cluster", "listen on 192.0.2.1", "install etcd"]);
    host.ssh(&format!("rm {unit} && systemctl daemon-reload"));
    let fail = || {
        let run = replace_with("ETCD_HEARTBEAT_INTERVAL=40000").code_is(3);
        run.stderr_has(&["m3: etcd has exited", "--heartbeat-interval"])
    };
    fail();
    let back = host.ssh("lifeboat recover rollback --yes --user root:sesame");
    assert!(back.stdout.contains("m1, m2 healthy"), "{back}");
    // This time, etcd has exited before its start command returns.
    let wrapper = "/usr/local/bin/systemctl";
    let script = "#!/bin/sh\n[ \"$1 $2\" = 'start --no-block' ] || exec /bin/systemctl \"$@\"\n\
                  /bin/systemctl start \"$3\" || touch /exited\n";
    host.write(wrapper, script);
    host.ssh(&format!("chmod +x {wrapper}"));
    fail();
    host.ssh(&format!("rm {wrapper} /exited"));
    replace_with("").ok().stderr_has(&["resuming run"]);
    assert_eq!(cluster.client().try_etcdctl_at(2, ["get", "key"]).ok().stdout, "key\nkept\n");
    host.ssh("rmdir /empty && ! grep -r sesame ~/.local/state/lifeboat /var/lib/lifeboat/recover");
}

#[test]
fn host_with_later_backups_does_not_join_a_recovery_from_older_ones() {
    let hosts = Hosts::start(2);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let [first, second] = &hosts[..] else { panic!() };
    for host in hosts.iter() {
        install(host);
        host.ssh("lifeboat init --yes --repo /var/backups/etcd --cluster prod");
    }
    first.ssh("systemctl stop lifeboat");
    cluster.client().put("order", "kept");
    second.ssh("lifeboat history mark order");
    hosts.iter().for_each(|host| drop(host.ssh(WIPE)));

    let recover = |lost: &Host| {
        format!("lifeboat recover run --discover localhost --lost-hosts {} --yes", lost.address())
    };
    let is_done = |run: Run| assert!(matches!(run.code, Some(0 | 6)), "{run}");
    second.ssh("systemctl stop lifeboat");
    is_done(first.try_ssh(&recover(second)));
    let url = cluster.client_url(0);
    let refuse_to_join = || {
        let join = second.try_ssh(&format!("lifeboat recover replace --endpoints {url} --yes"));
        join.code_is(5).stderr_has(&["the repository has writes up to"]);
    };
    refuse_to_join();
    // A backup of the recovered cluster does not close the timeline with the later writes.
    is_done(second.try_ssh("lifeboat backup --wait 5m"));
    refuse_to_join();
    let status = second.try_ssh("lifeboat status").code_is(1);
    assert!(status.stdout.contains("lacked this repository's last writes"), "{status}");

    is_done(first.try_ssh("lifeboat recover rollback --yes"));
    let question = second.try_ssh(&recover(first)).code_is(5).stderr;
    let row = question.lines().find(|row| row.contains("ended when")).expect(&question);
    let point = row.split_once("--at ").unwrap().1.split(' ').next().unwrap();
    is_done(second.try_ssh(&format!("{} --at {point}", recover(first))));
    assert_eq!(cluster.client().try_etcdctl_at(1, ["get", "order"]).ok().stdout, "order\nkept\n");
    assert!(second.ssh("lifeboat status").stdout.starts_with("Protected"));
}
