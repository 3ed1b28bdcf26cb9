//! Retention for a cluster whose backups have several owners, such as schedules.
//!
//! Only its owner's policy deletes a backup. One without an owner stays while any policy keeps it.
use crate::{
    BackupId,
    listing::{ListedBackup, Listing},
    retention::{Policy, RetentionDecision, RetentionReason, decide_all},
};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The owner that prunes, and the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owners {
    /// The owner whose policy is applied, as manifests name it.
    pub own: String,
    /// Whether it records history.
    pub records_history: bool,
    /// The other owners that have a policy.
    pub others: Vec<OtherOwner>,
    /// The owners of backups whose manifests may name none.
    pub claimed: BTreeMap<BackupId, String>,
}

/// An owner that is not pruning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherOwner {
    /// Its name in manifests.
    pub name: String,
    /// What it keeps.
    pub policy: Policy,
    /// Whether it records history.
    pub records_history: bool,
}

impl Owners {
    fn find_owner<'a>(&'a self, backup: &'a ListedBackup) -> Option<&'a String> {
        backup.manifest.owner.as_ref().or_else(|| self.claimed.get(&backup.id()))
    }

    /// Returns a decision for each backup, in the order of the listing.
    pub(super) fn decide(
        &self,
        listing: &Listing,
        policy: &Policy,
        now: Timestamp,
    ) -> Vec<RetentionDecision> {
        let decide_for = |name: &String, policy: &Policy| {
            let backups = listing.backups.iter();
            let own =
                backups.filter(|backup| self.find_owner(backup).is_none_or(|owner| owner == name));
            decide_all(&Vec::from_iter(own.map(ListedBackup::candidate)), now, policy)
        };
        let keep = |id, reason| RetentionDecision { id, keep: true, reasons: vec![reason] };

        let own = decide_for(&self.own, policy).into_iter();
        let mut decisions: BTreeMap<_, _> = own.map(|decision| (decision.id, decision)).collect();
        for OtherOwner { name, policy, .. } in &self.others {
            let kept = decide_for(name, policy).into_iter().filter(|decision| decision.keep);
            for RetentionDecision { id, .. } in kept {
                if decisions.get(&id).is_none_or(|decision| !decision.keep) {
                    let reason = RetentionReason::OtherPolicy { owner: name.clone() };
                    decisions.insert(id, keep(id, reason));
                }
            }
        }
        let complete = |backup: &ListedBackup| {
            decisions.remove(&backup.id()).unwrap_or_else(|| {
                let owner = self.find_owner(backup).cloned().unwrap_or_default();
                keep(backup.id(), RetentionReason::OtherOwner { owner })
            })
        };
        listing.backups.iter().map(complete).collect()
    }

    /// The policies that history must satisfy: those of its recorders, or else the own one.
    pub(super) fn list_history_policies<'a>(&'a self, own: &'a Policy) -> Vec<&'a Policy> {
        let recorders = self.others.iter().filter(|other| other.records_history);
        let mut policies: Vec<_> = recorders.map(|other| &other.policy).collect();
        if self.records_history || policies.is_empty() {
            policies.push(own);
        }
        policies
    }
}
