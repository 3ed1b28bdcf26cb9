//! After a loss of data, no host may report "Protected" until the command that it prints has
//! restored the last point before the loss. A mass deletion is only a warning, but keeps its point.

use super::{
    Outcome,
    mishaps::{BACKUP, RESTART, replace_data, run_with_etcd_stopped},
    printed::{find_point, list_candidates},
    run_seed,
    site::{Site, run_lifeboat},
};
use crate::e2e_model::run_seeds;
use std::fs;
use testbed::{Identity, MockStore, Run, S3, SplitMix};

/// An emptied etcd and a mass deletion next to a running daemon, and an old disk without one.
const SUITE_SEEDS: &str = "6,2,4";

const MONTH: i64 = 31 * 86_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    Emptied,
    OldDisk,
    MassDeletion,
}

#[test]
fn a_loss_is_not_protected_until_it_is_restored() {
    let s3 = S3::start();
    let failed = run_seeds(SUITE_SEEDS, |setup, seed, is_verbose| {
        let mishap = [Mishap::Emptied, Mishap::OldDisk, Mishap::MassDeletion][(seed % 3) as usize];
        let run = |site: &mut Site, _: &mut SplitMix| run(site, mishap, seed % 6 < 3);
        // A real server rejects the signatures of a host whose clock is a month ahead.
        let mock = MockStore::start(serde_json::json!({}));
        run_seed(setup, (&s3, &mock.endpoint()), seed, is_verbose, run).is_some()
    });
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

fn run(site: &mut Site, mishap: Mishap, has_daemon: bool) -> Outcome {
    site.steps.push(format!("{mishap:?}, daemon: {has_daemon}"));
    site.set_up(true);
    let data_dir = |site: &Site, index| site.etcd.data_dir(index).to_owned();
    // In a rolling restart, the last copy can have committed entries that the other two lack. Those
    // two would later form a quorum that the third member cannot join.
    run_with_etcd_stopped(site, |index| format!("cp -a {} /srv/disk", data_dir(site, index)));
    let bulk = if mishap == Mishap::MassDeletion { 24 } else { 0 };
    (0..bulk).for_each(|number| site.etcd.client().put(&format!("/bulk/{number}"), "value"));
    (0..3).for_each(|_| site.write());
    site.wait_until_protected();
    if !has_daemon {
        run_lifeboat(&site.hosts[0], BACKUP).ok();
        site.kill_daemons();
    }

    match mishap {
        Mishap::Emptied => replace_data(site, |_| "true".to_owned()),
        Mishap::OldDisk => {
            replace_data(site, |index| format!("cp -a /srv/disk {}", data_dir(site, index)));
        }
        Mishap::MassDeletion => _ = site.etcd.client().etcdctl(["del", "--prefix", "/bulk/"]),
    }
    let (client, good) = (site.etcd.client(), site.states.len() - 1);
    while site.read_state().revision <= site.states[good].revision {
        (0..9).for_each(|number| client.put(&format!("/beat/{}", number % 3), "value"));
    }
    for seconds in [0, MONTH] {
        site.clocks.iter_mut().for_each(|clock| clock.step(seconds));
        client.put("/beat/0", "value");
        // Both may warn of the loss.
        for line in [BACKUP, "verify"] {
            let run = run_lifeboat(&site.hosts[0], line);
            assert!(matches!(run.code, Some(0 | 6)), "{run}");
        }
        run_lifeboat(&site.hosts[0], "prune --keep-last 1").ok();
        client.etcdctl(["compact", &site.read_state().revision.to_string()]);
    }

    let (host, good) = (&site.hosts[0], &site.states[good]);
    let status = run_lifeboat(host, "status");
    assert!(mishap == Mishap::MassDeletion || status.code == Some(1), "{status}");
    let printed =
        status.stdout.split_once("is kept (`").map(|(_, at)| format!(" run --allow-healthy {at}"));
    let printed = printed.unwrap_or_else(|| panic!("{status}"));
    if !has_daemon {
        site.members().iter().for_each(|host| _ = host.ssh(RESTART));
    }
    let arguments = printed.split('`').next().unwrap();
    if mishap != Mishap::MassDeletion {
        // After a month, the user could want either timeline.
        let refusal = run_lifeboat(host, "export /srv/latest.db");
        let is_listed = |point| list_candidates(&refusal).contains(&point);
        assert!(find_point(arguments).is_some_and(is_listed), "{status}{refusal}");
    }
    if let [only] = site.members() {
        run_lifeboat(only, &format!("recover{arguments} --yes")).ok();
    } else {
        // Only the administrator's machine reaches all hosts.
        let sheet = host.ssh("cat /etc/lifeboat/recovery-sheet.txt").stdout;
        fs::write(site.hosts.folder().join("key.txt"), &site.keys[0].file).unwrap();
        let mut shell = site.hosts.admin_shell(&sheet);
        shell.args(arguments.split(' ').skip(2));
        shell.args(["--yes", "--agent"]).arg(site.hosts.lifeboat_launcher());
        site.clocks[0].apply_to(&mut shell);
        Run::of(shell.envs(Identity::Admin.env())).ok();
    }
    assert_eq!(site.read_state().data, good.data);
    site.record();
    site.wait_until_protected();
    Outcome::RecoveredAfterMishap
}
