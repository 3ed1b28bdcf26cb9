//! `recover` on k3s and RKE2 servers, with the stand-in `k3s.sh` under a real systemd.

use crate::e2e_recover::sheet::Site;
use testbed::{Etcd, EtcdOnHosts, Host, Hosts, Run};

const CONFIG: &str = "/etc/rancher/k3s/config.yaml";
const START: &str =
    "set -e; tls=/var/lib/rancher/k3s/server/tls/etcd; mkdir -p $tls; cd /etc/etcd/pki
    cp ca.pem $tls/server-ca.crt
    for name in server client; do cp $name.pem $tls/$name.crt; cp $name-key.pem $tls/$name.key; done
    systemctl enable --now k3s";

fn install_k3s(host: &Host) {
    let (etcd, address) = (Etcd::V3_6.folder_on_host(), host.address());
    host.write("/opt/k3s-stand-in", format!("PATH={etcd}:$PATH address={address}\n"));
    host.write("/usr/local/bin/k3s", include_str!("k3s.sh"));
    host.ssh("chmod +x /usr/local/bin/k3s && systemctl mask --now etcd");
}

/// Each server joins the one before it, by a flag of its unit.
fn start_servers() -> (EtcdOnHosts, Site) {
    let hosts = Hosts::start(3);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).lay_out(&hosts);
    let mut join = String::new();
    for host in hosts.iter() {
        install_k3s(host);
        host.write(CONFIG, "token: first\nhttps-listen-port: 7443\n");
        host.write(
            "/etc/systemd/system/k3s.service",
            format!(
                "[Install]\nWantedBy=multi-user.target\n[Service]\nType=notify\nNotifyAccess=all\n\
             ExecStart=/usr/local/bin/k3s \\\n  server \\\n  {join} \\\n\n"
            ),
        );
        host.ssh(START);
        join = format!("'--server=https://{}:7443'", host.address());
    }
    cluster.client().put("key", "backed up");
    (cluster, Site::protect(hosts, ""))
}

fn read_key(cluster: &EtcdOnHosts, index: usize) -> String {
    cluster.client().try_etcdctl_at(index, ["get", "key", "--print-value-only"]).ok().stdout
}

#[test]
fn k3s_returns_to_before_a_token_rotation_and_onto_blank_hosts() {
    let (cluster, site) = start_servers();
    site.on_all("systemctl stop lifeboat");
    cluster.client().etcdctl(["del", "--prefix", "/bootstrap/"]);
    cluster.client().put("key", "later");
    // No backup has this file, so installing the earlier files leaves the new token configured.
    site.on_all(&format!(
        "mkdir {CONFIG}.d && echo 'token: first-2' >{CONFIG}.d/new.yaml && systemctl restart k3s"
    ));
    let list_files = || {
        site.hosts[1]
            .ssh(
                "find /etc/rancher /var/lib/rancher/k3s/server/t* -type f | sort | xargs sha256sum",
            )
            .stdout
    };
    let files = list_files();

    site.recover("--dry-run").ok();
    assert_eq!(read_key(&cluster, 0), "later\n");
    let run = site.recover_to_protected("--allow-healthy");
    assert!(run.stdout.contains("3 members healthy") && run.stdout.contains("matching the backup"));
    run.stderr_has(&["only against a stand-in", "zz-lifeboat-token.yaml overrides it"]);
    site.hosts[2].ssh("systemctl restart k3s");
    assert_eq!(read_key(&cluster, 2), "backed up\n");

    // With the store's credentials, it records that the old data is not a loss.
    let mut rollback = site.hosts.admin_shell("lifeboat recover rollback --yes");
    Run::of(rollback.envs(testbed::Identity::Admin.env())).ok();
    assert_eq!((read_key(&cluster, 1), list_files()), ("later\n".to_owned(), files));

    site.hosts[0].ssh("lifeboat backup --wait 5m");
    site.replace_hosts();
    site.recover("").code_is(1).stderr_has(&["/usr/local/bin/k3s is not installed"]);
    site.hosts.iter().for_each(install_k3s);
    site.recover_to_protected("--original-is-lost");
    assert_eq!(read_key(&cluster, 2), "later\n");
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn k3s_offers_and_restores_the_data_of_a_survivor() {
    let (cluster, site) = start_servers();
    site.on_all("systemctl stop lifeboat");
    cluster.client().put("key", "later");
    assert_eq!(read_key(&cluster, 2), "later\n");
    // The third server's unit joins the second, which stays lost.
    site.hosts.replace(1);
    site.hosts[0].ssh("systemctl stop k3s && rm -r /var/lib/rancher/k3s/server/db");
    let hosts = format!("--discover {},{}", site.hosts[0].address(), site.hosts[2].address());
    let plan = site.recover(&format!("{hosts} --dry-run")).ok();
    assert!(plan.stdout.contains("From      h3's data"), "{plan}");
    let run = site.recover(&hosts).ok();
    assert!(run.stdout.contains("2 members healthy"), "{run}");
    assert_eq!(read_key(&cluster, 0), "later\n");
}

#[test]
fn rke2_recovery_stops_only_the_control_plane_and_creates_the_cis_user() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).lay_out(&hosts);
    let host = &hosts[0];
    let as_rke2 = |text: &str| text.replace("rancher/k3s", "rancher/rke2").replace("K3S", "RKE2");
    install_k3s(host);
    host.write_script("/usr/local/bin/rke2", &as_rke2(include_str!("k3s.sh")));
    host.write(&as_rke2(CONFIG), "token: first\nprofile: cis\n");
    // As on RKE2, etcd outlives the unit.
    host.write(
        "/etc/systemd/system/rke2-server.service",
        "[Install]\nWantedBy=multi-user.target\n[Service]\nType=notify\nNotifyAccess=all\n\
         KillMode=process\nKillSignal=SIGKILL\nEnvironment=FILE_HASH=1\n\
         ExecStart=/usr/local/bin/rke2 server\n",
    );
    host.ssh(&as_rke2(START).replace("k3s", "rke2-server"));
    cluster.client().put("key", "backed up");
    let site = Site::protect(hosts, "");
    let host = &site.hosts[0];
    host.ssh("systemctl stop lifeboat && userdel etcd");
    cluster.client().put("key", "later");
    let pods = [
        ("kube-controller-manager", "-E FILE_HASH=1", false),
        ("cloud-controller-manager", "-E FILE_HASH=1", false),
        ("kube-proxy", "-E FILE_HASH=1", true),
        // Workloads with the names of control plane components.
        ("kube-scheduler", "", true),
        ("kube-apiserver", "-E FILE_HASH=1 unshare --net", true),
    ];
    for (name, options, _) in pods {
        host.ssh(&format!(
            "cp /bin/sleep /srv/{name} && systemd-run -u pod-{name} {options} /srv/{name} infinity"
        ));
    }

    site.recover_to_protected("--allow-healthy");
    assert_eq!(read_key(&cluster, 0), "backed up\n");
    host.ssh("lifeboat recover rollback --yes");
    assert_eq!(read_key(&cluster, 0), "later\n");
    for (name, _, survives) in pods {
        assert_eq!(host.is_active(&format!("pod-{name}")), survives, "{name}");
    }
}

#[test]
fn doctor_names_the_way_from_sqlite_to_etcd() {
    let hosts = Hosts::start(1);
    let host = &hosts[0];
    install_k3s(host);
    host.install_lifeboat();
    host.write(
        "/etc/systemd/system/k3s.service",
        "[Service]\nExecStart=/usr/local/bin/k3s server\n",
    );
    host.write("/var/lib/rancher/k3s/server/db/state.db", "SQLite format 3\0");
    host.ssh("systemctl daemon-reload");
    let run = host.try_ssh("lifeboat doctor --command-timeout 120s").code_is(2);
    run.stderr_has(&["runs k3s with SQLite", "cluster-init: true"]);
}
