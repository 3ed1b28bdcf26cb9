//! A snapshot file or a repository's point in a recovery plan.

use crate::{DataEvidence, KeyBaseline, StoredMembers, plan::ChosenBackup};
use etcd_schema::MemberId;
use hosts::discover::{KnownMember, KnownMembers};
use jiff::Timestamp;
use repository::manifest::Source as Origin;
use snapshot::{Snapshot, SnapshotError, Walked};
use source::{DataLineage, RepositoryPoint};
use std::{fs::Metadata, path::Path};

/// Whether a regular file is a database, even a damaged one, or an archive that may contain one.
pub fn is_snapshot_file(path: &Path) -> bool {
    // A pipe can be read only once.
    path.is_file() && backup::import::is_known_format(path).unwrap_or(false)
}

impl ChosenBackup {
    /// Describes a snapshot file, and rejects one that is not a database. A file that another tool
    /// has wrapped is checked only when it is fetched.
    pub fn of_file(path: &Path, found: &Metadata, is_wrapped: bool) -> Result<Self, SnapshotError> {
        if !is_wrapped {
            DataLineage::check_is_database(path)?;
        }
        let DataLineage { revision, members } =
            DataLineage::read_from_file(path).unwrap_or_default();
        let dated = Some(backup::import::date_file(path, Timestamp::now()));
        let from = path.display().to_string();
        let listed = DataLineage::read_members(path);
        let member_lists = listed.map(|listed| StoredMembers::of_file(&from, listed));
        let bytes = found.len();
        Ok(Self { from, revision, members, member_lists, dated, bytes, ..Self::default() })
    }

    /// Adds what a compressed or encrypted file shows only once it is unpacked.
    pub fn add_unpacked(&mut self, snapshot: &Snapshot<Walked>) {
        let db = snapshot.db();
        let lineage = DataLineage::read(&db).unwrap_or_default();
        let listed = DataLineage::list_members(&db).unwrap_or_default();
        self.revision = lineage.revision;
        self.members = lineage.members;
        self.member_lists = Some(StoredMembers::of_file(&self.from, listed));
        self.bytes = snapshot.file_bytes();
    }

    /// The members in a snapshot file, unless it has yet to be unpacked.
    pub fn list_file_members(&self) -> Option<KnownMembers> {
        let list = self.member_lists.as_ref().filter(|_| self.name.is_none())?.own()?;
        let members = list.members.iter().cloned().map(|member| KnownMember {
            name: member.name,
            peer_urls: member.peer_urls,
            client_urls: member.client_urls,
            learner: member.is_learner,
        });
        Some(KnownMembers { source: list.source.clone(), members: members.collect() })
    }

    /// Describes the point as a plan keeps it.
    pub fn of_point(point: &RepositoryPoint) -> Self {
        let (chosen, manifest) = (&point.chosen, &point.chosen.backup.manifest);
        // Later writes are lost. A backup that was imported has only the date of its file.
        let (taken, dated) = match (&chosen.replay, &manifest.source) {
            (Some(replay), _) => (Some(replay.until), None),
            (None, Origin::Live { .. }) => (Some(chosen.backup.dated), None),
            (None, Origin::File { .. } | Origin::DataDir { .. }) => {
                (None, Some(chosen.backup.dated))
            }
        };
        let members = manifest.etcd.members.iter();
        Self {
            from: point.access.repository.store().url().to_owned(),
            cluster: Some(manifest.cluster.to_string()),
            name: Some(manifest.id.to_string()),
            is_authenticated: chosen.backup.authenticity.is_authenticated() == Some(true),
            revision: Some(chosen.revision()),
            members: members
                .filter_map(|member| MemberId::parse_key(member.id.as_bytes()).ok())
                .collect(),
            taken,
            dated,
            bytes: chosen.estimate_bytes(),
            version: point.etcd_version.clone(),
            replay: chosen.replay.as_ref().map(|replay| replay.describe_way(manifest)),
            recorded: chosen.has_history.then_some(chosen.highest),
            highest: Some(chosen.highest),
            is_before_point: !chosen.is_exact,
            precedes_loss: chosen.precedes_loss,
            has_open_loss: chosen.precedes_loss || chosen.fallen.is_some(),
            is_given_up: chosen.is_given_up,
            baseline: Some(KeyBaseline::of_point(point)),
            evidence: Some(DataEvidence::of_manifest(manifest)),
            spooled: point.spooled.clone(),
            ..Self::default()
        }
    }
}

impl KeyBaseline {
    /// Until the point's keys are counted, it has those of its backup.
    pub fn of_point(point: &RepositoryPoint) -> Self {
        let stored = point.chosen.backup.manifest.etcd.count_keys().lasting();
        match &point.key_loss {
            Some(loss) => {
                Self { point: loss.last_good_point.to_string(), keys: loss.last_good_keys }
            }
            None => Self {
                point: point.chosen.to_fixed_point().to_string(),
                keys: point.keys.unwrap_or(stored),
            },
        }
    }
}
