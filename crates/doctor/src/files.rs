//! The owner, mode and locks of a member's files, and the space on their disk.

use crate::{
    facts::{MemberFacts, Observations},
    finding::Finding,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FileFacts {}

pub(crate) fn read(_member: &mut MemberFacts) {}

pub(crate) fn diagnose(_seen: &Observations, _findings: &mut Vec<Finding>) {}
