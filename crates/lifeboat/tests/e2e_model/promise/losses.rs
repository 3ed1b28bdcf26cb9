//! After a loss of data, no host may report "Protected" until the command that it prints has
//! restored the last point before the loss.

use super::{
    Outcome,
    mishaps::{BACKUP, RESTART, replace_data},
    run_seed,
    site::{Site, run_lifeboat},
};
use crate::run_seeds;
use std::fs;
use testbed::{Identity, Run, S3, SplitMix};

/// An emptied etcd next to a running daemon, and an old disk without one.
const SUITE_SEEDS: &str = "4,3";

#[test]
fn a_loss_is_not_protected_until_it_is_restored() {
    let s3 = S3::start();
    let failed = run_seeds(SUITE_SEEDS, |setup, seed, is_verbose| {
        let run = |site: &mut Site, _: &mut SplitMix| run(site, seed % 2 == 0, seed % 4 < 2);
        run_seed(setup, &s3, seed, is_verbose, run).is_some()
    });
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

fn run(site: &mut Site, is_emptied: bool, has_daemon: bool) -> Outcome {
    site.steps.push(format!("emptied: {is_emptied}, daemon: {has_daemon}"));
    site.set_up(true);
    let data_dir = |site: &Site, index| site.etcd.data_dir(index).to_owned();
    for (index, host) in site.members().iter().enumerate() {
        let data_dir = data_dir(site, index);
        host.ssh(&format!(
            "systemctl stop etcd && cp -a {data_dir} /srv/disk && systemctl start --no-block etcd"
        ));
    }
    site.etcd.wait_until_healthy();
    (0..3).for_each(|_| site.write());
    site.wait_until_protected();
    if !has_daemon {
        run_lifeboat(&site.hosts[0], BACKUP).ok();
        site.kill_daemons();
    }

    replace_data(site, |index| match is_emptied {
        true => "true".to_owned(),
        false => format!("cp -a /srv/disk {}", data_dir(site, index)),
    });
    let (client, host, good) = (site.etcd.client(), &site.hosts[0], site.states.last().unwrap());
    (0..good.revision).for_each(|number| client.put(&format!("/beat/{}", number % 3), "value"));
    client.etcdctl(["compact", &site.read_state().revision.to_string()]);
    for _ in 0..2 {
        client.put("/beat/0", "value");
        run_lifeboat(host, BACKUP).ok();
        run_lifeboat(host, "prune --keep-last 1").ok();
    }

    let status = run_lifeboat(host, "status").code_is(1).stdout;
    let (_, printed) = status.split_once("`lifeboat recover").unwrap_or_else(|| panic!("{status}"));
    if !has_daemon {
        site.members().iter().for_each(|host| _ = host.ssh(RESTART));
    }
    let arguments = printed.split('`').next().unwrap();
    if let [only] = site.members() {
        run_lifeboat(only, &format!("recover{arguments} --yes")).ok();
    } else {
        // Only the administrator's machine reaches all hosts.
        let sheet = host.ssh("cat /etc/lifeboat/recovery-sheet.txt").stdout;
        fs::write(site.hosts.folder().join("key.txt"), &site.keys[0].file).unwrap();
        let mut shell = site.hosts.admin_shell(&sheet);
        shell.args(["--yes", "--allow-healthy", "--agent"]).arg(site.hosts.lifeboat_launcher());
        Run::of(shell.envs(Identity::Admin.env())).ok();
    }
    assert_eq!(site.read_state().data, good.data);
    site.record();
    site.wait_until_protected();
    Outcome::RecoveredAfterMishap
}
