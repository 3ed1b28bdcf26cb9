//! What the manifest says of a snapshot, read from the snapshot itself.

use crate::{
    error::BackupError,
    hashkv,
    identity::find_kubernetes_uid,
    include::{SampledValues, Sampler},
    objects::visit_live,
};
use codec::ContentDigest;
use etcd_live::{Candidate, Flaw, LAG_ENTRIES_MAX, Why};
use etcd_schema::{ClusterId, MemberId};
use jiff::Timestamp;
use kube_encryption::{KeyCounts, KeyName};
use repository::{
    lineage::{KeyStamp, ProfileSampler, RestoreOrigin},
    manifest::{Etcd, Member, NeededKey, Source, SourceDoubt, Verification},
};
use snapshot::{DIGEST_BYTES, Snapshot, SnapshotError, Survey, Verified};
use units::Revision;

/// What is known of a proved snapshot.
#[derive(Clone, Debug)]
pub struct Facts {
    /// Where it came from.
    pub source: Source,
    /// What the snapshot and the members say of the cluster.
    pub etcd: Etcd,
    /// The file, its digest included.
    pub content: ContentDigest,
    /// Which proofs were made.
    pub verification: Verification,
    /// A few of the values that are encrypted at rest.
    pub(crate) samples: SampledValues,
}

/// What a running cluster tells of itself, beyond its snapshot.
pub(crate) struct ClusterAnswers {
    pub(crate) version: String,
    pub(crate) cluster_id: ClusterId,
    pub(crate) members: Vec<etcd_live::Member>,
    /// The member that sent the snapshot, unless a gRPC proxy chose it.
    pub(crate) sender: Option<MemberId>,
    pub(crate) has_v2_keys: bool,
}

/// HashKV of the snapshot, and its facts so far. Reads all records several times.
pub(crate) fn gather_facts(
    snapshot: &Snapshot<Verified>,
    source: Source,
    content: ContentDigest,
    at: Timestamp,
) -> Result<(Facts, etcd_schema::HashKv), BackupError> {
    let hash_kv = snapshot.hash_kv(None)?;
    let (etcd, samples) = etcd_of(snapshot, &hash_kv)?;
    let verification = Verification { at, digest: true, tree: true, hash_kv: false };
    Ok((Facts { source, etcd, content, verification, samples }, hash_kv))
}

/// What the snapshot alone tells.
pub(crate) fn etcd_of(
    snapshot: &Snapshot<Verified>,
    hash_kv: &etcd_schema::HashKv,
) -> Result<(Etcd, SampledValues), SnapshotError> {
    let survey = snapshot.survey();
    let (mut live_keys, mut counts) = (0, KeyCounts::default());
    let mut kubernetes_uid = None;
    let (mut sampler, mut profile) = (Sampler::default(), ProfileSampler::default());
    visit_live(snapshot, |kv| {
        if kubernetes_uid.is_none() {
            kubernetes_uid = find_kubernetes_uid(kv.key, kv.value);
        }
        live_keys += 1;
        counts.add(kv.value);
        let (created, modified, name_length) = (kv.create_revision, kv.mod_revision, kv.key.len());
        let (version, value_length) = (kv.version, kv.value.len());
        profile
            .add(KeyStamp { created, name_length, version, modified, value_length }, kv.lease != 0);
        sampler.add(kv);
    })?;
    let origin = |(from, to)| RestoreOrigin { from: Revision(from), to: Revision(to) };
    let needed =
        |(KeyName { provider, name, key_id }, values)| NeededKey { provider, name, key_id, values };
    let samples = sampler.finish();
    let mut profile = profile.finish(survey.meta.restore.map(origin), survey.meta.consistent_index);
    profile.replaces_original = survey.meta.restore_intent.replaces_original;
    profile.assumes_latest = survey.meta.restore_intent.assumes_latest;
    let etcd = Etcd {
        version: version_of(survey),
        cluster_id: None,
        kubernetes_uid,
        revision: survey.revision(),
        compact_revision: Revision(survey.meta.compact_revision().unwrap_or(0)),
        hash: survey.status_hash,
        total_key: survey.pairs(),
        live_keys,
        hash_kv: hashkv::of_snapshot(hash_kv),
        members: survey.members.iter().map(describe_member).collect(),
        doubt: None,
        encryption_keys: Some(counts.into_counts().map(needed).collect()),
        profile: Some(profile),
        token_revision: samples.token_revision(),
        has_v2_keys: false,
        auth_fingerprint: Some(
            etcd_live::AuthFingerprint::of_status(survey.auth_revision, survey.auth_enabled).value,
        ),
    };
    Ok((etcd, samples))
}

/// etcd 3.6 writes the version of its storage, all write that of the cluster: the lowest of its members.
fn version_of(survey: &Survey) -> Option<String> {
    survey.meta.storage_version.clone().or_else(|| survey.cluster_version.clone())
}

impl ClusterAnswers {
    /// A member list that cannot be had now is in the snapshot too.
    pub(crate) async fn query(
        candidate: &Candidate,
        snapshot: &Survey,
    ) -> Result<Self, BackupError> {
        let Candidate { connection, status, .. } = candidate;
        let (list, has_v2_keys) =
            futures::join!(connection.members(), connection.has_v2_keys(status));
        let list = list.ok();
        // A connection outlives a restart of etcd, and a snapshot does not name its cluster. A proxy
        // that lists itself reports no cluster ID.
        let before = status.header.cluster_id;
        if let Some(after) = list.as_ref().map(|list| list.header.cluster_id)
            && after != ClusterId::default()
            && after != before
        {
            return Err(BackupError::ClusterChanged { before, after });
        }
        let is_proxy = list.as_ref().is_some_and(|it| connection.check_member(status, it).is_err());
        let members = match list {
            Some(list) if list.lists_proxies() => snapshot.members.clone(),
            list => list.unwrap_or_default().members,
        };
        Ok(Self {
            version: status.version.clone(),
            cluster_id: status.header.cluster_id,
            members,
            sender: (!is_proxy).then_some(status.header.member_id),
            has_v2_keys,
        })
    }

    /// What the cluster tells is newer than what its database does.
    pub(crate) fn add_to(self, etcd: &mut Etcd) {
        etcd.version = Some(self.version);
        etcd.has_v2_keys = self.has_v2_keys;
        etcd.cluster_id = Some(self.cluster_id.to_string());
        if !self.members.is_empty() {
            etcd.members = self.members.iter().map(describe_member).collect();
        }
    }
}

/// What speaks against the member that a snapshot comes from; an alarm of the whole cluster does not.
pub fn doubt_of(member: &Candidate) -> Option<SourceDoubt> {
    match &member.why {
        Why::LastResort(Flaw::NoLeader) => Some(SourceDoubt::NoLeader),
        Why::LastResort(Flaw::Lagging { .. }) => Some(SourceDoubt::Behind),
        Why::LastResort(Flaw::Corrupt) => Some(SourceDoubt::Corrupt),
        // A member that was asked alone still knows how far the others had committed.
        _ => {
            let status = &member.status;
            let behind = status.raft_index.saturating_sub(status.raft_applied_index);
            (behind > LAG_ENTRIES_MAX).then_some(SourceDoubt::Behind)
        }
    }
}

/// A member as a manifest records it.
pub fn describe_member(member: &etcd_schema::Member) -> Member {
    Member {
        id: member.id.to_string(),
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        learner: member.is_learner,
    }
}

/// The file as it is stored: the database and its digest.
pub(crate) fn content_of(
    snapshot: &Snapshot<Verified>,
    file_digest: snapshot::Sha256Digest,
) -> ContentDigest {
    let bytes = snapshot.database_bytes() + DIGEST_BYTES as u64;
    ContentDigest { bytes, sha256: file_digest.to_string() }
}
