//! Each platform's restore procedure, from the inventories of its hosts.

use super::*;
use crate::platform::{ExportSource, OtherDatastore, Procedure, ProcedureInput};
use std::process::Command;

fn install(host: &str, sections: &[(&str, &str)]) -> Installation {
    examine_host(host, &tests::answer(sections)).installations.remove(0)
}

/// Checks that the procedure has these texts in this order, and only valid shell code.
#[track_caller]
fn check(hosts: Vec<Installation>, texts: &[&str]) -> String {
    let source = ExportSource { flags: "--repo r".to_owned(), ..ExportSource::default() };
    let procedure =
        Procedure::new(&ProcedureInput::for_hosts(hosts, source, Default::default()).unwrap());
    for commands in procedure.steps.iter().flat_map(|step| &step.commands) {
        let parsed = Command::new("sh").args(["-n", "-c", &commands.script]).status();
        assert!(parsed.unwrap().success(), "{}", commands.script);
    }
    let text = procedure.to_text();
    let mut rest = text.as_str();
    for wanted in [&["has not been run against"], texts, &["Resume the backups"]].concat() {
        rest = rest.split_once(wanted).unwrap_or_else(|| panic!("no {wanted:?} in\n{text}")).1;
    }
    text
}

#[test]
fn k3s_is_reset_on_the_server_that_joins_no_other_with_its_own_settings() {
    let unit = "[Service]\nEnvironmentFile=-/etc/k3s.env\nEnvironmentFile=-/missing\n\
        ExecStart=/opt/bin/k3s server --cluster-init --token -hunter2 -t=hunter2 -d '/my data' \
        --agent-token=hunter2 --etcd-s3 --etcd-s3-secret-key hunter2 --node-ip 10.0.0.1";
    let server = |host, variables| {
        install(host, &[("unit k3s-a.service", unit), ("variables /etc/k3s.env", variables)])
    };
    let hosts = vec![server("a;b", "K3S_URL=https://lb:6443"), server("s2", ""), server("s3", "")];
    let text = check(
        hosts,
        &[
            "lifeboat export export/snapshot.db --format k3s",
            "| ssh s2 'sudo tar",
            "On s2, a;b, s3, as root:",
            "systemctl stop k3s-a",
            "-T '/my data/server/db' '/my data/server/db'.old",
            ". /etc/k3s.env",
            "/opt/bin/k3s server --cluster-init --node-ip 10.0.0.1 --data-dir '/my data' \\",
            "a;b joins https://lb:6443",
            "s3 has no `server:`",
        ],
    );
    assert!(!text.contains("hunter2") && !text.contains("/missing"), "{text}");
}

#[test]
fn rke2_is_read_from_its_config_files_and_its_pods_are_stopped() {
    let config = "data-dir: /old\n  \"data-dir\": \"/data\",\n\"server\": https://lb:9345 # VIP";
    let host = install(
        "s1",
        &[
            ("unit rke2-server.service", "[Service]\nExecStart=/opt/rke2/bin/rke2 server"),
            ("platform /etc/rancher/rke2/config.yaml", config),
        ],
    );
    assert_eq!(host.join.as_deref(), Some("https://lb:9345"));
    check(
        vec![Installation::new(Platform::Rke2, "lost"), host],
        &[
            "for lost: they are assumed",
            "RKE2_DATA_DIR=/data /opt/rke2/bin/rke2-killall.sh",
            "RKE2_TOKEN_FILE=",
            "rke2 server --data-dir /data --server= ",
            "lost needs `server:` (port 9345",
        ],
    );
}

#[test]
fn k0s_controllers_rejoin_with_a_new_token() {
    let controller = |host, flags| {
        let unit = format!("[Service]\nExecStart=/bin/k0s controller --data-dir=/k {flags}");
        install(host, &[("unit k0scontroller.service", &unit)])
    };
    check(
        vec![controller("c 2", "--token-file=/t"), controller("c1", "-d -c /c.yaml")],
        &[
            "--format k0s",
            "-T /k/etcd /k/etcd.old",
            "/bin/k0s restore /var/lib/lifeboat-restore/k0s.tar.gz --data-dir /k",
            "[ -e /c.yaml ]",
            "ssh c1 'sudo /bin/k0s token create --role controller",
            "ssh 'c 2' 'sudo install -D -m 600 /dev/stdin /t'",
            "test -s /t && systemctl start k0scontroller",
        ],
    );
}

#[test]
fn the_other_platforms_keep_the_old_data_before_they_restore() {
    let host = |name: &str| vec![install("h", &[("system", &format!("platform={name}"))])];
    check(host("talos"), &["--format talos", "copy /var/lib/etcd", "reset", "--recover-from"]);
    check(
        host("openshift"),
        &["disable-etcd.sh", "etcd.old", "cluster-restore.sh /var/lib/lifeboat-restore/backup"],
    );
    check(host("microk8s"), &["lifeboat restore", "snap stop", "run/etcd.old", "snap start"]);
    let pod = |name: &str| {
        format!(
            "spec:\n  containers:\n  - image: x/etcd-manager:v3\n    name: m\n    command:\n    - sh\n    - -c\n    - exec /etcd-manager --backup-store=gs://b/etcd/{name} --v=6"
        )
    };
    let kops = install("h", &[("pod /events", &pod("events")), ("pod /main", &pod("main"))]);
    let store = "--backup-store=gs://b/etcd/main";
    check(vec![kops], &["list-backups", "gcloud storage cp", store, "restore-backup", "crictl"]);
}

#[test]
fn other_datastores_are_named() {
    let datastore = |sections: &[(&str, &str)]| install("h", sections).other_datastore;
    let k3s = ("unit k3s.service", "[Service]\nExecStart=/bin/k3s server");
    let k0s = ("unit k0scontroller.service", "[Service]\nExecStart=/bin/k0s controller");
    let sqlite = ("dir /var/lib/rancher/k3s/server/db", "sqlite=yes");
    let etcd = ("dir /var/lib/rancher/k3s/server/db/etcd", "member=yes");
    let external = ("platform /etc/rancher/k3s/config.yaml", "datastore-endpoint: (redacted)");
    assert_eq!(datastore(&[k3s, sqlite]), Some(OtherDatastore::Sqlite));
    assert_eq!(datastore(&[k3s, sqlite, etcd]), None);
    assert_eq!(datastore(&[k3s, external]), Some(OtherDatastore::External));
    assert_eq!(
        datastore(&[k0s, ("dir /var/lib/k0s/db", "sqlite=yes")]),
        Some(OtherDatastore::Sqlite)
    );
    let microk8s = install("h", &[("system", "platform=microk8s\ndqlite=yes")]);
    assert!(microk8s.explain_other_datastore().unwrap().1.contains("dbctl restore"));
}
