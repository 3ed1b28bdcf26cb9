//! The recovery sheet, and `recover` without a cluster file, on hosts with systemd.

use crate::e2e_recover::init::{install, reinstall};
use std::process::Command;
use testbed::{
    Etcd, EtcdOnHosts, Fault, FaultProxy, Host, Hosts, Identity, Run, S3, Security, UnitStyle,
    sample_or_exhaustive,
};

/// Prints everything that a rollback must put back.
const STATE: &str = "find /etc/etcd /etc/default/etcd /etc/systemd/system/etcd.* /var/lib/etcd/m1/member \
    -type f -exec sha256sum {} + -exec stat -c '%n %a %U' {} + | sort";

/// Hosts that back up to S3, and an administrator who has the sheet and the key.
pub(crate) struct Site {
    proxy: FaultProxy,
    s3: S3,
    pub(crate) hosts: Hosts,
    key: String,
    sheet: String,
}

impl Site {
    /// Runs `init` on every host. Only the environment names the store's server.
    pub(crate) fn protect(hosts: Hosts, flags: &str) -> Self {
        let s3 = S3::start();
        let proxy = FaultProxy::at(hosts.gateway(), s3.endpoint(), |_| Fault::Pass);
        let key = codec::Identities::generate().1.to_string();
        let mut site = Self { proxy, s3, hosts, key, sheet: String::new() };
        let (endpoint, url) = (site.proxy.url(), site.s3.url_through(&site.proxy.url(), "etcd"));
        let repo = url.split('?').next().unwrap();
        for host in site.hosts.iter() {
            install(host);
            let init = format!(
                "AWS_ENDPOINT_URL={endpoint} lifeboat init --yes --repo {repo} --cluster prod --identity key.txt {flags}"
            );
            assert_eq!(site.run_on(host, &init).ok().stdout.lines().count(), 1);
        }
        site.sheet = site.hosts[0].ssh("cat /etc/lifeboat/recovery-sheet.txt").stdout;
        assert!(!site.sheet.contains(Identity::Admin.secret()), "{}", site.sheet);
        site
    }

    /// Runs a command next to `sheet` and `key.txt`, with the store's credentials.
    pub(crate) fn run_on(&self, host: &Host, command: &str) -> Run {
        host.write("/srv/sheet", &self.sheet);
        host.write("/srv/key.txt", &self.key);
        let variables = Identity::Admin.env().into_iter().map(|(name, it)| format!(" {name}={it}"));
        host.try_ssh(&format!("export{}; cd /srv; {command}", variables.collect::<String>()))
    }

    /// Runs the sheet on the only host, or else on the administrator's machine.
    pub(crate) fn recover(&self, arguments: &str) -> Run {
        let run = match &self.hosts[..] {
            [only] => self.run_on(only, &format!("sh sheet {arguments}")),
            _ => Run::of(&mut self.admin_sheet(arguments)),
        };
        println!("{run}");
        let text = format!("{}{}", run.stdout, run.stderr);
        for secret in [Identity::Admin.secret(), "AGE-SECRET", "PRIVATE KEY"] {
            assert!(!text.contains(secret), "{run}");
        }
        run
    }

    fn admin_sheet(&self, arguments: &str) -> Command {
        std::fs::write(self.hosts.folder().join("key.txt"), &self.key).unwrap();
        let mut shell = self.hosts.admin_shell(&self.sheet);
        shell
            .args(arguments.split_whitespace())
            .args(["--yes", "--agent"])
            .arg(self.hosts.lifeboat_launcher());
        shell.envs(Identity::Admin.env());
        shell
    }

    #[track_caller]
    pub(crate) fn recover_to_protected(&self, arguments: &str) -> Run {
        let run = self.recover(arguments).ok();
        assert!(run.stdout.ends_with("Protected: prod\n"), "{run}");
        self.on_all("systemctl is-active lifeboat && lifeboat status");
        run
    }

    #[track_caller]
    pub(crate) fn on_all(&self, command: &str) {
        for host in self.hosts.iter() {
            host.ssh(command);
        }
    }

    pub(crate) fn replace_hosts(&self) {
        for (index, host) in self.hosts.iter().enumerate() {
            self.hosts.replace(index);
            install(host);
        }
    }
}

fn read_key(cluster: &EtcdOnHosts) -> String {
    cluster.client().etcdctl(["get", "key", "--print-value-only"]).stdout.trim().to_owned()
}

fn recover_each_disaster(count: u8, style: UnitStyle) {
    let hosts = Hosts::start(count);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).style(style).start(&hosts);
    cluster.client().put("key", "first");
    let site = Site::protect(hosts, "");
    let first = &site.hosts[0];
    site.recover("").code_is(5).stderr_has(&["the cluster is healthy"]);

    first.ssh("lifeboat backup --wait 5m && lifeboat keep latest --as before-upgrade");
    let [old, new] = [Etcd::V3_6, Etcd::V3_7].map(Etcd::folder_on_host);
    site.on_all(&format!(
        "grep -rl {old} /etc/systemd/system/etcd.* /etc/default/etcd | xargs sed -i 's|{old}|{new}|' && \
         systemctl daemon-reload && systemctl restart etcd"
    ));
    cluster.wait_until_healthy();
    cluster.client().put("key", "upgraded");
    // The pin must also keep the other hosts' earlier files.
    site.on_all("lifeboat backup --wait 5m && systemctl stop lifeboat");
    first.ssh("lifeboat prune --keep-last 1");
    site.recover_to_protected("--at before-upgrade --allow-healthy");
    assert_eq!(read_key(&cluster), "first");
    site.on_all(&format!("pgrep -f ^{old}/etcd"));

    cluster.client().put("key", "only in history");
    first.ssh("lifeboat history mark stored --wait 2m");
    site.on_all("systemctl stop etcd && shred -n 1 -s 64K /var/lib/etcd/m?/member/snap/db");
    site.recover_to_protected("");
    assert_eq!(read_key(&cluster), "only in history");

    // The emptied etcd has other member IDs than the recovered one, and clients write to it.
    site.on_all("systemctl stop lifeboat etcd && rm -r /var/lib/etcd/m?/member");
    site.on_all("systemctl start --no-block etcd");
    cluster.wait_until_healthy();
    cluster.client().put("key", "emptied");
    site.recover_to_protected("");
    assert_eq!(read_key(&cluster), "only in history");

    site.replace_hosts();
    assert!(site.recover("--dry-run --verbose").ok().stdout.contains("--original-is-lost"));
    site.on_all("test ! -e /etc/etcd && test ! -e /etc/lifeboat");
    site.recover_to_protected("--original-is-lost").stderr_has(&["built for etcd 3.6"]);
    assert_eq!(read_key(&cluster), "only in history");
    site.on_all("systemctl is-enabled etcd && ! grep -rE 'AGE-SECRET|PRIVATE KEY' /var/lib/lifeboat/recover");
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn sheet_recovers_one_member_from_each_disaster() {
    recover_each_disaster(1, UnitStyle::ConfigFile);
}

#[test]
fn sheet_recovers_three_members_from_each_disaster() {
    recover_each_disaster(3, UnitStyle::EnvironmentFile);
}

#[test]
fn sheet_replaces_the_files_of_a_reinstalled_host() {
    const KEYS: &str = "# kind: EncryptionConfiguration\n# - secret: older\n";
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_5).start(&hosts);
    cluster.client().put("key", "first");
    hosts[0].write("/etc/etcd/pki/keys.yaml", KEYS);
    hosts[0].write("/opt/linked/it's $(here)", "linked");
    hosts[0].ssh("echo ETCD_FORCE_NEW_CLUSTER=true >>/etc/default/etcd");
    hosts[0].ssh("ln -s /opt/linked /etc/etcd/pki/more");
    let site = Site::protect(hosts, "");
    let host = &site.hosts[0];
    host.ssh("systemctl stop lifeboat && rm -r /opt/linked");
    reinstall(host);
    host.write("/etc/etcd/pki/ca.pem", "another CA\n");
    host.write("/etc/etcd/pki/more/other", "a directory instead of the link");
    host.write("/etc/etcd/pki/keys.yaml", format!("{KEYS}# - secret: newer\n"));

    let before = (host.try_ssh(STATE).stdout, host.active_since("etcd"));
    host.write("/srv/sheet", &site.sheet);
    site.run_on(host, "cd / && sh /srv/sheet").code_is(2).stderr_has(&["key.txt"]);
    site.recover("--no-such-flag").code_is(2);
    site.recover("files --dry-run").ok();
    assert_eq!((host.try_ssh(STATE).stdout, host.active_since("etcd")), before);

    site.recover("files -v")
        .ok()
        .stderr_has(&["replaces /etc/etcd/pki/ca.pem", "keeps /etc/etcd/pki/keys.yaml"]);
    host.ssh("systemctl start etcd");
    assert!(!host.is_active("etcd"));
    host.ssh("grep -x ETCD_FORCE_NEW_CLUSTER=false /etc/default/etcd");
    host.ssh("cd /var/backups/lifeboat-*/etc/etcd/pki && grep another ca.pem && ls more/other");
    host.ssh("cd /etc/etcd/pki && grep newer keys.yaml && test -L more && grep linked more/*");
    site.recover_to_protected("-v --original-is-lost").stderr_has(&["0 to add, 0 to replace"]);
    assert_eq!(read_key(&cluster), "first");
    assert_eq!(host.ssh("stat -c %a / /etc /etc/default").stdout, "755\n755\n755\n");
}

#[test]
#[ignore = "exhaustive: runs in ./test release"]
fn sheet_needs_the_etcd_password_only_to_verify_and_to_resume_backups() {
    let hosts = Hosts::start(1);
    let cluster =
        EtcdOnHosts::builder(Etcd::V3_6).security(Security::Plain).auth("sesame").start(&hosts);
    cluster.client().put("key", "first");
    let site = Site::protect(hosts, "--user root:sesame");
    let init = "lifeboat init --yes --user other:wrong";
    site.run_on(&site.hosts[0], init).code_is(1);
    assert_eq!(site.hosts[0].ssh("cat /etc/lifeboat/etcd-password").stdout, "sesame\n");
    site.replace_hosts();
    let run = site.recover("--original-is-lost").code_is(6).stderr_has(&["NOT PROTECTED"]);
    assert!(run.stdout.contains("not compared") && !run.stdout.contains("Protected"), "{run}");
    assert_eq!(read_key(&cluster), "first");

    site.replace_hosts();
    let run = site.recover_to_protected("--user root:sesame --original-is-lost");
    assert!(run.stdout.contains("matching the backup"), "{run}");

    // Without the password, an etcd that cannot start is reported too.
    site.replace_hosts();
    site.hosts[0].ssh("systemctl set-environment ETCD_HEARTBEAT_INTERVAL=40000");
    site.recover("").code_is(3).stderr_has(&["etcd has exited", "--heartbeat-interval"]);
}

/// Kills the local run as soon as it has begun each step, and then rolls it back, with and without
/// resuming it first.
#[test]
fn local_run_survives_a_kill_in_each_step() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    cluster.client().put("key", "first");
    let site = Site::protect(hosts, "");
    let host = &site.hosts[0];
    // Without its key, the old etcd exits before it opens its data.
    host.ssh("systemctl stop etcd && rm /etc/etcd/pki/server-key.pem && echo '# edited' >>/etc/default/etcd");
    let before = host.ssh(STATE).stdout;
    let all = "lock send stage-files pause-backups stop-etcd set-aside install-files swap-in start-etcd verify resume-backups";
    let recover = "lifeboat recover run --yes --at first";
    host.ssh("lifeboat keep latest --as first");
    for step in sample_or_exhaustive("stage-files install-files", all).split(' ') {
        for resumes in [false, true] {
            println!("{step}, resumed: {resumes}");
            host.ssh(&format!(
                "export LIFEBOAT_STATE_DIR=/srv/{step}-{resumes}; {recover} & \
                 until grep -qs '\"{step}\"' $LIFEBOAT_STATE_DIR/recover/*/journal*; do kill -0 $! || exit; done; \
                 kill -9 $!; wait"
            ));
            let state = format!("--state-dir /srv/{step}-{resumes}");
            if resumes {
                // doctor names this host `localhost`, and the run by its address.
                let hosts = if step == "install-files" { "--discover localhost" } else { "" };
                let run =
                    host.ssh(&format!("{recover} {state} {hosts}")).stderr_has(&["resuming run"]);
                assert!(run.stdout.ends_with("Protected: prod\n"), "{step}: {run}");
                assert_eq!(read_key(&cluster), "first");
            }
            host.ssh(&format!("lifeboat recover rollback --yes {state}"));
            assert_eq!(host.ssh(STATE).stdout, before, "{step}");
            assert!(host.is_active("lifeboat"), "{step}");
        }
    }
}

#[test]
fn sheet_on_a_renamed_host_takes_no_backups() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    cluster.client().put("key", "first");
    let site = Site::protect(hosts, "");
    let host = &site.hosts[0];
    // An included file among etcd's data must not be installed in the way of the new data.
    host.ssh("file=/var/lib/etcd/m1/member/note; touch $file && systemctl stop lifeboat && \
         sed -i \"s|^    include:|&\\n      - $file|\" /etc/lifeboat/lifeboat.yaml && lifeboat backup");
    site.replace_hosts();
    // With HOME as `sudo -E` leaves it.
    let run = site.run_on(host, "hostname rehearsal && HOME=~ops sh sheet").code_is(6);
    assert!(!run.stderr_has(&["it will take no backups"]).stdout.contains("Protected"));
    assert_eq!(read_key(&cluster), "first");
    host.ssh("test ! -e /etc/lifeboat/key.txt && lifeboat recover commit");
}

#[test]
fn sheet_from_windows_restores_a_wrapper_script_on_a_host_with_read_only_usr() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_6).start(&hosts);
    cluster.client().put("key", "first");
    let host = &hosts[0];
    host.write("/etc/etcd-wrapper.conf", format!("program={}\n", cluster.server_on_host()));
    host.write_script("/opt/bin/etcd", "#!/bin/sh\n. /etc/etcd-wrapper.conf\nexec $program\n");
    let drop_in = "[Service]\nExecStart=\nExecStart=/opt/bin/etcd\n";
    host.write("/etc/systemd/system/etcd.service.d/version.conf", drop_in);
    install(host);
    host.ssh(
        "systemctl daemon-reload && systemctl restart etcd && mv /usr/local/bin/lifeboat /srv && \
         mount --rbind /usr /usr && mount -o remount,bind,ro /usr",
    );
    host.ssh("/srv/lifeboat init --yes --repo /srv/backups").stderr_has(&["/opt/bin/lifeboat"]);
    let sheet = host.ssh("cat /etc/lifeboat/recovery-sheet.txt").stdout + "\n";
    host.write("/srv/sheet", sheet.replace('\n', "\r\n"));
    host.ssh("systemctl stop lifeboat && cp /etc/lifeboat/key.txt /srv");
    reinstall(host);
    host.ssh("rm /opt/bin/etcd /etc/etcd-wrapper.conf");

    host.write("/etc/sudoers.d/path", "Defaults secure_path=/sbin:/bin:/usr/sbin:/usr/bin\n");
    let as_root = |command| host.ssh_as("ops", &format!("cd /srv && echo {command} | sudo -s"));
    as_root("sh sheet --dry-run").ok();
    assert!(!host.path("/opt/bin/etcd").exists());
    let run = as_root("sh sheet --original-is-lost").ok();
    assert!(run.stdout.ends_with("Protected: etcd\n"), "{run}");
    assert_eq!(read_key(&cluster), "first");
    assert_eq!(host.ssh("stat -c %a /opt/bin/etcd").stdout, "755\n");
}

#[test]
fn recovery_refuses_to_lose_later_data_in_the_directory_of_the_backed_up_settings() {
    let hosts = Hosts::start(1);
    let cluster = EtcdOnHosts::builder(Etcd::V3_5).start(&hosts);
    cluster.client().put("key", "backed up");
    let site = Site::protect(hosts, "");
    site.on_all("systemctl stop lifeboat");
    cluster.client().put("key", "only on disk");
    site.on_all("sed -i s,/var/lib/etcd/m1,/var/lib/etcd/other, /etc/default/etcd");
    site.on_all("systemctl restart etcd");
    cluster.wait_until_healthy();
    // The backup records the loss.
    for command in ["true", "lifeboat backup --wait 5m; [ $? = 6 ]"] {
        site.on_all(command);
        let loss = "/var/lib/etcd/m1, which etcd no longer uses, has revision 3";
        for flags in ["--dry-run", "--yes"] {
            site.recover(flags).code_is(3).stderr_has(&[loss, "restart etcd", "--accept-loss"]);
        }
        site.recover("--dry-run --accept-loss").ok().stderr_has(&["accepted loss: ", loss]);
    }
    site.on_all("sed -i s,/var/lib/etcd/other,/var/lib/etcd/m1, /etc/default/etcd");
    site.on_all("systemctl restart etcd");
    assert_eq!(read_key(&cluster), "only on disk");
}
