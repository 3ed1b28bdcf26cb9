//! Each seed has two events that can leave a second timeline. `latest` must be the cluster's
//! state, or a question that lists every line, whatever the clock says.

use crate::e2e_model::{
    etcd::{Member, read_snapshot},
    model::StateId,
    queries::list_candidates,
    run_seed, run_seeds,
    world::{OldData, World},
};
use testbed::{SplitMix, until};

/// Eight consecutive seeds start with each event, with and without a capture.
const SUITE_SEEDS: &str = "1..8";

#[derive(Clone, Copy, Debug)]
enum Event {
    Revert,
    Rebuild,
    WrongClock,
    Clone,
}

const EVENTS: [Event; 4] = [Event::Revert, Event::Rebuild, Event::WrongClock, Event::Clone];

#[test]
fn latest_is_the_current_line_or_a_question() {
    let failed = run_seeds(SUITE_SEEDS, |setup, seed, is_verbose| {
        run_seed(setup, seed, is_verbose, World::run_lines).failures.is_empty()
    });
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

impl World {
    fn run_lines(&mut self, seed: u64) {
        self.random = SplitMix(seed);
        self.write_all_keys();
        self.back_up(None);
        if seed.is_multiple_of(2) {
            self.toggle_capture();
        }
        let first = EVENTS[(seed / 2 % 4) as usize];
        for event in [first, self.pick(EVENTS.to_vec()).unwrap()] {
            self.log(&format!("== {event:?}"));
            match event {
                Event::Revert | Event::Rebuild => self.lose_writes(event),
                Event::WrongClock => {
                    let hours = self.pick(vec![8, 48]).unwrap();
                    self.back_up_with_wrong_clock(hours);
                    self.back_up_with_wrong_clock(-hours);
                }
                Event::Clone => self.run_clone(),
            }
            self.restart_capture();
            self.confirm();
            self.write_and_store();
            self.expect_state("", self.model.current());
            self.expect_no_finding();
        }
    }

    fn write_and_store(&mut self) {
        self.write_all_keys();
        self.write_some();
        match self.capture {
            Some(_) => self.mark(),
            None => self.back_up(None),
        }
    }

    fn restart_capture(&mut self) {
        if self.capture.is_some() {
            self.toggle_capture();
            self.toggle_capture();
        }
    }

    fn lose_writes(&mut self, event: Event) {
        let old_disk = self.copy_disk();
        self.write_and_store();
        let lost = self.model.current();
        match event {
            Event::Revert => self.return_to_disk(old_disk),
            _ => self.wipe(),
        }
        self.mark();
        self.write_and_store();
        let later = self.model.current();
        self.expect_candidates("", &[later, lost]);
        // The first disk returns, which must not hide the writes in between.
        if self.one_in(2) {
            let OldData { state, token } = self.old_data.pop().unwrap();
            self.switch_data(self.old_data_path(state), token);
            self.model.visit(state);
            self.mark();
            self.write_and_store();
            self.expect_among_candidates(self.model.current());
            self.expect_among_candidates(later);
        }
    }

    fn back_up_with_wrong_clock(&mut self, hours: i64) {
        self.write_and_store();
        let has_capture = self.capture.is_some();
        if has_capture {
            self.toggle_capture();
        }
        self.machine.clock.step(hours * 3_600);
        self.back_up(None);
        self.machine.clock.step(-hours * 3_600);
        if has_capture {
            self.toggle_capture();
        }
        // Each restart of the capture compares its history with the misdated backup.
        for _ in 0..2 {
            self.write_all_keys();
            self.back_up(None);
            self.mark();
            self.restart_capture();
        }
        self.write_and_store();
        self.expect_state("", self.model.current());
        self.expect_no_finding();
    }

    /// A copy of the disk runs next to production, with the same kind of backups.
    fn run_clone(&mut self) {
        let mut copy = Member::new(self.production.cluster.version());
        self.write_and_store();
        self.clone_disk(&copy);
        self.mark();
        copy.cluster.start_all();
        let name = self.new_name("clone");
        let capture = self.capture.is_some().then(|| self.machine.start_capture(&copy, &name));
        if let Some(capture) = &capture {
            until(
                "the clone's capture",
                || capture.log().contains("resum").then_some(()),
                || capture.log(),
            );
        }
        let mut state = self.model.add_life(Some(self.model.current()), copy.read());
        for key in 0..12 {
            copy.transact(vec![self.put(key)]);
            state = self.model.add_write(state, copy.read());
        }
        self.write_all_keys();
        match capture {
            Some(capture) => {
                self.wait_for_segment();
                capture.stop();
            }
            None => self.back_up(Some((&copy, state))),
        }
        drop(copy);
        self.restart_capture();
        self.write_and_store();
        self.expect_among_candidates(self.model.current());
    }

    /// Unlike a mark, this does not depend on which timeline is the current one.
    fn wait_for_segment(&self) {
        let end = format!("-{:020}-", self.model.states[self.model.current()].revision);
        let history = self.machine.directory.join("repo/prod/history");
        let is_stored = || {
            let folders = history.read_dir().ok()?.flatten();
            let mut files =
                folders.filter_map(|folder| folder.path().read_dir().ok()).flatten().flatten();
            files.find(|file| file.file_name().to_string_lossy().contains(&end))
        };
        until("production's segment", is_stored, String::new);
    }

    fn expect_among_candidates(&self, state: StateId) {
        let run = self.machine.run("export point.db --force");
        let has_state = |point: &&str| {
            self.machine.run(&format!("export point.db --force --at {point}")).ok();
            read_snapshot(&self.machine.directory.join("point.db")) == self.model.states[state].keys
        };
        match &list_candidates(&run)[..] {
            [] => self.expect_state("", state),
            points => {
                assert!(points.len() > 1 && points.iter().any(has_state), "{run}");
                let status = self.machine.run("status");
                assert!(
                    status.code == Some(1) && status.stdout.contains("open timelines"),
                    "{status}"
                );
            }
        }
    }
}
