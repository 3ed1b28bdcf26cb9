//! The stored backups as a tree of timelines, for display. No selection depends on it.

use super::{Observation, Relation, relate, sharing::Step};
use crate::{Manifest, listing::Listing};
use units::Revision;

/// A timeline: backups of which each continues the one before.
#[derive(Clone, Debug)]
pub struct Branch<'a> {
    /// The index of the branch that it comes from, which is always an earlier one.
    pub parent: Option<usize>,
    /// How it started.
    pub start: BranchStart,
    /// Its backups, the oldest first. There is at least one.
    pub backups: Vec<&'a Manifest>,
}

/// How a timeline started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BranchStart {
    /// No earlier backup is stored.
    First,
    /// With a restore. Only Lifeboat's own restore records its revision.
    Restored(Option<Revision>),
    /// With older data, as from a reverted disk or a clone.
    OlderData,
    /// With an empty etcd, or with another cluster's data.
    OtherData,
}

impl Listing {
    /// The timelines, in the order of their first backups. A file with old data belongs to none.
    pub fn list_branches(&self) -> Vec<Branch<'_>> {
        let (mut branches, mut lines) = (Vec::<Branch<'_>>::new(), Vec::new());
        let mut previous = None;
        for step in &self.lineage.steps {
            let Some(backup) = self.get(step.id).map(|backup| &backup.manifest) else { continue };
            let index = lines.iter().position(|line| *line == step.line).unwrap_or_else(|| {
                branches.push(start_branch(&branches, previous, step, backup));
                lines.push(step.line);
                lines.len() - 1
            });
            branches[index].backups.push(backup);
            previous = Some((index, backup));
        }
        branches
    }
}

/// `previous` is the backup before the `first`, and the index of its branch.
fn start_branch<'a>(
    earlier: &[Branch<'_>],
    previous: Option<(usize, &Manifest)>,
    step: &Step,
    first: &Manifest,
) -> Branch<'a> {
    let Some((current, previous)) = previous else {
        return Branch { parent: None, start: BranchStart::First, backups: Vec::new() };
    };
    let origin = |backup: &Manifest| backup.etcd.profile.as_ref()?.restore;
    let restored = origin(first).filter(|own| step.is_restore() && Some(*own) != origin(previous));
    let restored = restored.map(|origin| origin.from);
    let ancestor = find_ancestor(earlier, first, restored.unwrap_or(first.etcd.revision));
    let relation = relate(&Observation::of(previous), &Observation::of(first), None).0;
    let start = if step.is_restore() {
        BranchStart::Restored(restored)
    } else if ancestor.is_some() || relation == Relation::RolledBack {
        BranchStart::OlderData
    } else {
        BranchStart::OtherData
    };
    // The backups before the fork may have been pruned.
    let parent = ancestor.or((start != BranchStart::OtherData).then_some(current));
    Branch { parent, start, backups: Vec::new() }
}

/// The branch with the latest backup up to that revision whose keys lead to those of `backup`.
fn find_ancestor(branches: &[Branch<'_>], backup: &Manifest, up_to: Revision) -> Option<usize> {
    let own = Observation::of(backup);
    let find_fork = |branch: &Branch<'_>| {
        let last = branch.backups.iter().rfind(|earlier| earlier.etcd.revision <= up_to)?;
        let keys = Observation::of(last).compare_keys(&own)?;
        keys.shows_descent().then_some(last.etcd.revision)
    };
    let forks = branches.iter().enumerate().filter_map(|(at, it)| Some((find_fork(it)?, at)));
    forks.max().map(|(_, at)| at)
}
