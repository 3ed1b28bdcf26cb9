//! `--replaces` on hosts with systemd. `tools/kube/protect.sh` covers kubeadm.

use crate::e2e_recover::{init::install, sheet::Site};
use testbed::{Etcd, EtcdOnHosts, Host, Hosts, Identity, Security, UnitStyle};

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn new_host_takes_the_place_of_the_only_member() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    cluster.client().put("vault/core/keyring", "first");
    let mut site = Site::protect(hosts, "");
    install(site.hosts.add());
    let (old, new) = (&site.hosts[0], &site.hosts[1]);

    site.run_on(new, "sh sheet --dry-run").code_is(4).stderr_has(&[" --dry-run --replaces m1"]);
    let refusal = site.run_on(new, "sh sheet").code_is(4).stderr;
    let (_, command) = refusal.split_once("takes its place: ").expect(&refusal);
    let command = format!("{} --yes", command.lines().next().unwrap());
    let needs = format!("/etc/etcd/pki/server-key.pem, valid for {}", new.address());
    site.run_on(new, &command).code_is(5).stderr_has(&[&needs, "nothing was changed"]);
    new.ssh("test ! -e /etc/etcd/pki");

    let (certificate, key) = cluster.certificates().server_at(new.name(), new.address());
    new.write("/etc/etcd/pki/server.pem", std::fs::read(certificate).unwrap());
    new.write("/etc/etcd/pki/server-key.pem", std::fs::read(key).unwrap());
    site.run_on(new, &command).code_is(5).stderr_has(&["would split the cluster"]);

    old.lose();
    let run = site.run_on(new, "sh sheet --replaces m1 --original-is-lost -v").code_is(6);
    assert!(run.stdout.ends_with("Protected: prod\n"), "{run}");
    run.stderr_has(&["keeps its own /etc/etcd/pki/server.pem", "restart and unseal Vault"]);
    let etcdctl = format!("{} {}", cluster.etcdctl_on_host(), cluster.flags_on_host());
    assert!(new.ssh(&format!("{etcdctl} get vault/core/keyring")).stdout.contains("first"));
    let members = new.ssh(&format!("{etcdctl} member list")).stdout;
    assert!(members.contains(&format!("m1, https://{}:2380", new.address())), "{members}");

    // The next recovery is an ordinary one.
    new.ssh("systemctl stop etcd && shred -n 1 -s 64K /var/lib/etcd/m1/member/snap/db");
    let run = site.run_on(new, "sh sheet").code_is(6);
    assert!(run.stdout.ends_with("Protected: prod\n"), "{run}");
    assert_eq!(run.stderr.matches("warning: ").count(), 1, "only Vault needs attention: {run}");
}

#[test]
fn new_hosts_join_a_survivor_over_ssh() {
    let hosts = Hosts::start(3);
    let builder = EtcdOnHosts::builder(Etcd::V3_5).security(Security::Plain);
    let cluster = builder.style(UnitStyle::ConfigFile).start(&hosts);
    cluster.client().put("key", "first");
    let mut site = Site::protect(hosts, "");
    for lost in 0..2 {
        site.hosts[lost].lose();
        install(site.hosts.add());
    }
    site.recover("--replaces m9=h4").code_is(1).stderr_has(&["name one of: ", "m3"]);
    site.recover("--replaces m1=h4,m2=h4").code_is(2);
    let run = site.recover("--discover h3 --replaces m1=h4,m2=h5").ok();
    assert!(run.stdout.contains("3 members healthy") && run.stdout.ends_with("Protected: prod\n"));
    let etcdctl = cluster.etcdctl_on_host();
    for host in &site.hosts[2..] {
        assert!(host.ssh(&format!("{etcdctl} get key")).stdout.contains("first"));
        let members = host.ssh(&format!("{etcdctl} member list")).stdout;
        assert!(members.contains(&format!("http://{}:2380", host.address())), "{members}");
    }
}

#[test]
fn old_host_is_found_although_its_name_leads_to_the_new_one() {
    let hosts = Hosts::start(1);
    let builder = EtcdOnHosts::builder(Etcd::V3_6).security(Security::Plain);
    let cluster = builder.lay_out(&hosts);
    let point =
        |host: &Host, to: &Host| host.ssh(&format!("echo {} etcd.test >>/etc/hosts", to.address()));
    point(&hosts[0], &hosts[0]);
    hosts[0].ssh(
        "sed -Ei '/ADVERTISE|INITIAL_CLUSTER=/s|//[0-9.]+|//etcd.test|' /etc/default/etcd && \
         systemctl enable --now etcd",
    );
    cluster.client().put("key", "first");
    let mut site = Site::protect(hosts, "");
    install(site.hosts.add());
    let (old, new) = (&site.hosts[0], &site.hosts[1]);
    point(new, new);

    let leaves_out = format!("leaves out http://{}:2380", old.address());
    site.run_on(new, "sh sheet --replaces m1").code_is(5).stderr_has(&[&leaves_out, "would split"]);
    old.lose();
    site.run_on(new, "sh sheet --replaces m1 --original-is-lost -v")
        .ok()
        .stderr_has(&["m1=http://etcd.test:2380"]);
    assert!(new.ssh(&format!("{} get key", cluster.etcdctl_on_host())).stdout.contains("first"));
}

#[test]
fn rehearsal_starts_no_backups() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).security(Security::Plain).start(&hosts);
    cluster.client().put("key", "first");
    // The spare cannot reach this etcd.
    hosts[0].ssh(
        "printf 'ETCD_LISTEN_%s_URLS=http://127.0.0.1:%s\\n' CLIENT 2379 PEER 2380 \
         >>/etc/default/etcd && systemctl restart etcd",
    );
    let mut site = Site::protect(hosts, "");
    install(site.hosts.add());
    let (production, spare) = (&site.hosts[0], &site.hosts[1]);
    // The spare's image has the service enabled.
    let unit = "/etc/systemd/system/lifeboat.service";
    spare.write(unit, production.ssh(&format!("cat {unit}")).stdout);
    spare.ssh("systemctl enable lifeboat");
    // Each run is killed, and resumed without its flags.
    let rehearse = |flags: &str, reason: &str, code| {
        let command = format!(
            "setsid sh sheet --replaces m1 {flags} & \
             until [ -e /etc/lifeboat/lifeboat.yaml ]; do kill -0 $! || exit; done; \
             kill -9 -$!; wait; ! systemctl is-enabled lifeboat && sh sheet"
        );
        let run = site.run_on(spare, &command).code_is(code);
        assert!(!run.stdout.contains("Protected"), "{run}");
        spare.ssh("test ! -e /etc/lifeboat/key.txt && ! systemctl is-enabled lifeboat");
        assert!(!spare.is_active("lifeboat"));
        run.stderr_has(&["resuming run", &format!("backups were not started, because {reason}")])
    };
    let lost = format!("--original-is-lost --lost-hosts {}", production.address());
    rehearse(&lost, "the original cluster still writes", 6);
    production.ssh("lifeboat backup --wait 5m && lifeboat status");
    spare.ssh("lifeboat recover rollback --yes && systemctl is-enabled lifeboat");

    production.ssh("systemctl stop lifeboat etcd");
    let report = rehearse("--no-backups", "--no-backups was passed", 0).stderr;
    let (_, init) = report.split_once("with the store's credentials: ").expect(&report);
    assert!(init.contains("AWS_ENDPOINT_URL_S3='http://"), "{init}");
    site.run_on(spare, &format!("{} --yes", init.lines().next().unwrap())).code_is(6);
    // The run has recorded a rehearsal, so the original's timeline is open until the user closes it.
    let (_, confirm) = report.split_once("close it: ").expect(&report);
    spare.ssh(&format!("{} --yes && lifeboat status", confirm.lines().next().unwrap()));
    spare.ssh("systemctl is-enabled lifeboat && systemctl is-active lifeboat");
}

#[test]
fn new_host_takes_backups_only_if_the_user_says_that_the_original_is_lost() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).security(Security::Plain).start(&hosts);
    cluster.client().put("key", "first");
    let mut site = Site::protect(hosts, "");
    install(site.hosts.add());
    let new = &site.hosts[1];
    site.hosts[0].ssh("systemctl stop etcd");
    let asked = site.run_on(new, "sh sheet --replaces m1 --original-is-lost").code_is(5);
    asked.stderr_has(&[
        "they may have later data",
        &format!("--lost-hosts {}", site.hosts[0].address()),
    ]);
    site.hosts[0].lose();
    let roll_back = || site.run_on(new, "lifeboat recover rollback --yes").ok();
    let answer = |answer: &str| {
        let sheet = "script -qec 'sh sheet --replaces m1' /dev/null";
        site.run_on(new, &format!("printf '{answer}\\nprod\\n' | {sheet}")).ok().stdout
    };
    let list_secrets = || {
        let patterns = format!("-e AGE-SECRET -e {}", Identity::Admin.secret());
        new.try_ssh(&format!("grep -rl {patterns} /etc/lifeboat")).stdout
    };

    let unasked = site.run_on(new, "sh sheet --replaces m1").code_is(6);
    unasked.stderr_has(&["nobody has confirmed that the original cluster is lost"]);
    assert!(!new.is_active("lifeboat"));
    roll_back();

    assert!(answer("no").contains("because this is a rehearsal"));
    assert!(!new.is_active("lifeboat"));
    roll_back();

    assert!(answer("yes").contains("Protected: prod"));
    assert_eq!(list_secrets().lines().count(), 2);
    roll_back();
    assert_eq!(list_secrets(), "");
}
