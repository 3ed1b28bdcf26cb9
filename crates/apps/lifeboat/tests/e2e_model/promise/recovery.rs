//! Loses the hosts, follows the recovery sheet, and compares the result with the verdicts.

use super::{
    mishaps::{ENCRYPTION_CONFIG, choose},
    site::{KEY_FILE, SERVICE_DIRECTORIES, Site, export_credentials, has_finding, install},
};
use jiff::Timestamp;
use serde_json::Value;
use std::{collections::BTreeSet, fs};
use testbed::{Host, Identity, Run, SplitMix};

/// Each host that reported "Protected" is replaced by a new one. The others made no promise about
/// their files, so they lose only etcd's data.
pub(super) fn recover_and_check(site: &Site, verdicts: &[Option<Value>], random: &mut SplitMix) {
    let protected: Vec<_> = (0..verdicts.len()).filter(|at| verdicts[*at].is_some()).collect();
    let (sheet, key) = take_sheet_and_key(site, &site.hosts[choose(random, &protected)]);
    let files: Vec<_> = site.members().iter().map(list_files).collect();
    if verdicts.len() > 1 {
        // One host is lost first, and the user tries to restore it alone while the others serve.
        let host = &site.hosts[protected[0]];
        site.hosts.replace(protected[0]);
        install(host);
        let alone = format!("--yes --allow-healthy --discover {}", host.address());
        let run = run_sheet_on(host, &sheet, &key, &alone);
        check_one_cluster(site);
        run.code_is(5);
    }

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
    let run = match site.members() {
        [only] => run_sheet_on(only, &sheet, &key, "--original-is-lost"),
        _ => {
            fs::write(site.hosts.folder().join("key.txt"), key).unwrap();
            let mut shell = site.hosts.admin_shell(&sheet);
            shell
                .args(["--yes", "--original-is-lost", "--agent"])
                .arg(site.hosts.lifeboat_launcher());
            Run::of(shell.envs(Identity::Admin.env()))
        }
    };
    // Some mishaps outlast the recovery, and leave the cluster unprotected.
    let code = if run.stderr.contains("NOT PROTECTED") { 6 } else { 0 };
    run.code_is(code);
    check_one_cluster(site);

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

fn run_sheet_on(host: &Host, sheet: &str, key: &str, arguments: &str) -> Run {
    host.write("/srv/sheet", sheet);
    host.write("/srv/key.txt", key);
    host.try_ssh(&format!("{} cd /srv && sh sheet {arguments}", export_credentials()))
}

/// Deleting an absent key needs quorum like any write, and leaves the data as it is.
fn check_one_cluster(site: &Site) {
    let running = (0..site.members().len()).filter(|at| site.hosts[*at].is_active("etcd"));
    let writes =
        running.map(|at| site.etcd.client().try_etcdctl_at(at, ["del", "absent", "-w", "json"]));
    let accepted = writes.filter(|write| write.code == Some(0));
    let clusters: BTreeSet<_> =
        accepted.map(|write| write.json()["header"]["cluster_id"].to_string()).collect();
    assert!(clusters.len() < 2, "two clusters accept writes: {clusters:?}");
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
