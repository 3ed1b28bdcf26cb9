//! Draws points of every kind, with the answers that the model accepts, and checks them.

use crate::e2e_model::{
    etcd::{Keys, read_snapshot},
    model::StateId,
    verdict::{Demand, PointKind, Query, Verdict},
    world::World,
};
use testbed::Run;

/// A state with fewer keys has been through a mass deletion or a wipe.
pub(crate) const FEW_KEYS: usize = 20;

/// A point, before it is decided how good the answer has to be.
struct Draft {
    point: String,
    accepted: Vec<StateId>,
    /// Whether the repository must have the point, and nothing makes it ambiguous.
    is_undisturbed: bool,
}

/// The points in the table of a command that has refused to choose, the most recent first.
pub(crate) fn list_candidates(run: &Run) -> Vec<&str> {
    let table = run.stderr.split_once("open timelines; choose one").unwrap_or_default().1;
    table.lines().filter_map(|row| row.split_once("  --at ")?.1.split(' ').next()).collect()
}

impl World {
    pub(crate) fn check(&mut self, kind: PointKind) {
        if let Some(query) = self.draw_query(kind) {
            self.export(&query);
        }
    }

    pub(crate) fn export(&mut self, query: &Query) {
        let run = self
            .machine
            .run(&format!("export point.db --force --accept-loss --at {}", query.point));
        let file = self.machine.directory.join("point.db");
        let keys = matches!(run.code, Some(0 | 6)).then(|| read_snapshot(&file));
        self.judge(query, &run, keys.as_ref());
    }

    pub(crate) fn judge(&mut self, query: &Query, run: &Run, keys: Option<&Keys>) {
        let Query { kind, point, accepted, demand } = query;
        let is_latest = *kind == PointKind::Latest;
        // Until its writes are stored, the later line may seem to have none of its own.
        let lost = if self.model.is_current_stored() { &[] } else { &self.disturbances.lost[..] };
        let expected = [&accepted[..], lost].concat();
        let verdict = match keys {
            None if is_latest && !list_candidates(run).is_empty() => {
                self.judge_candidates(query, run)
            }
            Some(keys) if is_latest && !self.is_on_line(keys, &expected) => {
                Err(format!("the wrong line: {}", self.model.describe(&self.model.find_keys(keys))))
            }
            _ => query.judge(&self.model, run, keys),
        };
        match verdict {
            Ok(verdict) => {
                self.log(&format!("--at {point}: {verdict:?}"));
                self.report.tally.add(*kind, verdict);
            }
            Err(problem) => {
                let expected = self.model.describe(accepted);
                let details = format!("expected ({demand:?}): {expected}\n{}", run.stderr);
                self.fail(format!("--at {point}: {problem}"), &details);
                self.report.tally.add(*kind, Verdict::Failed);
            }
        }
    }

    /// Whether the data directory of one of these states has had the keys.
    fn is_on_line(&self, keys: &Keys, states: &[StateId]) -> bool {
        let life = |state: &StateId| self.model.states[*state].life;
        self.model
            .find_keys(keys)
            .iter()
            .any(|found| states.iter().any(|it| life(it) == life(found)))
    }

    /// A refusal to choose needs a second line, and candidates that restore and include the right one.
    fn judge_candidates(&self, query: &Query, run: &Run) -> Result<Verdict, String> {
        if run.code != Some(5) || !self.disturbances.copy && self.disturbances.lost.is_empty() {
            return Err("a choice without a second line, or with the wrong exit code".to_owned());
        }
        let mut has_right_one = false;
        for point in list_candidates(run) {
            let run = self.machine.run(&format!("export point.db --force --at {point}"));
            // If a prune has left only a clone's backup as the base, the replay reports the conflict.
            if self.disturbances.foreign_backup && self.disturbances.prune && run.code == Some(3) {
                continue;
            }
            let file = self.machine.directory.join("point.db");
            let keys = (run.code == Some(0)).then(|| read_snapshot(&file));
            let keys = keys.filter(|keys| !self.model.find_keys(keys).is_empty());
            let keys = keys.ok_or_else(|| format!("{point} does not restore: {run}"))?;
            has_right_one |= self.is_on_line(&keys, &query.accepted);
        }
        has_right_one
            .then_some(Verdict::Refused)
            .ok_or_else(|| "the current line is not listed".to_owned())
    }

    pub(crate) fn draw_query(&mut self, kind: PointKind) -> Option<Query> {
        let Draft { point, accepted, is_undisturbed } = match kind {
            PointKind::Latest => self.draft_latest(),
            PointKind::Backup => self.draft_backup()?,
            PointKind::BackupAtRevision => self.draft_backup_at_revision()?,
            PointKind::Revision => self.draft_revision()?,
            PointKind::Time => self.draft_time()?,
            PointKind::Mark => self.draft_mark()?,
            PointKind::BeforeDelete => self.draft_before_delete()?,
            PointKind::Before => self.draft_before()?,
        };
        let has_few_keys = |state: &StateId| self.model.states[*state].keys.len() < FEW_KEYS;
        let may_be_refused = accepted.iter().any(has_few_keys)
            || self.disturbances.foreign_backup && kind != PointKind::Backup;
        let demand = if !is_undisturbed || may_be_refused {
            Demand::Honest
        } else if self.disturbances.any {
            Demand::Correct
        } else {
            Demand::Exact
        };
        Some(Query { kind, point, accepted, demand })
    }

    fn draft_latest(&self) -> Draft {
        let is_ambiguous = self.disturbances.reused_id || self.disturbances.clock_step;
        Draft {
            point: "latest".to_owned(),
            accepted: self.model.latest(),
            is_undisturbed: self.model.is_current_stored() && !is_ambiguous,
        }
    }

    fn draft_backup(&mut self) -> Option<Draft> {
        let mut backups = self.machine.list_backups();
        backups.sort_by_key(|backup| backup.revision);
        let backup = self.pick(backups)?;
        // Of a base that a capture has made, only the revision is known.
        let accepted = match self.backups.get(&backup.name) {
            Some(state) => vec![*state],
            None => self.model.find_revision(backup.revision),
        };
        Some(Draft { point: backup.name, accepted, is_undisturbed: true })
    }

    fn draft_backup_at_revision(&mut self) -> Option<Draft> {
        let (name, base) = self.pick(Vec::from_iter(self.backups.clone()))?;
        // Mostly a state of the same life; otherwise any, which may belong to another past.
        let (any_life, states) = (self.one_in(3), &self.model.states);
        let targets = (0..states.len()).filter(|state| {
            states[*state].revision >= states[base].revision
                && (any_life || states[*state].life == states[base].life)
        });
        let target = self.pick(targets.collect())?;
        let revision = self.model.states[target].revision;
        // A backup from before the first mark of a session may be the base of another timeline.
        let is_undisturbed = self.is_recorded(&[base, target])
            && !self.disturbances.reused_id
            && !self.disturbances.clock_step;
        let accepted = self.model.after_backup(base, revision);
        Some(Draft { point: format!("{name}@{revision}"), accepted, is_undisturbed })
    }

    fn draft_revision(&mut self) -> Option<Draft> {
        let state = self.draw_state()?;
        let revision = self.model.states[state].revision;
        Some(Draft {
            point: format!("revision:{revision}"),
            accepted: self.model.at_revision(revision),
            is_undisturbed: self.is_recorded(&[state]) && self.has_unique_revision(state),
        })
    }

    fn draft_time(&mut self) -> Option<Draft> {
        let index = self.pick((0..self.probes.len()).collect())?;
        let probe = &self.probes[index];
        Some(Draft {
            point: format!("time:{}", probe.time),
            accepted: vec![probe.state],
            is_undisturbed: probe.is_covered && !self.disturbances.clock_step,
        })
    }

    fn draft_mark(&mut self) -> Option<Draft> {
        let (name, state) = self.pick(Vec::from_iter(self.marks.clone()))?;
        Some(Draft { point: format!("mark:{name}"), accepted: vec![state], is_undisturbed: true })
    }

    fn draft_before_delete(&mut self) -> Option<Draft> {
        let deleted = (0..self.model.states.len()).flat_map(|state| self.model.deleted_by(state));
        let key = self.pick(deleted.cloned().collect())?;
        let accepted = self.model.before_delete(&key);
        let is_undisturbed = !self.disturbances.reused_id
            && !self.disturbances.clock_step
            && matches!(accepted[..], [state] if self.is_recorded(&[state, self.model.current()]));
        Some(Draft { point: format!("before-delete:{key}"), accepted, is_undisturbed })
    }

    fn draft_before(&mut self) -> Option<Draft> {
        let state = self.draw_state()?;
        let revision = self.model.states[state].revision;
        // The first keys are those that change most.
        let key = self.pick(self.model.states[state].keys.keys().take(6).cloned().collect())?;
        let accepted = self.model.before_change(&key, revision);
        let is_undisturbed = self.has_unique_revision(state)
            && matches!(accepted[..], [before] if self.is_recorded(&[before, state]));
        Some(Draft { point: format!("before:{key}@{revision}"), accepted, is_undisturbed })
    }

    fn draw_state(&mut self) -> Option<StateId> {
        self.pick((0..self.model.states.len()).collect())
    }

    /// Returns true if history must have all of these states, without a gap between them.
    fn is_recorded(&self, states: &[StateId]) -> bool {
        self.recorded.iter().any(|chain| states.iter().all(|state| chain.contains(state)))
    }

    fn has_unique_revision(&self, state: StateId) -> bool {
        self.model.find_revision(self.model.states[state].revision) == [state]
    }
}
