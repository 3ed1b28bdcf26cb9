//! What a member's data directory holds.

use crate::{
    facts::{MemberFacts, Observations},
    finding::Finding,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DataFacts {}

impl DataFacts {
    /// The member list in the data.
    pub(crate) fn members(&self) -> &[crate::live::ListedMember] {
        &[]
    }

    /// The index of its last raft entry, if the data is intact and of this cluster.
    pub(crate) fn last_index(&self) -> Option<u64> {
        None
    }
}

/// Reads what takes no pass over the database. etcd may be running.
pub(crate) fn read(_member: &mut MemberFacts) {}

/// Checks every page and WAL record of a member that does not respond.
pub(crate) fn verify(_member: &mut MemberFacts) {}

pub(crate) fn diagnose(_seen: &Observations, _findings: &mut Vec<Finding>) {}
