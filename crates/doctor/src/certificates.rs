//! The certificates of a member, its peers and its clients.

use crate::{
    facts::{MemberFacts, Observations},
    finding::Finding,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CertificateFacts {}

/// Reads the files on its host, and the certificates that its ports present.
pub(crate) async fn read(_member: &mut MemberFacts, _connector: Option<&etcd_live::Connector>) {}

pub(crate) fn diagnose(_seen: &Observations, _findings: &mut Vec<Finding>) {}
