//! The half of the agent that runs on a host: it asks the member there, and looks at its data if it is not healthy.

use super::{
    AgentAnswer, AgentQuestion, MembershipChange, WriteProbe, origin::read_origin,
    process::may_be_serving,
};
use crate::{
    evidence::DataEvidence, replace::find_added_member, rescue::DataDirContents,
    set_aside::SetAsideData,
};
use etcd_live::{
    AlarmKind, ConnectOptions, Connection, Connector, Credentials, DataHash, Endpoint, Identity,
    LiveError, Refusal, TlsOptions, one_line,
};
use etcd_schema::MemberId;
use source::find_old_data_floor;
use std::time::{Duration, Instant};
use units::Revision;
use userfile::Secret;

/// How long to wait before the member is asked again.
const RETRY_WAIT: Duration = Duration::from_millis(50);
/// Members that have just started may have to elect a leader first.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// A busy member takes its time to accept a connection, and all members are busy at their start.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

impl AgentQuestion {
    /// Asks the member until it is healthy or the time of the question is up.
    pub async fn answer(&self) -> AgentAnswer {
        if let Some(peers) = &self.peers {
            return AgentAnswer { peers: Some(peers.answer(self).await), ..AgentAnswer::default() };
        }
        if let Some((revisions, data_dir)) = self.evidence_at.as_ref().zip(self.data_dir.as_ref()) {
            let evidence = DataEvidence::read(&data_dir.join("member/snap/db"), revisions);
            return AgentAnswer { evidence, ..AgentAnswer::default() };
        }
        if let (Some((revision, sample)), Some(data_dir)) = (&self.stored_writes, &self.data_dir) {
            let member = data_dir::StoppedMember::new(data_dir, self.wal_dir.clone());
            let lacks_stored_write = data_dir::lacks_sampled_write(&member, *revision, sample);
            return AgentAnswer { lacks_stored_write, ..AgentAnswer::default() };
        }
        let mut answer = self.ask_member().await;
        if let Some(data_dir) = self.running_data_dir.as_ref().or(self.data_dir.as_ref()) {
            let is_silent = answer.member_id == MemberId::default() && !answer.denied;
            answer.may_be_serving = is_silent && may_be_serving(data_dir).await;
        }
        if !answer.healthy || self.running_data_dir.is_some() {
            let (data_dir, wal_dir) = (self.data_dir.as_deref(), self.wal_dir.as_deref());
            answer.held = data_dir.and_then(|data_dir| DataDirContents::inspect(data_dir, wal_dir));
            answer.disk_revision = answer.held.as_ref().and_then(|held| held.revision);
        }
        let old_data = self.data_dir.as_deref().and_then(find_old_data_floor);
        answer.set_aside = self.data_dir.as_deref().map(SetAsideData::list).unwrap_or_default();
        let in_wal = answer.held.as_ref().and_then(DataDirContents::greatest_revision);
        answer.old_revision = old_data.map(|floor| floor.revision).max(in_wal);
        answer
    }

    async fn ask_member(&self) -> AgentAnswer {
        let mut answer = AgentAnswer::default();
        if self.endpoints.is_empty() {
            return answer;
        }
        let until = Instant::now() + Duration::from_secs(self.wait_seconds);
        loop {
            answer.error = self.ask_once(&mut answer).await.err();
            if answer.healthy || self.as_root && answer.denied || Instant::now() >= until {
                return answer;
            }
            tokio::time::sleep(RETRY_WAIT).await;
        }
    }

    /// Asks the member once. `answer` keeps what was learnt before an error.
    async fn ask_once(&self, answer: &mut AgentAnswer) -> Result<(), String> {
        answer.denied = false;
        let connection = self.connect(&mut answer.denied).await?;
        let status = connection.status().await.map_err(|error| {
            // etcd 3.6 refuses this already.
            answer.denied = error.is_denied();
            in_one_line(error)
        })?;
        answer.member_id = status.header.member_id;
        answer.cluster_id = status.header.cluster_id;
        answer.version = status.version;
        answer.revision = status.header.revision;
        answer.bytes = status.db_size.unsigned_abs();
        answer.is_learner = status.is_learner;
        answer.raft_index = status.raft_index;
        list_members(&connection, answer).await?;
        let health = connection.health().await.map_err(|error| {
            answer.denied = error.is_denied();
            in_one_line(error)
        })?;
        answer.alarms = health.alarms.iter().map(ToString::to_string).collect();
        if self.as_root {
            answer.denied = connection.lacks_root_role().await;
        }
        if let Some(revision) = self.hash_at {
            match connection.hash_kv(revision).await {
                Ok(hash) => answer.hash = Some(hash.hash),
                Err(error) if error.refusal() == Some(&Refusal::Compacted) => {
                    answer.hash_above_compacted = true;
                }
                Err(error) => return Err(in_one_line(error)),
            }
        }
        if let Some(revision) = self.compare_at {
            answer.data_hash = hash_data(&connection, revision).await.map_err(in_one_line)?;
        }
        if let Some(directory) = &self.origin_via {
            answer.origin = read_origin(&connection, directory).await?;
        }
        match &self.probe {
            Some(WriteProbe::Put { key, value }) => {
                answer.probed = connection.probe(key, value).await.map_err(in_one_line)?;
            }
            Some(WriteProbe::Remove { key }) => {
                answer.probed = Some(connection.remove_probe(key).await.map_err(in_one_line)?);
            }
            None => {}
        }
        if let Some(change) = &self.change {
            change_membership(change, &connection, answer).await?;
        }
        answer.healthy = true;
        Ok(())
    }

    pub(crate) async fn connect(&self, denied: &mut bool) -> Result<Connection, String> {
        let connector = Connector::new(self.connect_options()?).map_err(in_one_line)?;
        let mut failed = String::new();
        for url in &self.endpoints {
            let endpoint: Endpoint = url.parse().map_err(|error| format!("{url}: {error}"))?;
            match connector.connect(&endpoint).await {
                Ok(connection) => return Ok(connection),
                Err(error) => {
                    *denied |= error.is_denied();
                    failed = in_one_line(error);
                }
            }
        }
        Err(failed)
    }

    fn connect_options(&self) -> Result<ConnectOptions, String> {
        let identity = self.cert.clone().zip(self.key.clone());
        let credentials = match (&self.login, &self.user, &self.password_file) {
            (Some((user, password)), ..) => {
                Some(Credentials { user: user.clone(), password: Secret::new(password) })
            }
            (_, Some(user), Some(file)) => {
                let password = Secret::read(file)
                    .map_err(|error| format!("cannot read {}: {error}", file.display()))?;
                Some(Credentials { user: user.clone(), password })
            }
            _ => None,
        };
        Ok(ConnectOptions {
            tls: TlsOptions {
                ca: self.ca.clone(),
                identity: identity.map(|(cert, key)| Identity { cert, key }),
                ..TlsOptions::default()
            },
            credentials,
            dial_timeout: DIAL_TIMEOUT,
            command_timeout: COMMAND_TIMEOUT,
            ..ConnectOptions::default()
        })
    }
}

fn in_one_line(error: LiveError) -> String {
    one_line(&error)
}

/// Must follow a linearizable read, after which only a faulty member lacks the revision.
async fn hash_data(
    connection: &Connection,
    revision: Revision,
) -> Result<Option<DataHash>, LiveError> {
    let revision = revision.min(connection.status().await?.header.revision);
    match connection.hash_kv(revision).await {
        Ok(it) => {
            Ok(Some(DataHash { revision, compact_revision: it.compact_revision, hash: it.hash }))
        }
        Err(error) if error.refusal() == Some(&Refusal::Compacted) => Ok(None),
        Err(error) => Err(error),
    }
}

async fn list_members(connection: &Connection, answer: &mut AgentAnswer) -> Result<(), String> {
    let listed = connection.members().await.map_err(in_one_line)?;
    (answer.members, answer.peer_urls, answer.client_urls) = Default::default();
    for member in listed.members {
        answer.members.push((member.id, member.name, member.is_learner));
        answer.peer_urls.insert(member.id, member.peer_urls);
        answer.client_urls.insert(member.id, member.client_urls);
    }
    Ok(())
}

/// Changes the membership, unless that was done before and only the answer was lost. The answer then lists the new membership.
async fn change_membership(
    change: &MembershipChange,
    connection: &Connection,
    answer: &mut AgentAnswer,
) -> Result<(), String> {
    // The cluster has just agreed on a read, so this member knows of all earlier changes.
    list_members(connection, answer).await?;
    let is_member = |id: MemberId| answer.members.iter().any(|(known, ..)| *known == id);
    let is_learner =
        |id: MemberId| answer.members.iter().any(|(known, .., learner)| *known == id && *learner);
    let added = |peer_urls: &[String], known: &[MemberId]| {
        find_added_member(&answer.peer_urls, peer_urls, known)
    };
    let changed = match change {
        MembershipChange::Remove { id } if is_member(*id) => connection.remove_member(*id).await,
        MembershipChange::Add { peer_urls, as_learner, known }
            if added(peer_urls, known).is_none() =>
        {
            connection.add_member(peer_urls, *as_learner).await.map(drop)
        }
        MembershipChange::Promote { id } if is_learner(*id) => connection.promote_member(*id).await,
        MembershipChange::RemoveAdded { peer_urls, known } => match added(peer_urls, known) {
            Some(id) => connection.remove_member(id).await,
            None => Ok(()),
        },
        MembershipChange::DisarmCorrupt => connection.disarm_all(AlarmKind::Corrupt).await,
        MembershipChange::Remove { .. }
        | MembershipChange::Add { .. }
        | MembershipChange::Promote { .. } => Ok(()),
    };
    changed.map_err(in_one_line)?;
    list_members(connection, answer).await
}
