//! The known errors in the log of a member's last start.

use crate::{
    facts::{MemberFacts, Observations},
    finding::Finding,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogFacts {}

pub(crate) fn read(_member: &mut MemberFacts) {}

pub(crate) fn diagnose(_seen: &Observations, _findings: &mut Vec<Finding>) {}
