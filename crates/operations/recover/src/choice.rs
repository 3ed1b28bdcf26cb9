//! Chooses the source of a recovery, by its data alone.
//!
//! The choice is the source that contains all others. If none does, the user chooses. What keeps a
//! run from using that source, such as a missing password, is a refusal, and never selects another.

use crate::{
    comparison::{Newer, find_newer},
    evidence::DataEvidence,
    plan::{ChosenBackup, RecoveryPlan},
    rescue::{DataDirContents, SurvivingData},
};
use etcd_schema::MemberId;
use hosts::quote;
use source::LineageRelation;
use std::{collections::BTreeSet, fmt, path::PathBuf};
use units::Revision;

#[cfg(test)]
mod tests;

/// The result of the comparison.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// There is no data.
    None,
    Backup,
    /// The data on the host with this label.
    Member(String),
    Ask(Alternatives),
}

/// Sources of which none contains all others.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}:{}", crate::text::indent_lines(&Vec::from_iter(sources.iter().map(ToString::to_string))))]
pub struct Alternatives {
    /// Why the user must choose.
    pub reason: &'static str,
    /// Whether intact sources differ. Otherwise, the later data is damaged, or may be unwanted.
    pub have_diverged: bool,
    /// The members first.
    pub sources: Vec<Alternative>,
}

/// A source that the user can choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alternative {
    /// Names it, as in "m1's data".
    pub title: String,
    /// Its revision, its age, its key count and its damage.
    pub details: String,
    /// The member, unless it is the backup.
    pub member: Option<String>,
    /// The arguments of `recover run` that select it, quoted for the shell.
    pub flags: String,
}

/// A place whose data a run cannot read by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DistantSource {
    /// The repository that this host keeps on its own disk.
    HostRepository(String),
    /// A running member on this host, which the recovery leaves out.
    LeftOutMember(String),
    /// The spool directory of a capture on this machine.
    Spool(PathBuf),
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Backup(&'a ChosenBackup),
    Member(&'a SurvivingData),
}

/// Compares the `backup` and the data on the hosts of `plan`. If the user has said that writes may
/// be discarded, a member with later writes is only offered.
pub(crate) fn choose_source(
    plan: &RecoveryPlan,
    backup: Option<&ChosenBackup>,
    may_discard: bool,
) -> Choice {
    // Of equal sources the first is taken: a backup is verified, and an intact member is read
    // fastest. A member that has never had a write, or whose files show no revision, has no data.
    let has_data = |data: &&SurvivingData| data.held.greatest_revision() > Some(Revision::FIRST);
    let mut members = Vec::from_iter(plan.survivors.iter().filter(has_data));
    // Whoever replaces a cluster that has started empty has no use for its stopped members either.
    if let Some(stored) = backup.filter(|_| may_discard).map(ChosenBackup::lineage) {
        members.retain(|data| {
            data.held.lineage().relation_to(&stored) != LineageRelation::OtherCluster
                || data.held.greatest_revision() >= stored.revision
        });
    }
    members.sort_by_key(|data| data.held.damaged);
    let sources =
        backup.map(Source::Backup).into_iter().chain(members.into_iter().map(Source::Member));

    let mut tips = Vec::<Source<'_>>::new();
    for source in sources {
        if !tips.iter().any(|tip| tip.contains(source, plan)) {
            tips.retain(|tip| !source.contains(*tip, plan));
            tips.push(source);
        }
    }
    let have_diverged = tips.iter().filter(|tip| tip.is_intact()).count() > 1;
    let reason = match (&tips[..], backup) {
        ([], _) => return Choice::None,
        ([Source::Backup(_)], _) => return Choice::Backup,
        ([Source::Member(_)], Some(backup)) if may_discard => {
            tips.push(Source::Backup(backup));
            "--allow-healthy discards later writes, but the cluster is down and a member still has them"
        }
        ([Source::Member(data)], _) => return Choice::Member(data.label.clone()),
        _ if have_diverged => "no source is known to have all writes of the others",
        _ => "the latest data is damaged, and the intact data is older",
    };
    tips.sort_by_key(|tip| matches!(tip, Source::Backup(_)));
    let sources = tips.into_iter().map(Source::describe).collect();
    Choice::Ask(Alternatives { reason, have_diverged, sources })
}

/// Returns the place that goes furthest beyond the planned data, with its revision.
pub(crate) fn find_later_source(
    plan: &RecoveryPlan,
    distant: &[(DistantSource, Revision)],
) -> Option<(DistantSource, Revision)> {
    let planned = plan.estimate_revision().filter(|_| plan.wants_latest())?;
    let later = distant.iter().filter(|(_, revision)| *revision > planned);
    later.max_by_key(|(_, revision)| *revision).cloned()
}

impl Source<'_> {
    fn is_intact(self) -> bool {
        match self {
            Self::Backup(_) => true,
            Self::Member(data) => data.is_usable(),
        }
    }

    /// Whether this source has every acknowledged write that can be read from `other`.
    fn contains(self, other: Self, plan: &RecoveryPlan) -> bool {
        match (self, other) {
            // Damage may have removed any write.
            _ if other.is_intact() && !self.is_intact() => false,
            (Self::Backup(backup), Self::Member(data)) => {
                let covers_gap = data.held.missing_entries.is_none()
                    || backup.revision >= data.held.revision_before_damage();
                covers_gap
                    && matches!(find_newer(plan, data, backup), Newer::Backup | Newer::Neither)
            }
            (Self::Member(data), Self::Backup(backup)) => {
                matches!(find_newer(plan, data, backup), Newer::Member | Newer::Neither)
            }
            (Self::Member(data), Self::Member(other)) => contains_member(data, other),
            (Self::Backup(_), Self::Backup(_)) => true,
        }
    }

    /// The keys in the database, without those of a WAL or of history that was not counted.
    fn count_keys(self) -> Option<u64> {
        match self {
            Self::Backup(ChosenBackup { baseline: Some(baseline), .. }) => Some(baseline.keys),
            Self::Backup(backup) => Some(backup.evidence.as_ref()?.keys),
            Self::Member(data) => Some(data.held.evidence.as_ref()?.keys),
        }
    }

    fn describe(self) -> Alternative {
        let details = |revision: Option<Revision>, time: Option<jiff::Timestamp>| {
            let time = time.map(|time| format!(", as of {time:.0}")).unwrap_or_default();
            let keys = self.count_keys().map(|keys| format!(", keys: {keys}")).unwrap_or_default();
            format!("revision {}{time}{keys}", revision.unwrap_or_default())
        };
        match self {
            Self::Backup(backup) => Alternative {
                title: "the backups".to_owned(),
                details: details(backup.revision, backup.taken),
                member: None,
                flags: format!("--at {}", backup.to_fixed_point().unwrap_or_default()),
            },
            Self::Member(SurvivingData { label, held, .. }) => {
                let trouble = held.trouble.as_ref().map(|trouble| format!("; {trouble}"));
                let method = match held.log {
                    Some(_) => "",
                    None if held.database_alone => " --db-only",
                    None => " --salvage",
                };
                Alternative {
                    title: format!("{label}'s data"),
                    details: details(held.greatest_revision(), held.written)
                        + &trouble.unwrap_or_default(),
                    member: Some(label.clone()),
                    flags: format!("--from-member {}{method}", quote(label)),
                }
            }
        }
    }
}

fn contains_member(data: &SurvivingData, other: &SurvivingData) -> bool {
    let (ours, theirs) = (&data.held, &other.held);
    match ours.lineage().relation_to(&theirs.lineage()) {
        LineageRelation::OtherCluster => false,
        // If the original cluster was written later, the recovery may have been rolled back.
        LineageRelation::Recovered => {
            let omits_writes =
                |own: &DataEvidence| own.was_restored_before(theirs.committed_revision());
            ours.revision > theirs.revision
                && ours.written >= theirs.written
                && !ours.evidence.as_ref().is_some_and(omits_writes)
        }
        _ if have_forked(ours, theirs) => false,
        // The WAL of damaged data does not show how far it went.
        _ if !other.is_usable() => ours.revision_before_damage() >= theirs.revision_before_damage(),
        // Raft's order alone would prefer a member that has started empty, and held more elections.
        _ => {
            data.compare_recency(other).is_ge()
                && ours.greatest_revision() >= theirs.committed_revision()
        }
    }
}

pub(crate) fn have_forked(one: &DataDirContents, other: &DataDirContents) -> bool {
    let evidence = one.evidence.as_ref().zip(other.evidence.as_ref());
    evidence.is_some_and(|(one, other)| one.find_conflict(other).is_some())
        || lacks_quorum_of(&one.members, &other.members)
        || lacks_quorum_of(&other.members, &one.members)
}

/// Whether enough of the `others` are missing from `members` to have accepted writes on their own,
/// as after `--force-new-cluster`. An empty list is unknown.
pub(crate) fn lacks_quorum_of(members: &BTreeSet<MemberId>, others: &BTreeSet<MemberId>) -> bool {
    !members.is_empty() && others.difference(members).count() * 2 > others.len()
}

impl fmt::Display for Alternative {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.title, self.details)
    }
}

impl fmt::Display for DistantSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HostRepository(host) => write!(f, "the repository on {host}"),
            Self::LeftOutMember(host) => write!(f, "the member on {host}"),
            Self::Spool(dir) => write!(f, "a capture's spool in {}", dir.display()),
        }
    }
}
