//! What a running cluster reports around a volume snapshot, and the checks that follow from it.

use crate::{error::BackupError, facts::describe_member, run::volume::VolumeError};
use data_dir::{Replayed, StoppedMember};
use etcd_live::{Candidate, Connector, Endpoint, LiveError};
use etcd_schema::ClusterId;
use futures::future::join_all;
use jiff::Timestamp;
use repository::manifest;
use serde::{Deserialize, Serialize};
use units::Revision;

/// A running cluster's identity and progress. Read it just before a volume snapshot is cut, and
/// pass it in [`Source::MountedSnapshot`](crate::Source::MountedSnapshot).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveState {
    /// When the cluster was queried. The backup is not dated earlier.
    pub at: Timestamp,
    /// The cluster's ID.
    pub cluster_id: ClusterId,
    /// The version of one member.
    pub version: String,
    /// The member list.
    pub members: Vec<manifest::Member>,
    /// No write that was acknowledged before `at` has a higher revision.
    pub revision: Revision,
    /// A committed raft index. Unlike the revision, it also counts leases, users and members.
    pub index: u64,
    /// The raft term.
    pub term: u64,
}

impl LiveState {
    /// Queries the status and the member list, and performs one linearizable read per endpoint.
    /// Every member that responds has reached the result when this returns.
    ///
    /// # Errors
    ///
    /// No member completes a linearizable read.
    pub async fn read(connector: &Connector, endpoints: &[Endpoint]) -> Result<Self, LiveError> {
        let at = Timestamp::now();
        let mut members = etcd_live::choose(connector, endpoints).await?.candidates;
        if members.iter().any(Candidate::is_sound) {
            members.retain(Candidate::is_sound);
        }
        let read = async |member| {
            let Candidate { connection, .. } = member;
            let header = connection.read_agreed_header().await?;
            Ok::<_, LiveError>((header, connection))
        };
        let index = members.iter().map(|member| member.status.raft_index).max().unwrap_or(0);
        let version = members[0].status.version.clone();
        let mut reads = join_all(members.into_iter().map(read)).await;
        reads.sort_by_key(|read| read.as_ref().map_or(i64::MAX, |(header, _)| header.revision.0));
        let (header, connection) = reads.swap_remove(0)?;
        let members =
            connection.real_members().await?.members.iter().map(describe_member).collect();
        let (cluster_id, revision, term) = (header.cluster_id, header.revision, header.raft_term);
        Ok(Self { at, cluster_id, version, members, revision, index, term })
    }

    /// Returns true if no other leader can replace the entries in the voting member's WAL.
    pub fn has_one_voter(&self) -> bool {
        self.members.iter().filter(|member| !member.learner).count() == 1
    }

    /// Fails unless the data that was read from `member` is this cluster's and has reached this
    /// state. Then adds the cluster's facts to `etcd`.
    pub(super) fn check(
        &self,
        member: &StoppedMember,
        replayed: Option<Replayed>,
        etcd: &mut manifest::Etcd,
    ) -> Result<(), BackupError> {
        let path = member.data_dir.clone();
        let found = data_dir::outline(member)?.wal.map(|wal| wal.cluster);
        if let Some(found) = found.filter(|found| *found != self.cluster_id) {
            return Err(VolumeError::OtherCluster { path, found, live: self.cluster_id }.into());
        }
        // A deposed leader can reach the revision and the index with entries that never committed.
        let positions = [
            ("revision", Some(etcd.revision.to_unsigned()), self.revision.to_unsigned()),
            ("raft index", replayed.map(|it| it.index), self.index),
            ("raft term", replayed.and_then(|it| it.term), self.term),
        ];
        for (what, found, live) in positions {
            if let Some(found) = found.filter(|found| *found < live) {
                return Err(VolumeError::Stale { path, what, found, live }.into());
            }
        }
        etcd.version = Some(self.version.clone());
        etcd.cluster_id = Some(self.cluster_id.to_string());
        etcd.members = self.members.clone();
        Ok(())
    }
}
