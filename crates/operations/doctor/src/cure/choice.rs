//! Chooses among the cures that bring data back, by the results of their dry runs.
//!
//! The sources of a recovery are compared by `recover run` itself. What remains here is the choice
//! between that recovery, a repair in place, and the salvage of damaged data.
//!
//! The rules do no I/O. If a result is missing, the chosen step carries a request for it, and the
//! rules are applied again once the dry run has ended.

use crate::{
    dry_run::{DryRun, DryRunRequest, Outcome, Quality, SourceOption},
    facts::Observations,
    finding::{Step, only_if},
};
use advice::Verb;
use std::collections::VecDeque;
use units::Revision;

/// A way to bring data back.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidate {
    /// Names it in a list, as in "a repair of m1".
    pub(crate) title: String,
    /// The first `lifeboat repair` or `lifeboat recover` among them is checked.
    pub(crate) steps: Vec<Step>,
    /// The member whose files it uses.
    pub(crate) source: Option<String>,
    /// What the observations suggest. It counts only if there is no dry run.
    pub(crate) expected: Outcome,
    /// Whether it loses nothing that the cluster has, so that no other needs to be tried.
    pub(crate) is_lossless: bool,
    /// Whether it is tried only if nothing else can use the same member's files.
    pub(crate) is_last_resort: bool,
    /// Why a dry run would not show whether it works.
    pub(crate) obstacle: Option<String>,
    /// See [`DryRunRequest::stops_serving`].
    pub(crate) stops_serving: bool,
}

/// The steps of the best candidate, followed by any alternatives.
#[derive(Debug)]
pub(crate) struct Choice {
    pub(crate) steps: Vec<Step>,
    pub(crate) verdict: Verdict,
    /// The revision that the steps restore.
    pub(crate) revision: Option<Revision>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Its dry run has passed, or is yet to run.
    Checked,
    Unchecked,
    /// Its first step removes an obstacle.
    Blocked,
    /// No candidate has passed.
    Refused,
}

/// A candidate that no dry run has refused.
struct Usable {
    candidate: Candidate,
    outcome: Outcome,
    /// Why it was not checked.
    unchecked: Option<String>,
    /// What must be done before it can run.
    blocked: Option<String>,
}

impl Candidate {
    fn find_checked_step(&mut self) -> Option<&mut Step> {
        let is_checked = |step: &&mut Step| {
            step.only_if.is_none()
                && matches!(step.verb, Some(Verb::Repair | Verb::Recover | Verb::Replace))
        };
        self.steps.iter_mut().find(is_checked)
    }

    fn is_repair(&self) -> bool {
        self.steps.iter().any(|step| step.verb == Some(Verb::Repair))
    }

    /// The same recovery, from a source that it would not choose by itself.
    fn select(&self, source: SourceOption) -> Self {
        let mut selected = Self {
            title: source.title,
            source: source.member,
            steps: self.steps.clone(),
            stops_serving: self.stops_serving,
            ..Self::default()
        };
        let text = format!("rebuild the cluster from {}", selected.title);
        if let Some(step) = selected.find_checked_step() {
            step.command = step.command.take().map(|command| format!("{command} {}", source.flags));
            step.text = text;
        }
        selected
    }
}

impl Usable {
    /// The higher, the fewer writes are lost. A member's unchecked files may have every write. An
    /// obstacle only decides between equal data.
    fn rank(&self) -> (i64, bool, bool) {
        let Outcome { revision, doubtful, quality, .. } = self.outcome;
        let may_have_all = self.candidate.source.is_some() && self.blocked.is_none();
        let unknown = if may_have_all { i64::MAX } else { 0 };
        let kept =
            revision.map_or(unknown, |revision| revision.0.saturating_sub_unsigned(doubtful));
        (kept, quality != Quality::Inexact, self.blocked.is_none())
    }

    /// Whether `other` cannot be better, so that its dry run can be skipped.
    fn supersedes(&self, other: &Candidate) -> bool {
        let is_exact = self.outcome.quality == Quality::Exact && self.blocked.is_none();
        let has_same_source = other.source.is_some() && other.source == self.candidate.source;
        let reaches = |limit: Revision| self.outcome.revision >= Some(limit);
        has_same_source && (is_exact || other.is_last_resort && self.blocked.is_none())
            || is_exact && other.expected.revision.is_some_and(reaches)
    }

    /// Its steps, with the result of the dry run.
    fn into_steps(mut self, reports_checks: bool) -> Vec<Step> {
        if let Some(step) = self.candidate.find_checked_step().filter(|_| reports_checks) {
            let Outcome { revision, loss, known_losses, .. } = self.outcome;
            step.checked = Some(self.unchecked.is_none() && self.blocked.is_none());
            step.revision = revision;
            let blocked = self.blocked.as_ref().map(|_| "it depends on the first step".to_owned());
            let mut note = match (self.unchecked.or(blocked), revision) {
                (None, None) => format!("Dry run passed. It loses {loss}."),
                (None, Some(revision)) => {
                    format!("Dry run passed. It restores revision {revision}, and loses {loss}.")
                }
                (Some(why), None) => format!("Not checked: {why}."),
                (Some(why), Some(revision)) => {
                    format!("Not checked: {why}. It should restore revision {revision}.")
                }
            };
            if let Some(command) = step.command.as_mut().filter(|_| !known_losses.is_empty()) {
                *command += " --accept-loss";
                note += &format!(" --accept-loss accepts this: {}.", known_losses.join("; "));
            }
            step.note = Some(note);
        }
        let first = self.blocked.map(|what| Step::manual(format!("remove this obstacle: {what}")));
        first.into_iter().chain(self.candidate.steps).collect()
    }
}

impl Observations {
    /// Whether cures are checked. During an unfinished run, a `recover` command would resume it.
    pub(crate) fn runs_dry_runs(&self) -> bool {
        self.invocation.program.is_some()
            && self.members.iter().all(|member| member.unfinished_run.is_none())
    }

    /// Chooses the candidate that loses the least. Of equal ones, it takes the first.
    pub(crate) fn choose(&self, candidates: Vec<Candidate>) -> Choice {
        let preferred = candidates.first().map(|first| first.steps.clone()).unwrap_or_default();
        let mut usable = Vec::<Usable>::new();
        let (mut queue, mut must_ask) = (VecDeque::from(candidates), false);
        while let Some(mut candidate) = queue.pop_front() {
            let is_superseded =
                !must_ask && usable.iter().any(|other| other.supersedes(&candidate));
            // Only a recovery finds that a member which is ahead has diverged from its backups.
            let may_have_diverged = candidate.source.is_none()
                && usable.iter().any(|other| other.candidate.is_repair());
            if is_superseded && !may_have_diverged {
                continue;
            }
            let expected = candidate.expected.clone();
            let (outcome, unchecked, blocked) = match self.look_up(&mut candidate) {
                Some(result) if is_superseded && !result.shows_divergence() => continue,
                Some(DryRun::Passed(outcome)) => (outcome, None, None),
                Some(DryRun::Unchecked(why)) => (expected, Some(why), None),
                Some(DryRun::Blocked { obstacle, revision }) => {
                    let revision = revision.or(expected.revision);
                    (Outcome { revision, ..expected }, None, Some(obstacle))
                }
                Some(DryRun::Undecided { sources, have_diverged }) => {
                    // A repair does not name its source, so it cannot express the user's choice.
                    usable.retain(|found| !(have_diverged && found.candidate.is_repair()));
                    let is_new = |source: &SourceOption| {
                        usable.iter().all(|other| other.candidate.source != source.member)
                    };
                    let sources = sources.into_iter().filter(is_new);
                    queue = sources.map(|source| candidate.select(source)).collect();
                    must_ask = have_diverged;
                    continue;
                }
                Some(DryRun::Refused(_) | DryRun::NeedsStop { .. }) => continue,
                None => {
                    let steps = candidate.steps;
                    return Choice { steps, verdict: Verdict::Checked, revision: None };
                }
            };
            let found = Usable { candidate, outcome, unchecked, blocked };
            if found.candidate.is_lossless && found.outcome.quality == Quality::Exact {
                return self.offer(found, Vec::new());
            }
            usable.push(found);
        }
        usable.sort_by_key(|found| std::cmp::Reverse(found.rank()));
        must_ask |= usable.iter().any(|found| found.outcome.quality == Quality::Incomparable);
        match usable.len() {
            0 => refuse(preferred),
            2.. if must_ask => self.ask_user(usable),
            _ => self.offer(usable.remove(0), usable),
        }
    }

    /// Returns the result of the candidate's dry run, or else adds a request for it to its step.
    pub(super) fn look_up(&self, candidate: &mut Candidate) -> Option<DryRun> {
        let title = candidate.title.clone();
        let stops_serving = candidate.stops_serving;
        let obstacle = candidate.obstacle.clone();
        let Some(step) = candidate.find_checked_step().filter(|_| self.runs_dry_runs()) else {
            return Some(DryRun::Unchecked(String::new()));
        };
        if let Some(why) = obstacle.or_else(|| self.find_obstacle(step)) {
            return Some(DryRun::Unchecked(why));
        }
        let command = step.command.clone().unwrap_or_default();
        let is_recovery = step.verb == Some(Verb::Recover);
        let request =
            DryRunRequest { title, command, host: step.host.clone(), stops_serving, is_recovery };
        let known = self.dry_runs.iter().find(|(known, _)| *known == request);
        step.pending = known.is_none().then_some(request);
        known.map(|(_, result)| result.clone())
    }

    /// A dry run needs the hosts that doctor has examined.
    fn find_obstacle(&self, step: &Step) -> Option<String> {
        let knows_service = self.members.iter().any(|member| member.service().is_some());
        match &step.host {
            Some(host) if self.cluster_file.is_none() => {
                Some(format!("only `lifeboat doctor` on {host} can check it"))
            }
            None if !knows_service && step.verb != Some(Verb::Repair) => {
                Some("first run it with --dry-run".to_owned())
            }
            _ => None,
        }
    }

    /// The best candidate, and another one if the best may fail or is not better in every respect.
    fn offer(&self, best: Usable, others: Vec<Usable>) -> Choice {
        let revision = best.outcome.revision;
        let verdict = match (&best.blocked, &best.unchecked) {
            (Some(_), _) => Verdict::Blocked,
            (None, Some(_)) => Verdict::Unchecked,
            (None, None) => Verdict::Checked,
        };
        let find_condition = |other: &Usable| match (best.outcome.quality, other.outcome.quality) {
            _ if verdict == Verdict::Unchecked && revision.is_none() => Some("that fails"),
            (Quality::Inexact, Quality::Exact) if other.outcome.revision.is_none() => {
                Some("you have a backup, and prefer its older but exact data")
            }
            (Quality::Inexact, Quality::Exact) => Some("you prefer older but exact data"),
            (Quality::Exact, Quality::Inexact) if other.outcome.revision > revision => {
                Some("you prefer newer data that lacks some keys")
            }
            _ => None,
        };
        let alternative = others.into_iter().find_map(|other| {
            Some(only_if(find_condition(&other)?, other.into_steps(self.runs_dry_runs())))
        });
        let mut steps = best.into_steps(self.runs_dry_runs());
        steps.extend(alternative.into_iter().flatten());
        Choice { steps, verdict, revision }
    }

    fn ask_user(&self, usable: Vec<Usable>) -> Choice {
        let mut steps = vec![Step::manual(
            "decide which data the cluster served last; their revisions do not show it",
        )];
        for found in usable {
            let condition = format!("you choose {}", found.candidate.title);
            let own = found.into_steps(self.runs_dry_runs()).into_iter();
            steps.extend(only_if(&condition, own.map(|step| Step { is_choice: true, ..step })));
        }
        Choice { steps, verdict: Verdict::Checked, revision: None }
    }
}

fn refuse(preferred: Vec<Step>) -> Choice {
    let mut steps = vec![Step::manual(
        "no cure passes its dry run: remove an obstacle under \"Ruled out\", and run doctor again",
    )];
    steps.extend(only_if("the obstacle is removed", preferred));
    Choice { steps, verdict: Verdict::Refused, revision: None }
}

#[cfg(test)]
mod tests;
