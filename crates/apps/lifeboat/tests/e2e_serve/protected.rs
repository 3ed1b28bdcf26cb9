//! Writes next to random faults. Whenever a front end says "Protected", `latest` is restored and
//! compared with that claim.

use crate::e2e_serve::{ADMIN, Daemon, Settings, lifeboat, minutes_ago, text};
use jiff::Timestamp;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use testbed::{
    Cluster, Etcd, Fault, FaultProxy, Identity, Run, S3, Security, SlowLink, SplitMix,
    sample_or_exhaustive, until,
};

/// The faults that end by themselves.
#[derive(Clone, Copy, Debug)]
enum Trouble {
    SlowLink,
    SlowStore,
    StoppedDaemon,
    ReadOnlySpool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FrontEnd {
    /// `status` with the config file, so with access to etcd.
    Host,
    /// `status --repo`.
    Laptop,
    Metrics,
}

/// What a front end says.
#[derive(Debug)]
struct Claim {
    is_protected: bool,
    findings: usize,
    /// No write that was acknowledged by this time would be lost.
    complete_until: Option<Timestamp>,
    lost_writes_max: Option<u64>,
}

struct Scene {
    cluster: Cluster,
    links: Vec<SlowLink>,
    s3: S3,
    is_store_slow: Arc<AtomicBool>,
    _proxy: FaultProxy,
    settings: Settings,
    daemon: Option<Daemon>,
    has_history: bool,
    random: SplitMix,
    /// Each key that the running cluster has, and when its write was acknowledged.
    written: Vec<(String, Timestamp)>,
    /// How many of them the snapshot for a manual restore has.
    saved_writes: usize,
}

impl Scene {
    fn new(seed: u64, has_history: bool) -> Self {
        let cluster = Cluster::builder(Etcd::V3_6).security(Security::Plain).members(3).start();
        let links: Vec<_> = (0..3).map(|at| SlowLink::before(&cluster.client_url(at))).collect();
        let (s3, is_store_slow) = (S3::start(), Arc::new(AtomicBool::new(false)));
        let is_slow = Arc::clone(&is_store_slow);
        let proxy = FaultProxy::before(s3.endpoint(), move |request| {
            match request.method == "PUT" && is_slow.load(Ordering::Relaxed) {
                true => Fault::Delay(Duration::from_secs(3)),
                false => Fault::Pass,
            }
        });
        let endpoints: Vec<_> = links.iter().map(SlowLink::url).collect();
        let history = if has_history { "history: {segment-age: 1s}" } else { "" };
        let settings = Settings::new(&format!(
            "clusters:
- {{name: c, endpoints: {endpoints:?}, repositories: [s3], schedule: '{}', {history}}}
repositories: [{{name: s3, url: '{}', {ADMIN}}}]
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
            minutes_ago(60),
            s3.url_through(&proxy.url(), "repo"),
        ));
        settings.admin();
        let (random, written) = (SplitMix(seed), Vec::new());
        Self {
            cluster,
            links,
            s3,
            is_store_slow,
            _proxy: proxy,
            settings,
            daemon: None,
            has_history,
            random,
            written,
            saved_writes: 0,
        }
    }

    /// The daemon gets a mount namespace of its own, in which its spool can become read-only.
    fn start_daemon(&mut self) {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", env!("CARGO_BIN_EXE_lifeboat")]);
        command.args(["serve", "--config"]);
        self.daemon = Some(Daemon::start_by(command, &self.settings, "http", "log"));
    }

    fn mount_spool(&self, script: &str) {
        let daemon = self.daemon.as_ref().unwrap().process.id().to_string();
        let mut command = Command::new("nsenter");
        command.args(["--user", "--mount", "--preserve-credentials", "--target", &daemon]);
        Run::of(command.args(["bash", "-euc", script]).arg(self.settings.path("spool"))).ok();
    }

    fn write(&mut self, value_bytes: usize) {
        for _ in 0..10 + self.random.below(10) {
            let key = format!("/written/{:016x}", self.random.draw());
            self.cluster.put(&key, &"v".repeat(value_bytes));
            self.written.push((key, Timestamp::now()));
        }
    }

    fn run_on_laptop(&self, line: &str) -> Run {
        let mut command = lifeboat().command(line.split(' '));
        command.args(["--repo", &self.s3.url("repo")]).envs(self.s3.env(Identity::Admin));
        Run::of(command.current_dir(self.settings.path("")))
    }

    fn list_front_ends(&self) -> Vec<FrontEnd> {
        let metrics = self.daemon.as_ref().map(|_| FrontEnd::Metrics);
        [FrontEnd::Host, FrontEnd::Laptop].into_iter().chain(metrics).collect()
    }

    fn ask(&self, front_end: FrontEnd) -> Claim {
        let report: Value = match front_end {
            FrontEnd::Metrics => return self.read_metrics(),
            FrontEnd::Laptop => self.run_on_laptop("status --json").json(),
            FrontEnd::Host => {
                lifeboat().run(["status", "--json", "--config", text(&self.settings.file())]).json()
            }
        };
        let status = &report["clusters"][0];
        Claim {
            is_protected: status["protected"] == true,
            findings: status["attention"].as_array().unwrap().len(),
            complete_until: status["restorable_until"]["time"]
                .as_str()
                .map(|it| it.parse().unwrap()),
            lost_writes_max: status["lag"]["writes"].as_u64(),
        }
    }

    /// The number of writes is that of the daemon's last probe, so it is no claim about now.
    fn read_metrics(&self) -> Claim {
        let asked = Timestamp::now();
        let metrics = self.daemon.as_ref().unwrap().metrics();
        let read = |name: &str| {
            let line = metrics.lines().find(|line| line.starts_with(&format!("{name}{{")))?;
            line.rsplit_once(' ')?.1.parse::<u64>().ok()
        };
        Claim {
            is_protected: read("lifeboat_protected") == Some(1),
            findings: metrics.matches("\nlifeboat_finding{").count(),
            complete_until: read("lifeboat_lag_seconds")
                .map(|lag| asked - Duration::from_secs(lag)),
            lost_writes_max: None,
        }
    }

    /// The keys of `latest`, unless it cannot be restored without a question.
    fn restore_latest(&self) -> Option<BTreeSet<String>> {
        let _ = std::fs::remove_file(self.settings.path("latest.db"));
        self.run_on_laptop("export latest.db").code.filter(|code| *code == 0)?;
        let file = self.settings.path("latest.db");
        let listed = lifeboat().run(["inspect", "ls", "--from", text(&file)]).ok().stdout;
        let keys = listed.split_whitespace().filter(|word| word.starts_with("/written/"));
        Some(keys.map(str::to_owned).collect())
    }

    /// Says how a front end's "Protected" is false, if it is.
    fn refute(&self, front_end: FrontEnd) -> Option<String> {
        let claim = self.ask(front_end);
        if !claim.is_protected {
            return None;
        }
        let Some(mut restored) = self.restore_latest() else {
            return Some(format!("{front_end:?}: {claim:?}, but `latest` cannot be restored"));
        };
        let lost: Vec<_> = self.written.iter().filter(|(key, _)| !restored.remove(key)).collect();
        let is_false = !restored.is_empty()
            || lost.iter().any(|(_, acknowledged)| Some(*acknowledged) <= claim.complete_until)
            || claim.lost_writes_max.is_some_and(|most| lost.len() as u64 > most);
        is_false.then(|| format!("{front_end:?}: {claim:?}, but lost {lost:?}, added {restored:?}"))
    }

    fn check_claims(&self, occasion: &str) {
        for front_end in self.list_front_ends() {
            assert_eq!(self.refute(front_end), None, "{occasion}\n{}", self.describe());
        }
    }

    /// Waits until nothing is left to store, and then accepts no finding.
    fn check_no_alarm(&self, occasion: &str) {
        let is_stored =
            |keys: BTreeSet<String>| !self.has_history || keys.len() == self.written.len();
        let has_settled = || {
            let has_verdict = self.ask(FrontEnd::Metrics).is_protected;
            (has_verdict && self.restore_latest().is_some_and(is_stored)).then_some(())
        };
        until(&format!("protection {occasion}"), has_settled, || self.describe());
        for front_end in self.list_front_ends() {
            let claim = self.ask(front_end);
            let is_quiet = claim.is_protected && claim.findings == 0;
            assert!(is_quiet, "{occasion}: {front_end:?}: {claim:?}\n{}", self.describe());
        }
        self.check_claims(occasion);
    }

    fn describe(&self) -> String {
        let log = self.daemon.as_ref().map(Daemon::said).unwrap_or_default();
        format!("{}\n{log}", self.run_on_laptop("status"))
    }

    fn suffer(&mut self, trouble: Trouble) {
        match trouble {
            Trouble::SlowLink => self.links.iter().for_each(|link| link.limit(Some(20_000))),
            Trouble::SlowStore => self.is_store_slow.store(true, Ordering::Relaxed),
            Trouble::StoppedDaemon => self.daemon.take().unwrap().stop(),
            Trouble::ReadOnlySpool => {
                self.mount_spool(r#"mount --bind "$0" "$0"; mount -o remount,bind,ro "$0""#);
            }
        }
        for _ in 0..2 {
            self.write(20_000);
            self.check_claims(&format!("during {trouble:?}"));
        }
        match trouble {
            Trouble::SlowLink => self.links.iter().for_each(|link| link.limit(None)),
            Trouble::SlowStore => self.is_store_slow.store(false, Ordering::Relaxed),
            Trouble::StoppedDaemon => self.start_daemon(),
            Trouble::ReadOnlySpool => self.mount_spool(r#"mount -o remount,bind,rw "$0""#),
        }
        self.check_no_alarm(&format!("after {trouble:?}"));
    }

    /// One member becomes a cluster of its own, with the same ID. No single restore has both.
    fn split(&mut self) {
        self.cluster.stop(2);
        self.cluster.force_new_cluster_apart(2);
        self.cluster.try_etcdctl_at(2, ["put", "/apart", "write"]).ok();
        // The others may have lost their leader.
        until(
            "a leader",
            || self.cluster.try_etcdctl_at(0, ["put", "/a", "b"]).code.filter(|it| *it == 0),
            String::new,
        );
        assert!(!self.ask(FrontEnd::Host).is_protected, "{}", self.describe());
        for front_end in self.list_front_ends() {
            let has_noticed = || (!self.ask(front_end).is_protected).then_some(());
            until(&format!("the split in {front_end:?}"), has_noticed, || self.describe());
        }
    }

    fn save_snapshot(&mut self) {
        let file = self.settings.path("old.db");
        self.cluster.try_etcdctl_at(0, ["snapshot", "save", text(&file)]).ok();
        self.saved_writes = self.written.len();
    }

    /// Restores that snapshot, and passes the stored revision.
    fn restore_manually(&mut self) {
        let revision = self.cluster.revision();
        self.cluster.restore_with_etcdutl(&self.settings.path("old.db"));
        self.written.truncate(self.saved_writes);
        while self.cluster.revision() <= revision {
            self.write(1);
        }
        assert_eq!(self.refute(FrontEnd::Host), None, "{}", self.describe());
        // These depend on the daemon's next probe.
        for front_end in self.list_front_ends() {
            let is_true = || self.refute(front_end).is_none().then_some(());
            until(&format!("a true verdict of {front_end:?}"), is_true, || self.describe());
        }
    }
}

fn run_seed(seed: u64, has_history: bool, end: fn(&mut Scene)) {
    println!("seed {seed}");
    let mut scene = Scene::new(seed, has_history);
    scene.write(1);
    scene.save_snapshot();
    scene.write(1);
    scene.start_daemon();
    scene.check_no_alarm("at the start");
    let mut troubles = vec![Trouble::StoppedDaemon];
    if has_history {
        troubles.extend([Trouble::SlowLink, Trouble::SlowStore, Trouble::ReadOnlySpool]);
    }
    troubles.sort_by_cached_key(|_| scene.random.draw());
    troubles.into_iter().for_each(|trouble| scene.suffer(trouble));
    end(&mut scene);
}

#[test]
fn protected_is_true_under_faults_and_after_a_split() {
    for seed in sample_or_exhaustive(0..1, 0..4) {
        run_seed(seed, seed % 2 == 0, Scene::split);
    }
}

#[test]
fn protected_is_true_under_faults_and_after_a_manual_restore() {
    for seed in sample_or_exhaustive(5..6, 4..8) {
        run_seed(seed, seed % 2 == 0, Scene::restore_manually);
    }
}
