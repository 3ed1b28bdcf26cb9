//! A snapshot file or a repository's point in a recovery plan.

use crate::{lineage::DataLineage, plan::ChosenBackup};
use etcd_schema::MemberId;
use repository::manifest::Source as Origin;
use snapshot::SnapshotError;
use source::RepositoryPoint;
use std::{fs::Metadata, path::Path};

impl ChosenBackup {
    /// Describes a snapshot file, and rejects one that is not a database. A file that another tool
    /// has wrapped is checked only when it is fetched.
    pub fn of_file(path: &Path, found: &Metadata, is_wrapped: bool) -> Result<Self, SnapshotError> {
        if !is_wrapped {
            DataLineage::check_is_database(path)?;
        }
        let DataLineage { revision, members } =
            DataLineage::read_from_file(path).unwrap_or_default();
        let dated = found.modified().ok().and_then(|time| time.try_into().ok());
        let from = path.display().to_string();
        Ok(Self { from, revision, members, dated, bytes: found.len(), ..Self::default() })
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
            ..Self::default()
        }
    }
}
