//! `lifeboat init` on hosts with systemd. `tools/kube/protect.sh` covers a kubeadm host.

use testbed::{
    Etcd, EtcdOnHosts, Fault, FaultProxy, Host, Hosts, Identity, Run, S3, from_environment, until,
};

use crate::e2e_recover::stripped_binary;

/// Prints everything that `init` could change.
const STATE: &str = "find /etc/lifeboat /etc/systemd/system -path '*lifeboat*' -type f \
    -exec sha256sum {} + | sort; systemctl show -p MainPID,UnitFileState lifeboat";

pub(crate) fn install(host: &Host) {
    std::fs::copy(stripped_binary(), host.path("/usr/local/bin/lifeboat")).unwrap();
}

fn init_command(repo: &str, identity: Identity) -> String {
    let variables = identity.env().into_iter().map(|(name, value)| format!("{name}={value} "));
    format!("{}lifeboat init --repo '{repo}'", variables.collect::<String>())
}

/// Leaves the host as Debian's package does: etcd runs on its defaults, and its user has other IDs.
pub(crate) fn reinstall(host: &Host) {
    host.ssh(
        "systemctl stop etcd && rm -rf /etc/lifeboat /etc/etcd /var/lib/etcd/* \
         /var/lib/lifeboat /etc/systemd/system/etcd.service.d && echo '# defaults' >/etc/default/etcd && \
         groupmod -g 770 etcd && usermod -u 770 etcd && chown etcd: /var/lib/etcd && \
         systemctl daemon-reload && systemctl start etcd",
    );
}

fn list_manifests(host: &Host) -> Vec<serde_json::Value> {
    let listed = host.ssh("lifeboat list --json").json();
    listed["backups"].as_array().unwrap().iter().map(|backup| backup["manifest"].clone()).collect()
}

/// A sheet that release 1.0.0 wrote, with the addresses of these hosts.
fn read_released_sheet(name: &str, hosts: &Hosts) -> String {
    let path = testbed::fixtures::fixture(&format!("recovery-sheets/{name}.txt"));
    let sheet = std::fs::read_to_string(path).unwrap();
    (1..).zip(hosts.iter()).fold(sheet, |sheet, (number, host)| {
        sheet.replace(&format!("192.0.2.{number}"), &host.address().to_string())
    })
}

fn resume_command(sheet: &str) -> &str {
    sheet.trim_end().lines().last().unwrap().trim_start_matches('#')
}

#[test]
fn a_second_host_joins_the_cluster_and_a_second_run_changes_nothing() {
    let hosts = Hosts::start(2);
    let _cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let s3 = S3::start();
    let proxy = FaultProxy::at(hosts.gateway(), s3.endpoint(), |_| Fault::Pass);
    let repo = s3.url_through(&proxy.url(), "etcd");
    let init = |host: &Host, identity: Identity, flags: &str| {
        let run = host.try_ssh(&format!("{} {flags}", init_command(&repo, identity)));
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
    let as_service = "nsenter -m -t $(systemctl show -P MainPID lifeboat) runuser -u lifeboat --";
    first.ssh(&format!("{as_service} touch /var/lib/lifeboat/own"));
    for change in ["touch /var/lib/lifeboat/bin/x", "mv /var/lib/lifeboat/bin /var/lib/lifeboat/x"]
    {
        first.try_ssh(&format!("{as_service} {change}")).code_is(1);
    }
    let set_up = first.ssh(STATE).stdout;
    init(first, Identity::Admin, "--yes").ok().stderr_has(&["nothing to change"]);
    // Another administrator's keys replace those of the service only with --repo.
    let exported = init_command(&repo, Identity::ReadOnly);
    let without_repo = first.ssh(&format!("{} --yes", exported.split(" --repo").next().unwrap()));
    without_repo.stderr_has(&["nothing to change", "keeps its own keys"]);
    init(first, Identity::Admin, "--yes --cluster other").code_is(5);
    init(first, Identity::Admin, "--yes --endpoints https://127.0.0.1:1").code_is(4);
    assert_eq!(first.ssh(STATE).stdout, set_up);

    init(second, Identity::Admin, "--yes").code_is(5).stderr_has(&["another key", "--identity"]);
    second.write("/srv/key.txt", first.ssh("cat /etc/lifeboat/key.txt").stdout);
    let before = list_manifests(first);
    let joined = init(second, Identity::Admin, "--yes --identity /srv/key.txt --json").ok().json();
    assert_eq!(joined["cluster"], "prod");
    // A scheduled backup may have become due on either host.
    let mut new = list_manifests(second);
    new.retain(|manifest| !before.contains(manifest));
    assert!(new.iter().any(|manifest| manifest["host"] == "h2"), "{new:?}");
    assert!(new.iter().filter(|it| it["scheduled_for"].is_null()).count() <= 1, "{new:?}");
    second.ssh("lifeboat status");

    // The sheet must never name a key file that cannot open the backups.
    let (_, other_key) = codec::Identities::generate();
    second.write("/etc/lifeboat/key.txt", other_key.as_bytes());
    init(second, Identity::Admin, "--yes").code_is(5).stderr_has(&["no recipient that matches"]);
}

#[test]
fn init_requires_tags_and_a_host_joins_with_the_writer_key() {
    let hosts = Hosts::start(1);
    let _cluster = EtcdOnHosts::builder(Etcd::V3_5).start(&hosts);
    let host = &hosts[0];
    install(host);
    let init = "lifeboat init --yes --no-service --repo /srv/repo --cluster prod";
    host.ssh(&format!("{init} && lifeboat backup"));
    host.ssh("grep -qx '# lifeboat: require authentication' /etc/lifeboat/key.txt");
    host.ssh("grep -q LIFEBOAT_REQUIRE_AUTHENTICATION=1 /etc/lifeboat/recovery-sheet.txt");
    let recipient = host.ssh("grep -om1 'age1[a-z0-9]*' /etc/lifeboat/lifeboat.yaml").stdout;
    host.ssh("lifeboat init --print-writer-key --identity /etc/lifeboat/key.txt --cluster prod >/srv/writer.txt");

    host.ssh("mv /etc/lifeboat/key.txt /srv && rm -r /etc/lifeboat");
    let without_key = host.try_ssh(&format!("{init} --recipient {}", recipient.trim()));
    without_key.code_is(5).stderr_has(&["--print-writer-key"]);
    host.try_ssh(&format!("{init} --writer-key /srv/writer.txt")).done();
    host.ssh("! grep -rq AGE-SECRET-KEY /etc/lifeboat && lifeboat backup");
    let verified = host.ssh("lifeboat verify --all --identity /srv/key.txt").stdout;
    assert_eq!(verified.matches(", authenticated").count(), 2, "{verified}");
}

/// The prompt holds the second host between its plan and its changes, while the first is set up.
#[test]
fn two_hosts_cannot_both_succeed_with_their_own_keys() {
    let hosts = Hosts::start(2);
    let _cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let s3 = S3::start();
    let proxy = FaultProxy::at(hosts.gateway(), s3.endpoint(), |_| Fault::Pass);
    let init = init_command(&s3.url_through(&proxy.url(), "etcd"), Identity::Admin);
    let (first, second) = (&hosts[0], &hosts[1]);
    install(first);
    install(second);
    second.write("/srv/init", init.as_str());
    std::thread::scope(|scope| {
        let on_terminal =
            "mkfifo /srv/answer && script -qefc 'sh /srv/init' /srv/log <>/srv/answer";
        let held = scope.spawn(|| second.try_ssh(on_terminal));
        let log = || second.try_ssh("cat /srv/log").stdout;
        until("the prompt", || log().contains("Continue?").then_some(()), log);
        let set_up = first.try_ssh(&format!("{init} --yes"));
        second.ssh("echo y >/srv/answer");
        set_up.ok();
        let refused = held.join().unwrap().code_is(5);
        assert!(refused.stdout.contains("with a different key"), "{refused}");
    });
    assert!(!second.is_active("lifeboat"));
}

#[test]
fn existing_backups_are_neither_pruned_nor_hidden_by_an_empty_etcd() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_5).start(&hosts);
    let host = &hosts[0];
    install(host);
    let backup =
        format!("lifeboat backup --repo /srv/old --cluster prod {}", cluster.flags_on_host());
    for number in 0..10 {
        cluster.client().put("key", &number.to_string());
        host.ssh(&backup);
    }
    let key = testbed::generate_age_key().to_public();
    let init = format!("lifeboat init --yes --repo /srv/old --recipient {key}");
    host.try_ssh(&init).code_is(6).stderr_has(&["pruning is disabled", "prod is protected"]);
    assert!(host.ssh("lifeboat list").stdout.lines().count() > 10);
    assert_eq!(host.ssh("ls /etc/lifeboat").stdout, "lifeboat.yaml\nrecovery-sheet.txt\n");

    // The sheet that `init` wrote follows the config file only through another `init`.
    host.ssh("sed -i 's|/srv/old|/srv/earlier|' /etc/lifeboat/recovery-sheet.txt");
    let status = host.try_ssh("lifeboat status").code_is(1).stdout;
    assert!(status.contains("restores from another repository"), "{status}");
    let changed = ["the recovery sheet has changed", "prod is protected"];
    host.try_ssh(&init).code_is(6).stderr_has(&changed);

    // `init` reports the verdict of `status` for all repositories, although the service has no error.
    let second = format!("  - {{name: second, url: /srv/second, recipients: [{key}]}}\n");
    let config = host.ssh("cat /etc/lifeboat/lifeboat.yaml").stdout;
    let config = config.replace("\nrepositories:\n", &format!("\nrepositories:\n{second}"));
    host.write("/etc/lifeboat/lifeboat.yaml", config.replace("[main]", "[main, second]"));
    host.try_ssh(&init).code_is(3).stderr_has(&["/srv/second would get no more backups"]);
    host.ssh("lifeboat init --yes").stderr_has(&changed);
    // The service may take another backup at any time. The date keeps this one the latest.
    let damaged = "/srv/second/prod/snapshots/00000000000000000011-29990101T000000Z";
    host.ssh(&format!("mkdir {damaged} && echo x >{damaged}/manifest.json"));
    let init_main = host.try_ssh("LIFEBOAT_REPO=/srv/old lifeboat init --yes").code_is(6);
    init_main.stderr_has(&["nothing to change", "prod is NOT PROTECTED"]);

    host.ssh("systemctl stop lifeboat etcd && rm -r /etc/lifeboat /var/lib/etcd/*/member");
    host.ssh("systemctl start etcd");
    host.try_ssh(&init).code_is(5).stderr_has(&["restore it first"]);
}

#[test]
fn released_sheet_restores_a_host_that_has_lost_everything() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_5).start(&hosts);
    let host = &hosts[0];
    install(host);
    const ENCRYPTION: &str = "# kind: EncryptionConfiguration\n# - secret: older\n";
    host.write("/etc/etcd/pki/keys.yaml", ENCRYPTION);
    host.ssh("lifeboat init --yes --no-service --repo '/srv/etcd backups'");
    // A scheduled backup would leave no history for the base below.
    host.ssh("sed -i 's/^    schedule: .*/    schedule: 0 0 29 2 */' /etc/lifeboat/lifeboat.yaml");
    let init = host.ssh("lifeboat init --yes");
    init.stderr_has(&["/srv/etcd backups is on etcd's own disk"]);
    let sheet = read_released_sheet("one-member", &hosts);
    host.write("/srv/sheet", &sheet);
    cluster.client().put("only-in-history", "1");
    let keys = cluster.client().keys_at(cluster.client().revision());
    let is_recorded = || host.try_ssh("lifeboat log history | grep only-in-history").stdout;
    until("history", || (!is_recorded().is_empty()).then_some(()), || host.journal("lifeboat"));

    // A stopping capture records the hash that a base needs. The base has no files of its own.
    host.ssh("systemctl stop lifeboat && lifeboat history base | grep ^created");

    host.ssh("cp /etc/lifeboat/key.txt /srv");
    reinstall(host);
    host.write("/etc/etcd/pki/ca.pem", "another CA\n");
    host.write("/etc/etcd/pki/keys.yaml", format!("{ENCRYPTION}# - secret: newer\n"));
    // Without the key, nothing after the first command may run.
    let started = host.active_since("etcd");
    host.try_ssh("sh /srv/sheet").code_is(2);
    let plan = host.try_ssh("cd /srv && sh sheet --dry-run").ok();
    assert!(plan.stdout.contains("revision") && !plan.stdout.starts_with('{'), "{}", plan.stdout);
    assert_eq!(host.active_since("etcd"), started);

    // No backup has this drop-in, so it stays, and keeps etcd on the package's defaults.
    let drop_in = "/etc/systemd/system/etcd.service.d/z.conf";
    host.write(drop_in, "[Service]\nEnvironmentFile=\nExecStart=\nExecStart=/usr/bin/etcd\n");
    host.try_ssh("cd /srv && WAIT_SECONDS=0 sh sheet").code_is(1).stderr_has(&[
        "the included files are those of backup",
        "replaced /etc/default/etcd",
        "replaced /etc/etcd/pki/ca.pem",
        "kept /etc/etcd/pki/keys.yaml",
        "etcd does not serve the restored revision",
    ]);
    host.ssh("grep -q another /var/backups/lifeboat-*/etc/etcd/pki/ca.pem");
    host.ssh(&format!("grep -q newer /etc/etcd/pki/keys.yaml && rm {drop_in}"));

    host.ssh("cd /srv && sh sheet");
    cluster.client().put("after-the-restore", "1");
    let revision = cluster.client().revision();
    let repeated = host.ssh("cd /srv && sh sheet");
    assert!(!repeated.stderr.contains("replaced /"), "{repeated}");
    assert!(cluster.client().revision() > revision);
    assert_eq!(cluster.client().keys_at(cluster.client().revision()), keys);
    host.ssh(&format!("cd /srv && {} && lifeboat status", resume_command(&sheet)));
    assert_eq!(host.ssh("stat -c %a / /etc /etc/default").stdout, "755\n755\n755\n");
    assert_eq!(host.ssh("ls /srv").stdout, "etcd backups\nkey.txt\nsheet\n");
}

#[test]
fn released_sheet_restores_three_lost_hosts() {
    let hosts = Hosts::start(3);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let s3 = S3::start();
    let proxy = FaultProxy::at(hosts.gateway(), s3.endpoint(), |_| Fault::Pass);
    let repo = s3.url_through(&proxy.url(), "etcd");
    let init = init_command(repo.split('?').next().unwrap(), Identity::Admin);
    let credentials = Identity::Admin.env().into_iter();
    let credentials: String = credentials.map(|(name, it)| format!("{name}={it} ")).collect();
    cluster.client().put("key", "1");
    let keys = cluster.client().keys_at(cluster.client().revision());
    let key = codec::Identities::generate().1;
    let mut backups = Vec::new();
    for host in hosts.iter() {
        install(host);
        host.write("/srv/key.txt", key.as_bytes());
        let endpoint = proxy.url();
        let flags = "--yes --no-service --identity /srv/key.txt";
        host.ssh(&format!("AWS_ENDPOINT_URL={endpoint} {init} {flags}"));
        let backup = host.ssh("lifeboat backup --json").json();
        backups.push(backup["results"][0]["name"].as_str().unwrap().to_owned());
    }
    let sheet =
        read_released_sheet("three-members", &hosts).replace("http://s3.example", &proxy.url());
    for host in hosts.iter() {
        reinstall(host);
        host.write("/srv/sheet", &sheet);
    }

    std::fs::write(hosts.folder().join("key.txt"), key.as_bytes()).unwrap();
    let recover = || {
        let mut shell = hosts.admin_shell(&sheet);
        shell.args(["--yes", "--agent"]).arg(hosts.lifeboat_launcher());
        Run::of(shell.envs(Identity::Admin.env()))
    };
    recover().code_is(1).stderr_has(&["needs step 1", "/etc/etcd/pki/ca.pem"]);

    // No backup is from this host name, so the files are those of the backup that is named.
    let files = |backup: &str| format!("cd /srv && {credentials}sh sheet files --at {backup}");
    let renamed = format!("unshare -u sh -c 'hostname other && {}'", files(&backups[1]));
    let other = format!("the files of the host at {}", hosts[1].address());
    hosts[0].try_ssh(&renamed).code_is(1).stderr_has(&[&other]);
    assert!(hosts[0].is_active("etcd") && !hosts[0].path("/etc/etcd").exists());

    for host in hosts.iter() {
        host.ssh(&format!("cd /srv && {credentials}sh sheet files"));
    }
    recover().ok();
    assert_eq!(cluster.client().keys_at(cluster.client().revision()), keys);
    let resume = resume_command(&sheet);
    hosts[0].ssh(&format!("cd /srv && {credentials}{resume} --no-service && lifeboat backup"));
}

#[test]
fn first_and_scheduled_drills_pass_in_the_sandbox() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let host = &hosts[0];
    install(host);
    let api_server = from_environment("LIFEBOAT_KUBE_ASSETS").join("kube-apiserver");
    std::fs::copy(api_server, host.path("/usr/local/bin/kube-apiserver")).unwrap();
    let namespace = r#"{"kind":"Namespace","apiVersion":"v1","metadata":{"name":"default"}}"#;
    cluster.client().put("/registry/namespaces/default", namespace);
    let init = host.ssh("lifeboat init --yes --repo /srv/backups 2>&1");
    for part in ["repository /srv/backups", "recovery time", "sheet is in /etc/", "own disk"] {
        assert!(init.stdout.contains(part), "{part} not in\n{init}");
    }
    assert!(init.stdout.lines().count() <= 25, "{init}");
    // The sheet is in its file, and a redirection still saves it.
    let saved = host.ssh("lifeboat init --yes >/srv/sheet && cat /srv/sheet").stdout;
    assert_eq!(saved, host.ssh("cat /etc/lifeboat/recovery-sheet.txt").stdout + "\n");
    let read_drill = || host.ssh("lifeboat status --json").json()["clusters"][0]["drill"].clone();
    let first = read_drill();
    assert!(first["recovery_seconds"].is_number(), "{first}");
    host.ssh(
        "sed -i 's|best-effort: true|kube-apiserver: kube-apiserver|' /etc/lifeboat/lifeboat.yaml",
    );
    let check = host.ssh("lifeboat config check");
    assert!(check.stdout.contains("next drill") && !check.stderr.contains("drill"), "{check}");
    host.ssh("systemctl reload lifeboat");
    let result = || Some(read_drill()).filter(|drill| *drill != first)?["passed"].as_bool();
    let journal = || host.journal("lifeboat");
    assert!(until("the drill", result, journal), "{}", journal());
}

#[test]
fn first_drill_that_cannot_run_is_explained_and_leaves_the_cluster_protected() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    let host = &hosts[0];
    install(host);
    // etcd keeps running, but its binary is no longer there.
    host.ssh(&format!("mount -t tmpfs none $(dirname {})", cluster.server_on_host()));
    let init = host.ssh("lifeboat init --yes --repo /srv/backups");
    init.stderr_has(&[
        "note: no drill: the drill needs etcd 3.6",
        "to enable drills",
        "is protected",
    ]);
    let check = host.try_ssh("lifeboat config check");
    assert!(check.stdout.contains("is valid") && !check.stderr.contains("drill"), "{check}");
    let status = &host.ssh("lifeboat status --json").json()["clusters"][0];
    assert!(status["drill"].is_null(), "{status}");
    assert!(!status["attention"].to_string().contains("drill"), "{status}");
}
