//! What each command does with `latest` after a rebuild that nobody has confirmed, and a later loss.

use crate::e2e_model::{
    etcd::read_snapshot, model::StateId, queries::list_candidates, run_seed, run_seeds,
    world::World,
};

#[test]
fn no_command_guesses_between_lines_of_data() {
    let failed = run_seeds("1", |setup, seed, _| {
        run_seed(setup, seed, false, World::run_two_losses).failures.is_empty()
    });
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

impl World {
    fn run_two_losses(&mut self, _: u64) {
        let trial = self.use_for_days();
        self.wipe();
        self.back_up(None);
        let first = self.find_last_backup();
        let real = self.use_for_days();
        let endpoints = self.production.cluster.endpoints();
        for command in [
            "restore --all-members out",
            "export out.db --at latest",
            &format!("undelete --prefix /k/ --raw --yes --endpoints {endpoints}"),
            "drill",
        ] {
            let run = self.machine.run(command);
            assert!(run.code == Some(5) && run.stderr.contains("two open timelines"), "{run}");
        }
        let shown = self.machine.run("inspect get /k/01").code_is(6);
        assert!(shown.stderr.contains("two open timelines"), "{shown}");

        for (answer, state) in [("1", Some(real)), ("2", Some(trial)), ("", None), ("3", None)] {
            let run = self.machine.run_on_terminal(&format!("export typed{answer}.db"), answer);
            let file = self.machine.directory.join(format!("typed{answer}.db"));
            assert_eq!(run.code, Some(if state.is_some() { 0 } else { 5 }), "{run}");
            let keys = file.exists().then(|| read_snapshot(&file));
            assert!(keys.as_ref() == state.map(|state| &self.model.states[state].keys), "{run}");
        }
        let unconfirmed = self.machine.run(&format!("confirm --endpoints {endpoints}"));
        assert!(
            unconfirmed.code == Some(5) && unconfirmed.stdout.contains("--at "),
            "{unconfirmed}"
        );

        self.machine.run("keep newest --as before-upgrade").ok();
        self.expect_state("--at before-upgrade", real);
        self.machine.run("copy latest --to off-site").ok();
        self.expect_candidates("--repo off-site", &[real, trial]);

        self.wipe();
        self.back_up(None);
        let empty = self.model.current();
        self.expect_candidates("", &[empty, real, trial]);
        // The released spelling confirms only the loss before its backup.
        let [first, second] = [first, self.find_last_backup()]
            .map(|name| format!("prune --first-after-reset {name}"));
        // Repeating the command must not confirm more.
        self.machine.run(&second).ok();
        self.machine.run(&second).ok();
        self.back_up(None);
        self.machine.run("prune --keep-last 1").ok();
        self.expect_candidates("", &[empty, trial]);
        self.machine.run(&first).ok();
        self.expect_state("", empty);
    }

    fn find_last_backup(&self) -> String {
        let last = self.backups.iter().max_by_key(|(_, state)| **state);
        last.unwrap().0.clone()
    }

    fn use_for_days(&mut self) -> StateId {
        self.machine.clock.step(2 * 86_400);
        for _ in 0..3 {
            self.write_all_keys();
        }
        self.back_up(None);
        self.model.current()
    }

    pub(crate) fn expect_state(&self, flags: &str, state: StateId) {
        let run = self.machine.run(format!("export point.db --force {flags}").trim_end()).ok();
        let keys = read_snapshot(&self.machine.directory.join("point.db"));
        assert!(keys == self.model.states[state].keys, "{run}");
    }

    pub(crate) fn expect_candidates(&self, flags: &str, states: &[StateId]) {
        let run = self.machine.run(format!("export point.db --force {flags}").trim_end());
        let points = list_candidates(&run);
        assert_eq!(points.len(), states.len(), "{run}");
        for (point, state) in points.into_iter().zip(states) {
            self.expect_state(&format!("--at {point} {flags}"), *state);
        }
    }
}
