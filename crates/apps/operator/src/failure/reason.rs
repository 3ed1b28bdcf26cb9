//! The reasons that a failure can have.

use serde::{Deserialize, Serialize};

/// What kind of failure something is. The names are part of the API: conditions have them as reasons, and metrics as labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, Serialize, Deserialize)]
pub enum ConditionReason {
    /// The cluster cannot be found or reached, or it refuses.
    Cluster,
    /// The snapshot is damaged.
    Verification,
    /// The members' data differ.
    HashMismatch,
    /// The store does not answer.
    StoreUnreachable,
    /// The store refuses the credentials.
    StoreDenied,
    /// The store has no space left.
    StoreFull,
    /// The store has failed in another way.
    Store,
    /// The BackupStore does not exist.
    StoreMissing,
    /// The store no longer has the repository that it had.
    RepositoryGone,
    /// The store has another repository than it had.
    RepositoryReplaced,
    /// The store has another cluster's backups under the same name.
    ClusterNameShared,
    /// Another file is at the path of a plain backup.
    Exists,
    /// Another writer holds the repository.
    Lease,
    /// The temporary file cannot be written.
    Spool,
    /// A setting or a Secret is wrong or missing.
    Settings,
    /// Only a change of the spec helps.
    Invalid,
    /// The operator's flags forbid what the object asks for.
    NotAllowed,
    /// The API server does not answer, or refuses.
    Kubernetes,
    /// The API server does not allow or accept a Job, a Deployment or a VolumeSnapshot.
    Forbidden,
    /// The store is a directory that only the operator's pod can reach.
    FileStore,
    /// Another object has the name of a scheduled backup, a Job or a VolumeSnapshot.
    NameTaken,
    /// No image is known for the pods of a restore or a capture.
    NoImage,
    /// The pod of a Job did not start in time.
    JobNotStarted,
    /// The CRDs of CSI snapshots are not installed.
    SnapshotApiMissing,
    /// The VolumeSnapshot does not exist.
    SnapshotMissing,
    /// The VolumeSnapshot is not ready to use.
    SnapshotNotReady,
    /// The StorageClass or VolumeSnapshotClass does not exist, or there is no default.
    ClassMissing,
    /// A class would keep temporary volumes or snapshots after their objects are deleted.
    RetainPolicy,
    /// A PersistentVolumeClaim does not exist or has no volume.
    ClaimNotBound,
    /// The volume is not a CSI volume with a file system.
    VolumeUnsupported,
    /// No identity decrypts the backup to restore.
    KeyMissing,
    /// The point to restore has a loss that the spec does not accept.
    KnownLoss,
    /// A copy of the restore has used its confirmation.
    AlreadyRestored,
    /// The restore needs the confirmation that only this object can have.
    NotConfirmed,
    /// The backup to restore does not exist.
    BackupMissing,
    /// The backup to restore is still being made.
    BackupNotReady,
    /// The backup to restore has failed.
    BackupFailed,
    /// The backup to delete is what history begins with.
    HistoryBase,
    /// The backup took longer than its spec allows.
    TimedOut,
    /// The work was told to stop.
    Stopped,
    /// The operator ended during the last attempt.
    Interrupted,
    /// The operator itself is at fault.
    Internal,
    /// A Job has failed without giving one of the other reasons.
    #[serde(other)]
    Job,
}

impl ConditionReason {
    /// The reason as conditions and metrics spell it.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}
