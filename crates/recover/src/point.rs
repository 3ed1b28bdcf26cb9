//! A repository's point in a recovery plan.

use crate::plan::ChosenBackup;
use etcd_schema::MemberId;
use repository::manifest::Source as Origin;
use source::RepositoryPoint;

impl ChosenBackup {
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
            ..Self::default()
        }
    }
}
