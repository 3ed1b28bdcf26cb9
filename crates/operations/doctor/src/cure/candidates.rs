//! The ways to bring data back: a repair, a salvage, a replacement, a survivor's data and a backup.
//! These functions list those that may apply. Their dry runs decide.

use super::choice::Candidate;
use crate::{
    data::{DamageKind, is_foreign},
    dry_run::{Outcome, Quality},
    facts::{MemberFacts, Observations},
    finding::Step,
};
use advice::Verb;

impl Observations {
    /// The repair of a damaged member in place, and for the only member also its salvage.
    pub(super) fn list_repairs(&self, member: &MemberFacts, is_alone: bool) -> Vec<Candidate> {
        let name = &member.name;
        let repair = |title: String, text: &str, flag: Option<&str>, quality| Candidate {
            title,
            steps: self.repair(member, text, flag).into(),
            source: Some(name.clone()),
            expected: Outcome { revision: member.data.revision(), quality, ..Outcome::default() },
            // The only member may still be older than its backups.
            is_lossless: !is_alone,
            ..Candidate::default()
        };
        let quality = match member.data.damage_kind() {
            Some(DamageKind::Repairable | DamageKind::NeedsBase) => Quality::Exact,
            Some(DamageKind::RepairableWithLoss) => Quality::Inexact,
            Some(DamageKind::LostEntries | DamageKind::NoWal) | None => return Vec::new(),
        };
        let text = "rebuild the data from its WAL; the old files are kept";
        let mut candidates = vec![repair(format!("a repair of {name}"), text, None, quality)];
        if is_alone {
            let text = "salvage the readable keys; the old files are kept";
            let title = format!("a salvage of {name}");
            candidates.push(repair(title, text, Some("--salvage"), Quality::Inexact));
        }
        candidates
    }

    /// New data for the member, from the others.
    pub(super) fn replacement(&self, member: &MemberFacts) -> Candidate {
        let steps = self.list_replacement_steps(member, None);
        let needs_preparation = steps.len() > 1 + usize::from(member.container().is_some());
        let has_running_sibling = member.container().is_some() && member.files.is_in_use;
        Candidate {
            title: format!("the replacement of {}", member.name),
            steps,
            is_lossless: true,
            obstacle: (needs_preparation || has_running_sibling)
                .then(|| "it depends on the steps before it".to_owned()),
            ..Candidate::default()
        }
    }

    /// The sources of a new cluster without the members named in `gone`.
    pub(super) fn list_sources(&self, gone: &[&str]) -> Vec<Candidate> {
        let members = self.members.iter().filter(|member| !is_foreign(self, member));
        let damaged = members.clone().filter(|member| member.data.damage_kind().is_some());
        let intact = members.filter(|member| {
            let responds = self.responding().any(|(running, _)| running.name == member.name);
            responds || member.data.last_index().is_some() && member.data.damage_kind().is_none()
        });
        let progress = |member: &&MemberFacts| {
            let index = member.state().map(|state| state.raft_index).or(member.data.last_index());
            (member.revision(), index)
        };
        let latest = intact.rev().max_by_key(progress);

        // `recover run` compares all sources, but cannot know of damage that only doctor found.
        let has_damage = damaged.clone().next().is_some();
        // It takes no data from a cluster that serves, and does not go back to before a loss.
        let has_loss = crate::backups::find_best_point(self).is_some_and(|(_, at)| at.is_some());
        let is_serving = self.members.iter().any(MemberFacts::is_serving);
        let names_member = has_damage || has_loss || is_serving;
        let unnamed = latest.filter(|_| !names_member);
        let mut candidates = Vec::from_iter(unnamed.map(|member| self.most_data(member, gone)));
        let named = latest.map(|member| self.survivor(member, None, gone));
        candidates.extend(named.clone().filter(|_| names_member));
        for member in damaged {
            let flags = match member.data.damage_kind() {
                Some(DamageKind::NoWal) => [Some("--db-only"), Some("--salvage")],
                _ => [None, Some("--salvage")],
            };
            let with_flag = |flag| Candidate {
                // A repair in place has the same result, and keeps the member's identity.
                is_last_resort: flag == Some("--salvage") || self.count_voters() == 1,
                ..self.survivor(member, flag, gone)
            };
            candidates.extend(flags.map(with_flag));
        }
        candidates.push(self.backup(gone));
        // Only a member that is named is restored if the backups cannot be read.
        candidates.extend(named.filter(|_| !names_member));
        candidates
    }

    /// A new cluster from the source that contains all others, on the host of the `latest` member.
    fn most_data(&self, latest: &MemberFacts, gone: &[&str]) -> Candidate {
        let stored = crate::backups::find_best_point(self).map(|(revision, _)| revision);
        let text = "rebuild the cluster from the source with the most data";
        Candidate {
            title: "the latest data".to_owned(),
            steps: self.recover(text, Verb::Recover.alone(), Some(latest), gone),
            source: Some(latest.name.clone()),
            expected: Outcome { revision: latest.revision().max(stored), ..Outcome::default() },
            obstacle: self.find_file_obstacle(gone),
            ..Candidate::default()
        }
    }

    /// A new cluster from the data of `member`.
    fn survivor(&self, member: &MemberFacts, flag: Option<&str>, gone: &[&str]) -> Candidate {
        let name = member.etcd_name();
        let (what, quality) = match flag {
            Some("--db-only") => (format!("the database of {name}"), Quality::Inexact),
            Some(_) => (format!("the readable keys of {name}"), Quality::Inexact),
            None => (format!("the data of {name}"), Quality::Exact),
        };
        let command = Verb::Recover.with(["--from-member", name]).and(flag);
        let text = format!("rebuild the cluster from {what}");
        let is_known = member.data.damage_kind().is_none_or(|kind| kind == DamageKind::Repairable)
            || flag == Some("--db-only");
        let revision = member.revision().filter(|_| is_known);
        Candidate {
            title: what,
            steps: self.recover(&text, command, Some(member), gone),
            source: Some(member.name.clone()),
            expected: Outcome { revision, quality, ..Outcome::default() },
            obstacle: self.find_file_obstacle(gone),
            ..Candidate::default()
        }
    }

    /// A new cluster from the last good point of the repository.
    pub(super) fn backup(&self, gone: &[&str]) -> Candidate {
        let (revision, point) = crate::backups::find_best_point(self).unzip();
        let point = point.flatten();
        let command = Verb::Recover.with(point.iter().flat_map(|point| ["--at", point]));
        let mut obstacle = self.find_file_obstacle(gone);
        if !self.invocation.has_repository {
            let text = "restore a backup, which doctor has not examined: pass its repository to \
                        doctor with --repo, or a snapshot file to `recover run` with --backup";
            let (title, steps) = ("a backup".to_owned(), vec![Step::manual(text)]);
            return Candidate { title, steps, ..Candidate::default() };
        } else if crate::backups::has_several_losses(self) {
            obstacle = Some("it first asks which of several open timelines you want".to_owned());
        }
        let text = match point {
            Some(_) => "restore the last point before the loss",
            None => "restore the latest data",
        };
        Candidate {
            title: "the backups".to_owned(),
            steps: self.recover(text, command, None, gone),
            expected: Outcome { revision, ..Outcome::default() },
            obstacle,
            ..Candidate::default()
        }
    }

    fn find_file_obstacle(&self, gone: &[&str]) -> Option<String> {
        (self.cluster_file.is_some() && !gone.is_empty())
            .then(|| "after editing the cluster file, run doctor again to check it".to_owned())
    }
}
