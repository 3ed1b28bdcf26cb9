//! A cluster lives through two to four incidents. Lifeboat must never guess
//! which timeline to restore.
//!
//! `lab` has the hosts, `lines` is the oracle, and `user` runs and checks the printed commands.

mod lab;
mod lines;
mod user;

use super::mishaps::{BACKUP, choose};
use crate::e2e_model::{Setup, run_seeds};
use lab::Lab;
use lines::{DAY, Data, Fate, Lines};
use std::{
    cell::RefCell,
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    process::Command,
    sync::Once,
};
use testbed::{Run, SplitMix};
use user::Ending;

/// Even seeds have a daemon with history.
const SUITE_SEEDS: &str = "2,15,27";

/// A careless user also rehearses with this command.
const SHEET: &str = "sh recovery-sheet.txt --replaces m1 --original-is-lost";

/// The time between two events of one day.
const PAUSE: i64 = 1_200;

#[derive(Clone, Copy, Debug)]
enum Incident {
    Loss,
    Rebuild,
    EtcdutlRestore,
    Rehearsal,
    Move,
    ReturningHost,
    Outage(Ending),
}

struct Story<'a> {
    lab: Lab<'a>,
    lines: Lines,
    random: SplitMix,
    /// The host that the last move has left, and its line.
    old_host: Option<(usize, usize)>,
    /// The losses that were open before that move.
    losses_at_move: Vec<(usize, Fate)>,
    /// The points that were exported since the last step or backup.
    exports: RefCell<BTreeMap<String, (Run, Option<Data>)>>,
    has_uncommitted_run: bool,
    steps: Vec<String>,
    faults: RefCell<Vec<String>>,
}

#[test]
fn incidents_never_restore_the_wrong_line() {
    let (directory, once) = (tempfile::tempdir().unwrap(), Once::new());
    let binary = directory.path().join("lifeboat");
    let failed = run_seeds(SUITE_SEEDS, |setup, seed, is_verbose| {
        // Every host keeps a copy in memory.
        once.call_once(|| {
            let original = setup.lifeboat.command([""; 0]);
            Run::of(Command::new("strip").arg("-o").arg(&binary).arg(original.get_program())).ok();
        });
        catch_unwind(|| run_seed(setup, &binary, seed, is_verbose)).unwrap_or(false)
    });
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

fn run_seed(setup: &Setup, binary: &Path, seed: u64, is_verbose: bool) -> bool {
    let mut story = Story {
        lab: Lab::start(setup, binary, seed),
        lines: Lines::default(),
        random: SplitMix(seed),
        old_host: None,
        losses_at_move: Vec::new(),
        exports: RefCell::default(),
        has_uncommitted_run: false,
        steps: Vec::new(),
        faults: RefCell::default(),
    };
    let panic = catch_unwind(AssertUnwindSafe(|| story.run())).err();
    let (lab, mut faults) = (&story.lab, story.faults.take());
    if let Some(panic) = panic {
        let message = panic.downcast_ref::<String>().map_or("a panic", String::as_str);
        faults.extend(message.lines().next().map(str::to_owned));
        lab.note(format!("FAULT: {message}"));
    }
    let mut report = String::new();
    if is_verbose || !faults.is_empty() {
        let host = &lab.hosts[lab.production];
        lab.note(lab.run("lifeboat list").stdout);
        lab.note(host.try_ssh("journalctl -o cat -u lifeboat -n 30").stdout);
        report = format!("=== seed {seed}\n{}\n", lab.log.take().join("\n"));
    }
    let result = if faults.is_empty() { "ok".to_owned() } else { format!("FAILED {faults:?}") };
    println!("{report}seed {seed}: {result} after {}", story.steps.join(", "));
    faults.is_empty()
}

impl Story<'_> {
    fn run(&mut self) {
        let line = self.lines.add(Fate::Current, Data::new());
        (0..4).for_each(|_| self.write(0, line));
        self.lab.protect();
        self.work();
        for _ in 0..2 + self.random.below(3) {
            let incident = self.draw_incident();
            self.apply(incident);
            self.let_days_pass();
            self.read_findings();
        }
        // A daemon could take a later backup meanwhile.
        if !self.lab.has_history && !self.lines.losses().is_empty() {
            self.check_copy();
        }
        // A recovery is expensive, so the last one runs only if something could mislead it.
        if self.has_uncommitted_run || self.lines.select(|fate| fate != Fate::Ended).len() > 1 {
            self.apply(Incident::Outage(Ending::Committed));
            self.check();
        }
    }

    fn step(&mut self, step: String) {
        let fates = Vec::from_iter(self.lines.all.iter().map(|line| line.fate));
        self.lab.note(format!("{step}, at {} s with the lines {fates:?}", self.lab.now));
        self.steps.push(step);
        self.exports.take();
    }

    /// Records the first fault of each kind. A fault after which the story cannot continue panics.
    fn fail(&self, fault: &str, details: &str, run: &Run) {
        let mut faults = self.faults.borrow_mut();
        if !faults.iter().any(|earlier| earlier == fault) {
            faults.push(fault.to_owned());
            self.lab.note(format!("FAULT: {fault}\n{details}\n{run}"));
        }
    }

    fn toss(&mut self) -> bool {
        self.random.below(2) == 0
    }

    fn draw_incident(&mut self) -> Incident {
        if self.old_host.is_some() && self.toss() {
            return Incident::ReturningHost;
        }
        match self.random.below(16) {
            0..3 => Incident::Loss,
            3..6 => Incident::Rebuild,
            6..8 => Incident::EtcdutlRestore,
            8..10 => Incident::Rehearsal,
            10..13 => Incident::Move,
            13 => Incident::Outage(Ending::Uncommitted),
            14 => Incident::Outage(Ending::Resumed(2 + self.random.below(6))),
            _ => Incident::Outage(Ending::Abandoned),
        }
    }

    fn apply(&mut self, incident: Incident) {
        self.step(format!("{incident:?}"));
        match incident {
            Incident::Loss | Incident::Rebuild => {
                self.lab.destroy_etcd();
                self.start_on_other_data(matches!(incident, Incident::Rebuild));
            }
            Incident::EtcdutlRestore => self.restore_with_etcdutl(),
            Incident::Rehearsal => self.rehearse(),
            Incident::Move => {
                self.old_host = Some((self.lab.production, self.lines.current()));
                let losses = self.lines.losses().into_iter();
                self.losses_at_move =
                    losses.map(|line| (line, self.lines.all[line].fate)).collect();
                self.lab.hosts[self.lab.production].lose();
                self.lab.production = self.lab.add_spare();
                let ending = choose(&mut self.random, &[Ending::Committed, Ending::Uncommitted]);
                self.recover_production(SHEET, ending);
            }
            Incident::ReturningHost => {
                let (host, line) = self.old_host.take().unwrap();
                self.lab.hosts[host].restore_network();
                self.lab.hosts[host].power_on();
                let data = self.lab.read(host).data;
                assert_eq!(data, *self.lines.end_of(line));
                self.run_in_parallel(host, data);
                self.adopt_reopened_losses();
            }
            Incident::Outage(ending) => {
                self.lab.destroy_etcd();
                self.recover_production("lifeboat recover run", ending);
            }
        }
    }

    fn start_on_other_data(&mut self, is_intended: bool) {
        self.lab.start_etcd();
        let data = self.lab.read(self.lab.production).data;
        self.lines.replace_current(Fate::Lost { is_intended }, data);
        self.work();
    }

    fn restore_with_etcdutl(&mut self) {
        let (host, line) = (self.lab.production, self.lines.current());
        let cluster_id = self.lab.read(host).cluster_id;
        self.lab.etcdctl("snapshot save earlier.db");
        (0..3).for_each(|_| self.write(host, line));
        self.work();
        self.lab.destroy_etcd();
        self.lab.restore_with_etcdutl("earlier.db");
        self.start_on_other_data(true);
        // A new cluster ID shows that the restore was deliberate, so it need not be reported.
        if self.lab.read(host).cluster_id != cluster_id && !self.read_losses().1.contains_key(&line)
        {
            self.lines.all[line].fate = Fate::Ended;
        }
    }

    /// Runs production's sheet on a spare host that cannot reach production.
    fn rehearse(&mut self) {
        let spare = self.lab.add_spare();
        self.lab.hosts[spare].isolate_from(&self.lab.hosts[self.lab.production]);
        let line = self.recover(spare, SHEET, Ending::Uncommitted);
        let service = self.lab.run_on(spare, "systemctl is-active lifeboat");
        if service.code != Some(0) {
            return self.lab.hosts[spare].cut_power();
        }
        // Without history, nothing in the repository shows that production still runs.
        if self.is_history_reliable() {
            self.fail("a rehearsal starts backups under production's name", "", &service);
        }
        self.run_in_parallel(spare, self.lines.end_of(line).clone());
        self.lines.last_loss = None;
    }

    /// Another host takes backups under production's name, until the user turns it off.
    fn run_in_parallel(&mut self, host: usize, data: Data) {
        let line = self.lines.add(Fate::Parallel, data);
        let (has_clients, writes_last) = (self.toss(), self.toss());
        for round in 0..=u8::from(writes_last) {
            self.lab.pass(PAUSE);
            if has_clients {
                self.write(host, line);
            }
            // Lifeboat may refuse this backup.
            self.lab.run_on(host, &format!("lifeboat {BACKUP}"));
            if round == 0 {
                self.work();
            }
        }
        self.lab.hosts[host].ssh("systemctl stop lifeboat");
        self.lab.hosts[host].cut_power();
    }

    fn recover_production(&mut self, command: &str, ending: Ending) {
        self.lab.pass(PAUSE);
        let line = self.recover(self.lab.production, command, ending);
        self.has_uncommitted_run = !matches!(ending, Ending::Committed);
        self.continue_from(line);
    }

    /// Records that production was recovered from this line. If that is the current one, the loss
    /// that started it ends too. Other losses stay open.
    fn continue_from(&mut self, line: usize) {
        if let Some(lost) = self.lines.last_loss.filter(|_| line == self.lines.current()) {
            self.lines.all[lost].fate = Fate::Ended;
        }
        self.lines.replace_current(Fate::Ended, self.lines.end_of(line).clone());
        self.lines.all[line].fate = Fate::Ended;
        self.lab.reset_daemon();
        self.work();
    }

    fn let_days_pass(&mut self) {
        let days = choose(&mut self.random, &[0, 0, 3, 40]);
        if days > 0 {
            self.step(format!("{days} days"));
            self.lab.etcdctl(&format!("compact {}", self.lab.read(self.lab.production).revision));
            self.lab.pass(days * DAY);
            self.work();
            self.lab.run("lifeboat verify");
        }
        if self.toss() {
            self.step("prune".to_owned());
            let prune = self.lab.run("lifeboat prune --keep-last 1");
            if prune.code != Some(0) && self.lines.parallel().is_empty() {
                self.fail("prune fails", "", &prune);
            }
        }
    }

    /// The user resolves one finding, or ignores them all.
    fn read_findings(&mut self) {
        let (advice, losses) = (self.check(), self.lines.losses());
        if self.toss() {
            return;
        }
        if !losses.is_empty() {
            let line = choose(&mut self.random, &losses);
            let Some(advice) = advice.get(&line) else { return };
            self.resolve(line, advice);
            self.check();
        } else if !self.lines.parallel().is_empty() {
            self.resolve_shared_name();
            self.check();
        }
    }

    /// Writes to production, and stores all writes. Returns the name of the backup.
    fn work(&mut self) -> String {
        let (host, line) = (self.lab.production, self.lines.current());
        self.lab.pass(PAUSE);
        self.write(host, line);
        let backup = self.lab.run(&format!("lifeboat {BACKUP} --json"));
        assert!(matches!(backup.code, Some(0 | 6)), "a backup fails\n{backup}");
        self.exports.take();
        if self.is_history_reliable() {
            self.write(host, line);
            self.lab.wait_for_history();
        }
        backup.json()["results"][0]["name"].as_str().unwrap().to_owned()
    }

    /// Under a shared name, history promises nothing.
    fn is_history_reliable(&self) -> bool {
        self.lab.has_history && self.lines.parallel().is_empty()
    }

    /// Uses its own generator, so that the number of writes does not change the incidents.
    fn write(&mut self, host: usize, line: usize) {
        let round = self.lines.all[line].states.len();
        let mut random = SplitMix((line * 1_000 + round) as u64);
        for number in 0..3 + random.below(4) {
            let value = vec![b'v'; usize::try_from(random.below(200)).unwrap()];
            self.lab.put(host, format!("/line{line}/{round}/{number}"), value);
        }
        self.lines.all[line].states.push(self.lab.read(host).data);
    }
}
