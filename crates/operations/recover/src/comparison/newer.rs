//! Decides whether a member's data or the backup has the later writes.

use super::{
    find_backup,
    recovered::{ServedLast, compare_across_recovery},
};
use crate::{
    DataEvidence, MemberDataError,
    choice::lacks_quorum_of,
    plan::{ChosenBackup, RecoveryPlan},
    rescue::{SurvivingData, most_recent_data},
};
use advice::{KnownLoss, advise};
use repository::lineage::{Relation, is_mass_deletion};
use source::{DataLineage, LineageRelation};
use std::{cmp::Ordering, path::Path};
use units::Revision;

/// Which source has writes that the other lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Newer {
    /// The member's data.
    Member,
    /// The backup, with its history.
    Backup,
    /// They have the same revision.
    Neither,
    /// Their revisions are unknown, or cannot be compared.
    Unknown,
}

pub(crate) fn find_newer(
    plan: &RecoveryPlan,
    data: &SurvivingData,
    backup: &ChosenBackup,
) -> Newer {
    let (Some(held), Some(stored)) = (data.held.greatest_revision(), backup.revision) else {
        return Newer::Unknown;
    };
    let order = held.cmp(&stored);
    // Such a member has started empty, so its IDs say nothing about its data.
    if order.is_lt() && (held == Revision::FIRST || backup.precedes_loss) {
        return Newer::Backup;
    }
    let omits_writes =
        |stored: &DataEvidence| stored.was_restored_before(data.held.committed_revision());
    match data.held.lineage().relation_to(&backup.lineage()) {
        LineageRelation::SameCluster => compare_in_cluster(plan, data, backup, order),
        LineageRelation::Recovered => match compare_across_recovery(plan, data, backup).0 {
            ServedLast::Member => Newer::Member,
            ServedLast::Backup if backup.evidence.as_ref().is_some_and(omits_writes) => {
                Newer::Unknown
            }
            ServedLast::Backup => Newer::Backup,
            ServedLast::Unknown => Newer::Unknown,
        },
        LineageRelation::OtherCluster | LineageRelation::Unknown => Newer::Unknown,
    }
}

/// Compares two sources with the same IDs, each of which may still have writes that the other
/// lacks. `order` compares the member's revision with the backup's.
fn compare_in_cluster(
    plan: &RecoveryPlan,
    data: &SurvivingData,
    backup: &ChosenBackup,
    order: Ordering,
) -> Newer {
    let evidence = data.held.evidence.as_ref().zip(backup.evidence.as_ref());
    let conflict = evidence.and_then(|(held, stored)| held.find_conflict(stored));
    match (conflict, order) {
        // This member has started empty, so the backup has the cluster's data.
        (Some(Relation::Reset), Ordering::Less) => Newer::Backup,
        (Some(_), _) => Newer::Unknown,
        _ if data.held.lacks_stored_write || has_split(data, backup, order) => Newer::Unknown,
        (_, Ordering::Greater) => Newer::Member,
        (_, Ordering::Equal) if has_later_state(data, backup) => Newer::Member,
        (_, Ordering::Equal) => Newer::Neither,
        _ if evidence.is_some() && has_run_reverted(plan, data, backup) => Newer::Unknown,
        _ => Newer::Backup,
    }
}

/// Whether the source that seems later has lost a quorum of the other's members.
fn has_split(data: &SurvivingData, backup: &ChosenBackup, order: Ordering) -> bool {
    if order.is_gt() {
        return lacks_quorum_of(&data.held.members, &backup.members);
    }
    // Members that the backup lacks have joined later, unless an earlier backup has them.
    lacks_quorum_of(&backup.members, &data.held.members)
        && backup.member_lists.as_ref().is_some_and(|lists| lists.had_all(&data.held.members))
}

/// A quorum has every committed write, so one that is behind the backup has gone back to older
/// data. If it has run since, it may have writes of its own, which a compaction hides.
fn has_run_reverted(plan: &RecoveryPlan, data: &SurvivingData, backup: &ChosenBackup) -> bool {
    let is_behind = |other: &&SurvivingData| {
        other.is_usable()
            && other.held.members == data.held.members
            && other.held.greatest_revision() < backup.revision
            && other.held.revision > Some(Revision::FIRST)
    };
    plan.survivors.iter().filter(is_behind).count() * 2 > data.held.members.len()
        && backup.taken.is_some_and(|taken| data.held.written > Some(taken))
}

/// Whether a member at the backup's revision may have later users, roles or leases.
fn has_later_state(data: &SurvivingData, backup: &ChosenBackup) -> bool {
    let Some((held, stored)) = data.held.evidence.as_ref().zip(backup.evidence.as_ref()) else {
        return false;
    };
    let fingerprints = held.auth_fingerprint.zip(stored.auth_fingerprint);
    let is_in_wal = data.held.log.is_some_and(|log| log.entries > 0) && !data.held.damaged;
    // History records the leases, and a capture takes a backup when the users change.
    let has_history = backup.recorded.is_some();
    fingerprints.is_some_and(|(held, stored)| held != stored)
        || !has_history && (held.has_unused_lease || is_in_wal)
}

impl RecoveryPlan {
    /// Compares the backup with the member that is restored, or else with the most recent one.
    /// Returns `None` if either is missing.
    pub fn find_newer_source(&self) -> Option<Newer> {
        let data = match &self.rescue {
            Some(_) => self.find_restored_member(),
            None => most_recent_data(&self.survivors),
        };
        Some(find_newer(self, data?, find_backup(self)?))
    }

    /// Fails if the user asked for the newest data, and the backup is newer than the member.
    pub fn refuse_member_behind(&self) -> Result<(), MemberDataError> {
        let wants_newest =
            self.rescue.as_ref().is_some_and(|rescue| rescue.is_newest && rescue.at.is_none());
        // The revision of damaged data is known only once the data has been rebuilt.
        let data = self.find_restored_member().filter(|data| wants_newest && data.is_usable());
        match data.zip(self.other_backup.as_ref()) {
            Some((data, backup)) if find_newer(self, data, backup) == Newer::Backup => {
                Err(MemberDataError::Behind {
                    member: data.label.clone(),
                    revision: data.held.greatest_revision().unwrap_or_default(),
                    stored: backup.revision.unwrap_or_default(),
                })
            }
            _ => Ok(()),
        }
    }

    /// Replaces the estimate of the restored member's data with the contents of its snapshot.
    pub(crate) fn record_member_snapshot(&mut self, snapshot: &Path) {
        let member = self.rescue.as_ref().map(|rescue| &rescue.member);
        let data = self.survivors.iter_mut().find(|data| Some(&data.label) == member);
        let Some((data, found)) = data.zip(DataLineage::read_from_file(snapshot)) else { return };
        data.held.revision = found.revision;
        data.held.members = found.members;
        data.held.counted_only = false;
        data.held.trouble = None;
        let stored = self.other_backup.as_ref().and_then(|backup| backup.evidence.as_ref());
        data.held.evidence =
            stored.and_then(|stored| DataEvidence::read(snapshot, &[stored.revision]));
        self.backup.revision = found.revision;
    }

    /// The highest revision that the restored data can have.
    pub fn estimate_revision(&self) -> Option<Revision> {
        self.backup.revision.or_else(|| self.find_restored_member()?.held.greatest_revision())
    }

    /// What speaks against a member that was chosen for its revision: its latest writes may be the
    /// accident that the user wants to undo. A fork shows here only if its files were damaged.
    pub(crate) fn find_member_loss(&self) -> Option<KnownLoss> {
        let data = self.find_restored_member().filter(|_| self.is_source_chosen())?;
        let (label, backup) = (&data.label, self.other_backup.as_ref()?);
        let (keys, baseline) = (data.held.count_keys()?, backup.baseline.as_ref()?);
        let what = if is_mass_deletion(baseline.keys, keys) {
            let before = baseline.keys;
            format!(
                "most keys were deleted or lost: {label} has {keys}, down from {before} in the backups"
            )
        } else if find_newer(self, data, backup) == Newer::Unknown {
            format!("{label}'s data does not continue the backups, and may lack their writes")
        } else {
            return None;
        };
        Some(KnownLoss::new(what, advise!("select the point {}").about(&baseline.point)))
    }

    pub(crate) fn find_restored_member(&self) -> Option<&SurvivingData> {
        let member = &self.rescue.as_ref()?.member;
        self.survivors.iter().find(|data| data.label == *member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RescueSource, plan::tests::example_plan, rescue::tests::example_survivor};

    /// The backup has revision 100.
    fn plan_from_member(revision: i64, is_newest: bool) -> RecoveryPlan {
        let mut plan = example_plan();
        plan.survivors = vec![example_survivor("m2", revision, 3, 200)];
        plan.other_backup = Some(plan.backup.clone());
        plan.rescue = Some(RescueSource { member: "m2".into(), is_newest, ..Default::default() });
        plan
    }

    #[test]
    fn newest_refuses_a_member_behind_the_backup_unless_it_is_named() {
        for (revision, is_newest, is_refused) in
            [(99, true, true), (99, false, false), (100, true, false), (101, true, false)]
        {
            let result = plan_from_member(revision, is_newest).refuse_member_behind();
            assert_eq!(result.is_err(), is_refused, "{revision} {is_newest}");
        }
    }

    #[test]
    fn member_of_another_cluster_is_not_behind() {
        let mut plan = plan_from_member(50, true);
        plan.survivors[0].held.members = [etcd_schema::MemberId(7)].into();
        assert_eq!(plan.find_newer_source(), Some(Newer::Unknown));
        assert_eq!(plan.refuse_member_behind(), Ok(()));
    }

    #[test]
    fn estimated_revision_is_replaced_by_that_of_the_snapshot() {
        let snapshot = Path::new("../../../fixtures/3.5.16/base.db");
        let found = DataLineage::read_from_file(snapshot).unwrap();
        let mut plan = plan_from_member(1, true);
        plan.survivors[0].held.trouble = Some("damaged".into());
        let backup = plan.other_backup.as_mut().unwrap();
        backup.members = found.members;
        backup.revision = Some(Revision(361));
        assert_eq!(plan.refuse_member_behind(), Ok(()));
        plan.record_member_snapshot(snapshot);
        assert!(plan.refuse_member_behind().unwrap_err().to_string().ends_with("m2 only 360"));
    }
}
