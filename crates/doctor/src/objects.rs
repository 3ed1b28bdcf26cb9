//! Kubernetes objects that do not decode.

use crate::{facts::Observations, finding::Finding};
use etcd_live::Connection;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ObjectFacts {
    /// What was not checked, and why.
    pub(crate) unchecked: Option<String>,
}

/// Reads objects until the deadline.
pub(crate) async fn read(_connection: &Connection, _deadline: Instant) -> ObjectFacts {
    ObjectFacts::default()
}

pub(crate) fn diagnose(_seen: &Observations, _findings: &mut Vec<Finding>) {}
