//! Outages that a seed combines: the state of each member, the age of the backups, a password,
//! new addresses, and the host on which doctor runs. Every printed command must succeed, and the
//! cluster must end with every write that any member or repository had.
//!
//! `CURE_SEEDS=7` or `CURE_SEEDS=1..101` selects other seeds.

use super::{prepare, run_printed, run_script};
use crate::e2e_recover::Random;
use serde_json::Value;
use std::collections::BTreeSet;
use testbed::{Client, Etcd, EtcdOnHosts, Host, Hosts, Security, sample_or_exhaustive, until};

const REPOSITORY: &str = "--repo /mnt/backups/etcd --cluster c";
const SECOND_REPOSITORY: &str = "--repo /mnt/backups/second --cluster c";
/// Has both repositories.
const CONFIG_FILE: &str = "/srv/config.yaml";
const PASSWORD: &str = "sesame";
/// The keys `write/1` and up are written in this order, before the outage.
const WRITES: u64 = 3;
/// How often a user may have to return to doctor.
const ROUNDS_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Running,
    Stopped,
    /// Stopped, with only the first write.
    Stale,
    Emptied,
    /// Emptied, and started again.
    Restarted,
    DatabaseDamaged,
    WalDamaged,
    Gone,
}

#[derive(Debug)]
struct Outage {
    members: Vec<State>,
    /// The last write in the repository, if there is one.
    backup: Option<u64>,
    /// The same for a second repository.
    second_backup: Option<u64>,
    has_password: bool,
    /// Whether the settings have other peer URLs than the data and the backups.
    has_moved: bool,
    /// The index of the host on which the user starts.
    first_host: usize,
}

impl State {
    pub(super) fn last_write(self) -> u64 {
        match self {
            Self::Emptied | Self::Restarted | Self::Gone => 0,
            Self::Stale => 1,
            _ => WRITES,
        }
    }

    pub(super) fn script(self) -> &'static str {
        match self {
            Self::Running | Self::Stopped | Self::Gone => "true",
            Self::Stale => "[ ! -d /old ] || { rm -r $data; mv /old $data; }",
            Self::Emptied | Self::Restarted => "wipe",
            Self::DatabaseDamaged => "head -c 8192 /dev/urandom | dd of=$data/member/snap/db conv=notrunc",
            Self::WalDamaged => {
                "wal=$(echo $data/member/wal/*.wal); at=$(grep -abom1 write/2 $wal | head -n1 | cut -d: -f1)
                 printf lost | dd of=$wal bs=1 seek=$at conv=notrunc"
            }
        }
    }
}

impl Outage {
    fn of_seed(seed: u64) -> Self {
        use State::*;
        const STATES: [State; 8] =
            [Running, Stopped, Stale, Emptied, Restarted, DatabaseDamaged, WalDamaged, Gone];
        let mut random = Random(seed);
        let size = if random.below(3) == 0 { 1 } else { 3 };
        loop {
            let mut pick = |count: usize| usize::try_from(random.below(count as u64)).unwrap();
            let members = Vec::from_iter((0..size).map(|_| STATES[pick(STATES.len())]));
            let backup = [None, Some(2), Some(WRITES)][pick(3)];
            let first_host = pick(size);
            let second_backup = backup.and([None, Some(1), Some(WRITES)][pick(3)]);
            let has_password = pick(2) == 1;
            // A member that still runs cannot have moved.
            let has_moved = pick(2) == 1 && !members.contains(&Running);
            let outage =
                Self { members, backup, second_backup, has_password, has_moved, first_host };
            let count = |state| outage.members.iter().filter(|member| **member == state).count();
            // The later writes need two members.
            if count(Stale) < 2
                && count(Running) < size
                && outage.members[outage.first_host] != Gone
                && outage.last_write() > 0
            {
                return outage;
            }
        }
    }

    /// The last write that a member or a repository still has.
    fn last_write(&self) -> u64 {
        let backups = self.backup.into_iter().chain(self.second_backup);
        self.members.iter().map(|state| state.last_write()).chain(backups).max().unwrap()
    }

    fn login(&self) -> String {
        if self.has_password { format!("--user root:{PASSWORD}") } else { String::new() }
    }

    fn doctor_flags(&self) -> String {
        match (self.backup, self.second_backup) {
            (None, _) => self.login(),
            (_, None) => format!("{REPOSITORY} {}", self.login()),
            _ => format!("--config {CONFIG_FILE} {}", self.login()),
        }
    }

    fn create(&self, hosts: &Hosts, client: &Client) {
        let with_state = |wanted: State| {
            let all = hosts.iter().zip(&self.members);
            all.filter(move |(_, state)| **state == wanted).map(|(host, _)| host)
        };
        let is_writer = |state: &State| *state != State::Stale || self.members.len() == 1;
        let writer = self.members.iter().position(is_writer).unwrap();
        let login = self.login();
        for write in 1..=WRITES {
            let script = format!("at {} {login} put write/{write} kept", writer + 1);
            run_script(&hosts[writer], &script).ok();
            for (index, state) in self.members.iter().enumerate() {
                // A linearizable read returns once this member has the write.
                if write == 1 || is_writer(state) {
                    run_script(&hosts[writer], &format!("at {} {login} get write/1", index + 1))
                        .ok();
                }
            }
            for host in with_state(State::Stale).filter(|_| write == 1) {
                let copy = if hosts.len() == 1 { "cp -a $data /old; start" } else { "" };
                run_script(host, &format!("stop; {copy}")).ok();
            }
            let backups = [(REPOSITORY, self.backup), (SECOND_REPOSITORY, self.second_backup)];
            for (repository, _) in backups.iter().filter(|(_, last)| *last == Some(write)) {
                let source = format!("--endpoints {} {login}", client.endpoints[writer]);
                hosts[writer].ssh(&format!("lifeboat backup {repository} {source}"));
            }
        }
        for ((host, state), endpoint) in hosts.iter().zip(&self.members).zip(&client.endpoints) {
            let stop = if *state == State::Running { "" } else { "stop; " };
            run_script(host, &format!("{stop}{}", state.script())).ok();
            if self.has_moved {
                host.ssh("sed -i 's/:2380/:2390/g' /etc/default/etcd");
            }
            let config = format!(
                "repositories: [{{name: a, url: /mnt/backups/etcd}}, {{name: b, url: /mnt/backups/second}}]\n\
                 clusters: [{{name: c, endpoints: ['{endpoint}'], repositories: [a, b], schedule: '@hourly'}}]\n"
            );
            host.write(CONFIG_FILE, config);
        }
        with_state(State::Gone).for_each(Host::cut_power);
        with_state(State::Restarted).for_each(|host| drop(run_script(host, "start").ok()));
    }
}

/// Follows doctor's steps, and knows only which hosts are gone and which members were emptied.
struct User<'a> {
    outage: &'a Outage,
    hosts: &'a Hosts,
    /// The commands that were run, each with the index of its host.
    done: BTreeSet<(usize, String)>,
}

/// The steps under one condition, as doctor has printed them on a host.
struct Alternative {
    host: usize,
    condition: String,
    steps: Vec<Value>,
}

impl User<'_> {
    fn is_gone(&self, host: usize) -> bool {
        self.outage.members[host] == State::Gone
    }

    /// Returns the cure of each fault that doctor finds on the host.
    fn run_doctor(&self, host: usize) -> Vec<Vec<Value>> {
        let flags = self.outage.doctor_flags();
        let run = self.hosts[host].try_ssh(&format!("lifeboat doctor {flags} -w json"));
        eprintln!("doctor on h{}: {}", host + 1, run.stdout);
        let report = run.json();
        let findings = report["findings"].as_array().unwrap().iter();
        let faults = findings
            .filter(|found| found["severity"] == "fault" && found["follows_from"].is_null());
        faults.map(|fault| fault["cure"].as_array().unwrap().clone()).collect()
    }

    /// Runs doctor on every host, and the first steps that are new. Takes an alternative only if
    /// there are none.
    fn follow_doctor(&mut self) {
        let mut alternatives = Vec::new();
        let order =
            (0..self.hosts.len()).map(|at| (at + self.outage.first_host) % self.hosts.len());
        for host in Vec::from_iter(order.filter(|host| !self.is_gone(*host))) {
            for cure in self.run_doctor(host) {
                for steps in cure.chunk_by(|one, next| one["only_if"] == next["only_if"]) {
                    match steps[0]["only_if"].as_str().map(str::to_owned) {
                        Some(condition) => {
                            alternatives.push(Alternative { host, condition, steps: steps.into() });
                        }
                        None if self.has_new_command(host, steps) => return self.run(host, steps),
                        None => {}
                    }
                }
            }
        }
        alternatives.retain(|alternative| self.holds(&alternative.condition));
        let revision = |alternative: &Alternative| {
            alternative.steps.iter().find_map(|step| step["revision"].as_i64())
        };
        // A cluster that is still starting needs another round.
        if let Some(chosen) = alternatives.into_iter().max_by_key(revision) {
            eprintln!("only if {}", chosen.condition);
            self.run(chosen.host, &chosen.steps);
        }
    }

    fn holds(&self, condition: &str) -> bool {
        let states = &self.outage.members;
        let names = |wanted: &dyn Fn(State) -> bool, words: &str| {
            let has_name = |at: usize| condition.starts_with(&format!("m{} {words}", at + 1));
            (0..states.len()).any(|at| wanted(states[at]) && has_name(at))
        };
        let has_all_writes = |state: State| state.last_write() == self.outage.last_write();
        let is_whole_condition = !condition.contains("obstacle") && !condition.contains("prefer");
        is_whole_condition
            && (condition.contains("gone for good or")
                || condition.contains("no revision above")
                || condition == "no member has the lost data"
                || condition.starts_with("its host is gone") && states.contains(&State::Gone)
                || names(&|state| state == State::Gone, "is lost too")
                || names(&has_all_writes, "has the correct data"))
    }

    fn has_new_command(&self, here: usize, steps: &[Value]) -> bool {
        self.list_commands(here, steps).iter().any(|command| !self.done.contains(command))
    }

    /// The commands on hosts that exist. Doctor itself runs on every host anyway.
    fn list_commands(&self, here: usize, steps: &[Value]) -> Vec<(usize, String)> {
        let locate = |step: &Value| {
            let number = step["host"].as_str().map(|name| name[1..].parse::<usize>().unwrap());
            let command = step["command"].as_str().filter(|command| *command != "lifeboat doctor");
            assert!(command.is_some() || number != Some(here + 1), "it names this host: {step}");
            Some((number.map_or(here, |number| number - 1), command?.to_owned()))
        };
        steps.iter().filter_map(locate).filter(|(host, _)| !self.is_gone(*host)).collect()
    }

    fn run(&mut self, here: usize, steps: &[Value]) {
        for (host, command) in self.list_commands(here, steps) {
            eprintln!("on h{}: {command}", host + 1);
            // A user would type the password at the prompt.
            let typed = command.replace("--user root", &self.outage.login());
            run_printed(&self.hosts[host], &typed);
            self.done.insert((host, command));
        }
    }
}

fn cure_outage(seed: u64) {
    let outage = Outage::of_seed(seed);
    eprintln!("seed {seed}: {outage:?}");
    let hosts = Hosts::builder().with_share().start(outage.members.len().try_into().unwrap());
    let mut builder = EtcdOnHosts::builder(Etcd::V3_6).data_dir("/var/lib/etcd/data");
    if outage.has_password {
        builder = builder.auth(PASSWORD);
    }
    let cluster = builder.security(Security::Plain).start(&hosts);
    hosts.iter().for_each(|host| prepare(&hosts, host, &cluster, Security::Plain));
    let client = cluster.client();
    outage.create(&hosts, &client);

    let mut user = User { outage: &outage, hosts: &hosts, done: BTreeSet::new() };
    let remaining = Vec::from_iter((0..hosts.len()).filter(|host| !user.is_gone(*host)));
    let read = |host: usize| {
        let arguments = ["get", "write/", "--prefix", "--keys-only", "--command-timeout=3s"];
        let run = client.try_etcdctl_at(host, arguments);
        (run.code == Some(0)).then(|| run.stdout.split_whitespace().count() as u64)
    };
    let is_cured = || remaining.iter().all(|host| read(*host) >= Some(outage.last_write()));
    for _ in 0..ROUNDS_MAX {
        if is_cured() {
            break;
        }
        user.follow_doctor();
    }
    let account =
        || format!("{outage:?}: {:?}", Vec::from_iter(remaining.iter().map(|index| read(*index))));
    until("every write on every remaining host", || is_cured().then_some(()), account);
}

/// The seeds of `CURE_SEEDS`, or else the default ones.
pub(super) fn list_seeds(default: &str) -> Vec<u64> {
    let number = |text: &str| text.parse::<u64>().expect("CURE_SEEDS has numbers and ranges");
    let expand = |part: &str| match part.split_once("..") {
        Some((first, end)) => number(first)..number(end),
        None => number(part)..number(part) + 1,
    };
    std::env::var("CURE_SEEDS").unwrap_or(default.to_owned()).split(',').flat_map(expand).collect()
}

#[test]
fn printed_commands_keep_every_surviving_write() {
    list_seeds(sample_or_exhaustive("1,2,3", "1..13")).into_iter().for_each(cure_outage);
}
