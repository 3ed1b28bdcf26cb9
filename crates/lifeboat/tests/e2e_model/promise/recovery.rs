//! Loses the hosts, follows the recovery sheet, and compares the result with the verdicts.

use super::{
    mishaps::{ENCRYPTION_CONFIG, choose},
    site::{KEY_FILE, SERVICE_DIRECTORIES, Site, export_credentials, has_finding, install},
};
use jiff::Timestamp;
use serde_json::Value;
use std::fs;
use testbed::{Host, Identity, Run, SplitMix};

/// Each host that reported "Protected" is replaced by a new one. The others made no promise about
/// their files, so they lose only etcd's data.
pub(super) fn recover_and_check(site: &Site, verdicts: &[Option<Value>], random: &mut SplitMix) {
    let protected: Vec<_> = (0..verdicts.len()).filter(|at| verdicts[*at].is_some()).collect();
    let (sheet, key) = take_sheet_and_key(site, &site.hosts[choose(random, &protected)]);
    let files: Vec<_> = site.members().iter().map(list_files).collect();

    for (index, host) in site.members().iter().enumerate() {
        if protected.contains(&index) {
            site.hosts.replace(index);
            install(host);
        } else {
            host.ssh(&format!(
                "systemctl kill -s KILL etcd; systemctl stop etcd && rm -r {}/* && \
                 umount {SERVICE_DIRECTORIES}",
                site.etcd.data_dir(index)
            ));
        }
    }
    let is_alone = verdicts.len() == 1;
    for host in protected.iter().map(|index| &site.hosts[*index]) {
        host.write("/srv/sheet", &sheet);
        host.write("/srv/key.txt", &key);
        let step = if is_alone { "" } else { "files" };
        host.ssh(&format!("{} cd /srv && sh sheet {step}", export_credentials()));
    }
    if !is_alone {
        fs::write(site.hosts.folder().join("key.txt"), key).unwrap();
        let mut shell = site.hosts.admin_shell(&sheet);
        shell.args(["--yes", "--agent"]).arg(site.hosts.lifeboat_launcher());
        Run::of(shell.envs(Identity::Admin.env())).ok();
    }

    let recovered = site.read_state();
    let reached = site.states.iter().rposition(|state| state.data == recovered.data);
    let reached = reached.unwrap_or_else(|| panic!("not this cluster's: {:?}", recovered.data));
    for index in protected {
        let (host, verdict) = (&site.hosts[index], verdicts[index].as_ref().unwrap());
        let promised = find_promised_state(site, &verdict["restorable_until"]);
        assert!(reached >= promised, "state {reached} was recovered, but {promised} was promised");
        if !has_finding(verdict, "include_changed") {
            assert_eq!(list_files(host), files[index], "the files of {}", host.name());
        }
        check_encryption_keys(site, host);
    }
}

/// The user has the host's sheet, and only the key that it names. A key that should be on the
/// host and is not has been lost.
fn take_sheet_and_key(site: &Site, host: &Host) -> (String, String) {
    let sheet = host.ssh("cat /etc/lifeboat/recovery-sheet.txt").stdout;
    let on_host = host.try_ssh(&format!("cat {KEY_FILE}")).stdout;
    let is_kept = |file: &String| !site.has_private_key || on_host.contains(file);
    let key = site.keys.iter().find(|key| sheet.contains(&key.public) && is_kept(&key.file));
    let key = key.expect("the key that the sheet names is lost").file.clone();
    (sheet, key)
}

/// The index of the earliest state that has the revision and all writes up to the time shown.
fn find_promised_state(site: &Site, point: &Value) -> usize {
    let time: Timestamp = point["time"].as_str().unwrap().parse().unwrap();
    let by_revision = site.states.iter().position(|state| point["revision"] == state.revision);
    let by_time = site.states.iter().rposition(|state| state.time < time);
    by_revision.max(by_time.filter(|_| !site.has_clock_stepped)).unwrap_or(0)
}

/// The checksums of the files that etcd and the API server read, through any links.
fn list_files(host: &Host) -> String {
    let paths = format!("/etc/etcd/pki/* /etc/default/etcd {ENCRYPTION_CONFIG}");
    host.try_ssh(&format!("sha256sum {paths}")).stdout
}

/// Even older files must have the key of every recovered Secret.
fn check_encryption_keys(site: &Site, host: &Host) {
    let secrets = site.etcd.client().etcdctl(["get", "--prefix", "--keys-only", "/registry/"]);
    for name in secrets.stdout.lines().filter_map(|key| key.rsplit_once("/s")) {
        let secret = &site.encryption_keys[name.1.parse::<usize>().unwrap()];
        host.ssh(&format!("grep -F $(printf {secret} | base64) {ENCRYPTION_CONFIG}"));
    }
}
