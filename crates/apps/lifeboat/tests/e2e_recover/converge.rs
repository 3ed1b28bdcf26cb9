//! `lifeboat init` on a host that is already set up, or that shares its repository.

use crate::e2e_recover::init::install;
use codec::Identities;
use testbed::{Etcd, EtcdOnHosts, Fault, FaultProxy, Hosts, Identity, S3, until};

const CONFIG: &str = "/etc/lifeboat/lifeboat.yaml";
const FILES: &str = "sha256sum /etc/lifeboat/* /etc/systemd/system/lifeboat.service.d/*";

#[test]
fn changed_settings_are_applied_and_manual_ones_survive() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let host = &hosts[0];
    install(host);
    let s3 = S3::start();
    let proxy = FaultProxy::at(hosts.gateway(), s3.endpoint(), |_| Fault::Pass);
    let bucket = s3.url_through(&proxy.url(), "etcd");
    for (name, identity) in [("admin", Identity::Admin), ("reader", Identity::ReadOnly)] {
        let id = identity.access_key();
        let secret = identity.secret();
        let keys = format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}\n");
        host.write(&format!("/srv/{name}"), keys);
    }
    let [_, _, leaves] = ["old", "new", "leaves"].map(|name| {
        let (identities, text) = Identities::generate();
        host.write(&format!("/srv/{name}.txt"), text.as_bytes());
        identities.recipients().keys().remove(0)
    });
    let init = |flags: &str| {
        let run = host.try_ssh(&format!("cd /srv && lifeboat init --yes --json {flags}"));
        for secret in [Identity::Admin.secret(), Identity::ReadOnly.secret(), "AGE-SECRET"] {
            assert!(!run.stdout.contains(secret) && !run.stderr.contains(secret), "{run}");
        }
        run
    };

    // etcd starts only once `init` waits for it.
    let gate = "[Service]\nExecStartPre=sh -c 'until [ -e /srv/go ]; do sleep 0.1; done'\n";
    host.write("/etc/systemd/system/etcd.service.d/gate.conf", gate);
    host.ssh("systemctl stop etcd && systemctl daemon-reload && systemctl start --no-block etcd");
    std::thread::scope(|scope| {
        let flags = format!("--repo /srv/a --identity old.txt --recipient {leaves} 2>log");
        let first = scope.spawn(move || init(&flags));
        let log = || host.try_ssh("cat /srv/log").stdout;
        until("the wait", || log().contains("for etcd to start").then_some(()), log);
        host.ssh("touch /srv/go");
        assert_eq!(first.join().unwrap().code, Some(0), "{}", log());
    });
    let manual = "# ours\nhooks:\n  - {on: [failure], command: [/bin/true]}\n";
    host.write(CONFIG, host.ssh(&format!("cat {CONFIG}")).stdout + manual);
    host.ssh("cp -p /etc/etcd/pki/ca.pem /etc/etcd/pki/renewed.pem");

    let wanted = format!(
        "--repo /srv/a --repo '{bucket}' --credentials-file admin --identity old.txt \
         --schedule '0 0 29 2 *' --cacert /etc/etcd/pki/renewed.pem"
    );
    let changed = init(&wanted).ok().stderr_has(&["- ", &leaves, "renewed.pem", "0 0 29 2"]);
    assert_eq!(changed.json()["changed"], true);
    assert_eq!(init(&wanted).ok().json()["changed"], false);
    let config = host.ssh(&format!("cat {CONFIG}")).stdout;
    assert!(config.ends_with(manual) && !config.contains(&leaves), "{config}");
    cluster.client().put("later", "1");
    host.ssh("lifeboat backup --wait 5m");
    let get = |key: &str| {
        host.try_ssh(&format!("lifeboat inspect get later --repo /srv/a --identity /srv/{key}.txt"))
    };
    get("old").ok();
    assert_ne!(get("leaves").code, Some(0));

    let files = host.ssh(FILES).stdout;
    init("--credentials-file reader").code_is(1).stderr_has(&["the setup was undone"]);
    init("--repo /srv/a").code_is(3).stderr_has(&["no more backups", "--accept-loss"]);
    init("--keep-last 1").code_is(3).stderr_has(&["deletes existing backups"]);
    init(&format!("--recipient {leaves}")).code_is(5).stderr_has(&["--writer-key"]);
    host.ssh("lifeboat init --print-writer-key >/srv/writer.txt");
    init("--writer-key writer.txt").code_is(3).stderr_has(&["only copy of the private key"]);
    assert_eq!(host.ssh(FILES).stdout, files);

    // The old private key stays for the old backups, and is no recipient any more.
    init("--repo /srv/a --identity new.txt --accept-loss").code_is(6).stderr_has(&["is protected"]);
    assert_eq!(init("--identity /etc/lifeboat/key.txt").ok().json()["changed"], false);
    host.ssh("lifeboat verify --all && ! ls /etc/lifeboat/*access-key*");

    init("--no-prune --keep-last 1 --no-service").ok().stderr_has(&["prune: false"]);
    init("--prune").code_is(3).stderr_has(&["deletes existing backups"]);

    assert_eq!(init("--uninstall").ok().json()["changed"], true);
    assert_eq!(host.ssh("ls /etc/lifeboat").stdout, "key.txt\nrecovery-sheet.txt\n");
    assert!(!host.is_active("lifeboat") && host.path("/srv/a/lifeboat.json").exists());
    assert_eq!(init("--uninstall").ok().json()["changed"], false);
}

#[test]
fn second_host_takes_the_user_id_of_the_share() {
    let hosts = Hosts::builder().with_share().start(2);
    let _cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let first = &hosts[0];
    let second = &hosts[1];
    let (identities, _) = Identities::generate();
    let key = identities.recipients().keys().remove(0);
    let init = format!("lifeboat init --yes --repo /mnt/backups/etcd --recipient {key}");
    hosts.iter().for_each(install);
    first.ssh("useradd --system --user-group --uid 900 lifeboat");
    second.ssh(
        "useradd --system --user-group --uid 901 lifeboat && useradd --system --uid 900 other",
    );
    first.ssh(&init);
    second.try_ssh(&init).code_is(5).stderr_has(&["user ID 900", "chown -R 60879"]);

    first.ssh("systemctl stop lifeboat && chown -R 60879 /mnt/backups/etcd");
    for host in hosts.iter() {
        host.ssh(&init).stderr_has(&["change the ID of the user lifeboat", "is protected"]);
    }
}
