//! What will be restored, where and how: decided in full before anything is touched.

use crate::{
    ahead::raised, cluster::ClusterError, error::RestoreError, find_member, target::TargetVersion,
};
use etcd_raftfiles::restore::RestoredCluster;
use etcd_schema::RestoreIntent;
use snapshot::{Snapshot, Walked};
use std::path::{Path, PathBuf};
use units::Revision;

/// Which members' directories are made, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// One member.
    Member {
        /// Its name.
        name: String,
        /// Its data directory: absent or empty.
        data_dir: PathBuf,
        /// Its WAL directory, if that is not `member/wal` of the data directory: absent or empty.
        wal_dir: Option<PathBuf>,
    },
    /// All members: `dir/<name>` for each.
    AllMembers {
        /// The folder of the data directories: absent or empty.
        dir: PathBuf,
    },
}

impl Destination {
    /// All directories that the user named, the one for the data first.
    pub fn named_dirs(&self) -> Vec<&Path> {
        match self {
            Self::Member { data_dir, wal_dir: Some(wal_dir), .. } => vec![data_dir, wal_dir],
            _ => vec![self.path()],
        }
    }

    /// The directory that the user named.
    pub fn path(&self) -> &Path {
        match self {
            Self::Member { data_dir, .. } => data_dir,
            Self::AllMembers { dir } => dir,
        }
    }
}

/// A restore that has been decided.
#[derive(Debug)]
pub struct RestorePlan<'s> {
    pub(crate) source: &'s Snapshot<Walked>,
    pub(crate) cluster: RestoredCluster,
    pub(crate) destination: Destination,
    pub(crate) target: TargetVersion,
    pub(crate) bump_to: Option<Revision>,
    pub(crate) records_origin: bool,
    pub(crate) intent: RestoreIntent,
}

impl<'s> RestorePlan<'s> {
    /// Decides a restore of `source`. `bump` is how much to raise the revision by, marking what was
    /// before as compacted; 0 leaves it.
    ///
    /// # Errors
    /// When the destination names no member of the cluster, or the revision cannot be raised so far.
    pub fn new(
        source: &'s Snapshot<Walked>,
        cluster: RestoredCluster,
        destination: Destination,
        target: TargetVersion,
        bump: u64,
    ) -> Result<Self, RestoreError> {
        match &destination {
            Destination::Member { name, .. } => {
                find_member(&cluster, "--name", name)?;
            }
            Destination::AllMembers { .. } => check_folder_names(&cluster)?,
        }
        let revision = source.survey().revision();
        let bump_to = raised(revision, bump)?;
        let bump_to = (bump > 0).then_some(bump_to);
        Ok(Self {
            source,
            cluster,
            destination,
            target,
            bump_to,
            records_origin: false,
            intent: RestoreIntent::default(),
        })
    }

    /// Adds what etcdutl lacks. The database records this restore, so that a backup can tell it
    /// from an old disk that came back; clients do not see that. With a bump, the cluster is also
    /// [raised](RestoredCluster::raised). `intent` is part of that record.
    #[must_use]
    pub fn with_extensions(self, intent: RestoreIntent) -> Self {
        let cluster = match self.bump_to {
            Some(revision) => self.cluster.raised(revision.to_unsigned()),
            None => self.cluster,
        };
        Self { cluster, records_origin: true, intent, ..self }
    }

    /// The new cluster.
    pub fn cluster(&self) -> &RestoredCluster {
        &self.cluster
    }

    /// The revision that the cluster will begin at.
    pub fn revision(&self) -> Revision {
        self.bump_to.unwrap_or_else(|| self.source.survey().revision())
    }

    /// Members whose directories will be made: their names, in the order of their ids.
    pub fn members(&self) -> Vec<&str> {
        match &self.destination {
            Destination::Member { name, .. } => vec![name],
            Destination::AllMembers { .. } => {
                self.cluster.members().iter().map(|member| member.name.as_str()).collect()
            }
        }
    }
}

/// A name becomes a folder, so it must not lead elsewhere.
pub(crate) fn check_folder_names(cluster: &RestoredCluster) -> Result<(), ClusterError> {
    for member in cluster.members() {
        let name = &member.name;
        if name.contains(['/', '\0']) || matches!(name.as_str(), "." | "..") {
            return Err(ClusterError::NameAsFolder { name: name.clone() });
        }
    }
    Ok(())
}
