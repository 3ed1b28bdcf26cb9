//! Asks a running cluster for its ID, its revision and its raft index.

use etcd_live::{Connection, Connector, Endpoint, LiveError, Members, Status, one_line};
use futures::future::join_all;
use jiff::Timestamp;
use std::time::Duration;
use tokio::time::timeout;
use units::Revision;

/// How long each step may take, so that a member that hangs does not hold up a verdict.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// What a cluster's endpoints have answered.
#[derive(Clone, Debug)]
pub struct RunningCluster {
    /// When they were asked.
    pub(crate) observed: Timestamp,
    /// When they were first asked with this kind of result.
    pub(crate) since: Timestamp,
    pub(crate) state: ClusterState,
}

#[derive(Clone, Debug)]
pub(crate) enum ClusterState {
    Serving(Position),
    /// Members answer, but none can tell the cluster's revision. A backup is still possible.
    NoQuorum,
    /// The endpoints are not one cluster, for this reason.
    Split(String),
    /// No endpoint can be used, for this reason.
    Unreachable(String),
}

/// How far a cluster has come.
#[derive(Clone, Debug)]
pub(crate) struct Position {
    pub(crate) cluster_id: String,
    /// No acknowledged write has a higher revision.
    pub(crate) revision: Revision,
    /// One member's revision, and the committed raft index that it had after it.
    pub(crate) member: (Revision, u64),
    pub(crate) raft_term: u64,
}

/// An endpoint that has answered.
pub(crate) struct Member {
    pub(crate) connection: Connection,
    pub(crate) status: Status,
    /// The result of a linearizable read, and the member list after it.
    agreed: Option<(Revision, Members)>,
}

impl RunningCluster {
    /// Asks all endpoints at once.
    pub async fn probe(connector: &Connector, endpoints: &[Endpoint]) -> Self {
        Self::connect(connector, endpoints).await.0
    }

    /// A cluster that cannot be asked, because its connection settings are unusable.
    pub fn unreachable(why: String) -> Self {
        let observed = Timestamp::now();
        Self { observed, since: observed, state: ClusterState::Unreachable(why) }
    }

    /// Also returns the member whose position it has, if the cluster is serving.
    pub(crate) async fn connect(
        connector: &Connector,
        endpoints: &[Endpoint],
    ) -> (Self, Option<Member>) {
        let observed = Timestamp::now();
        let asked: Vec<_> =
            endpoints.iter().map(|endpoint| Member::ask(connector, endpoint)).collect();
        let (mut members, mut errors) = (Vec::new(), Vec::new());
        for answer in join_all(asked).await {
            match answer {
                Ok(member) => members.push(member),
                Err(error) => errors.push(error),
            }
        }
        let running = |state| Self { observed, since: observed, state };
        if members.is_empty() {
            let why = errors.into_iter().next().unwrap_or_else(|| "no endpoints".to_owned());
            return (running(ClusterState::Unreachable(why)), None);
        }
        if let Some(why) = find_split(&members) {
            return (running(ClusterState::Split(why)), None);
        }
        // A HashKV blocks the member that computes it, so a follower is preferred.
        members.sort_by_key(|member| member.status.is_leader());
        match members.into_iter().find_map(|member| Some((member.position()?, member))) {
            Some((position, member)) => (running(ClusterState::Serving(position)), Some(member)),
            None => (running(ClusterState::NoQuorum), None),
        }
    }

    pub(crate) fn position(&self) -> Option<&Position> {
        match &self.state {
            ClusterState::Serving(position) => Some(position),
            _ => None,
        }
    }

    /// Keeps the start of a state that has lasted since the earlier probe.
    pub(crate) fn follow(&mut self, earlier: &Self) {
        if std::mem::discriminant(&self.state) == std::mem::discriminant(&earlier.state) {
            self.since = earlier.since;
        }
    }

    /// Whether the cluster may have got other data since the earlier probe. That takes a restart,
    /// which shows as a new raft term, or as a position that has gone back.
    pub(crate) fn may_have_changed_since(&self, earlier: Option<&Self>) -> bool {
        let Some(now) = self.position() else { return false };
        earlier.and_then(Self::position).is_none_or(|before| {
            now.cluster_id != before.cluster_id
                || now.raft_term != before.raft_term
                || now.revision < before.revision
                || now.member.1 < before.member.1
        })
    }
}

impl Member {
    async fn ask(connector: &Connector, endpoint: &Endpoint) -> Result<Self, String> {
        let connecting = async {
            let connection = connector.connect(endpoint).await?;
            let status = connection.etcd_status().await?;
            Ok::<_, LiveError>(Self { connection, status, agreed: None })
        };
        let mut member = timeout(STEP_TIMEOUT, connecting)
            .await
            .map_err(|_| format!("{endpoint} did not respond within {STEP_TIMEOUT:?}"))?
            .map_err(|error| one_line(&error))?;
        if member.status.leader.is_some()
            && let Ok(Err(error)) = timeout(STEP_TIMEOUT, member.read_agreed()).await
            && error.is_denied()
        {
            return Err(one_line(&error));
        }
        Ok(member)
    }

    /// A member that is behind would look like a restored one, so it must catch up first.
    async fn read_agreed(&mut self) -> Result<(), LiveError> {
        let revision = self.connection.read_agreed_header().await?.revision;
        let (status, list) =
            futures::try_join!(self.connection.status(), self.connection.members())?;
        self.status = status;
        self.agreed = Some((revision, list));
        Ok(())
    }

    fn position(&self) -> Option<Position> {
        let Status { header, raft_index, raft_term, .. } = self.status;
        Some(Position {
            cluster_id: header.cluster_id.to_string(),
            revision: self.agreed.as_ref()?.0,
            member: (header.revision, raft_index),
            raft_term,
        })
    }

    /// Whether the other has a quorum and a leader of its own, outside this member's cluster.
    fn excludes(&self, other: &Self) -> bool {
        let Some((_, list)) = self.agreed.as_ref().filter(|_| other.agreed.is_some()) else {
            return false;
        };
        self.status.leader != other.status.leader
            && !list.lists_proxies()
            && list.members.iter().all(|listed| listed.id != other.status.header.member_id)
    }
}

/// `--force-new-cluster` keeps the cluster ID, so the member lists are compared too.
fn find_split(members: &[Member]) -> Option<String> {
    let mut pairs =
        members.iter().flat_map(|first| members.iter().map(move |second| (first, second)));
    let (first, second) = pairs.find(|(first, second)| {
        first.status.header.cluster_id != second.status.header.cluster_id || first.excludes(second)
    })?;
    let [first, second] = [first, second].map(|member| member.connection.endpoint());
    Some(format!("{first} and {second} belong to different clusters"))
}
