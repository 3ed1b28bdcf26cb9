//! The objects of `lifeboat.dev/v1alpha1`: shapes, and nothing that acts.
//!
//! ```text
//!   BackupStore ◀── EtcdBackup ◀── EtcdRestore ──▶ StatefulSet, PersistentVolumeClaim
//!        ▲              ▲ made from the template of
//!        └───── EtcdBackupSchedule
//! ```
//!
//! A cluster is no object of its own: every object that reaches one has a [`ClusterAccess`].
//!
//! The doc comments are what `kubectl explain` prints and what the reference in `docs/` is made of. Defaults stand in the
//! schema, so that the API server writes them into the object and everybody sees what holds.

#![allow(clippy::duplicated_attributes, reason = "each printer column has a type and a path")]

mod backup;
mod check;
mod cluster;
pub mod coreos;
mod fleet;
mod history;
mod job;
mod phase;
mod restore;
mod retention;
mod schedule;
mod schemas;
mod store;
mod volume_snapshot;

pub use backup::{
    BackupVerification, DeletionPolicy, EtcdBackup, EtcdBackupSpec, EtcdBackupStatus, HashMismatch,
    RunAs,
};
pub use check::{CheckPoint, CheckResult, CheckSpec, CheckStatus, DrillSpec};
pub use cluster::{ClusterAccess, ClusterTls, MembersRef, UrlScheme};
pub use fleet::{
    ClusterBackupStore, ClusterBackupStoreSpec, ClusterEtcdBackupSchedule,
    ClusterEtcdBackupScheduleSpec, FleetStatus,
};
pub use history::{HistorySpec, RestoredHistory, ScheduleHistoryStatus};
pub use job::{JobOptions, JobUser, PullSecret};
pub use phase::BackupPhase;
pub use restore::{
    BumpRevision, EtcdRestore, EtcdRestoreSpec, EtcdRestoreStatus, FilesTarget, OldMember,
    PvcTarget, RestoreFailure, RestorePhase, RestoreSource, RestoreTarget, RestoredMember,
    StatefulSetTarget, StorePoint, VolumePhase, VolumeStatus,
};
pub use retention::RetentionSpec;
pub use schedule::{
    BackupTemplate, EtcdBackupSchedule, EtcdBackupScheduleSpec, EtcdBackupScheduleStatus,
    ProtectionCheck,
};
pub use store::{
    BackupStore, BackupStoreSpec, BackupStoreStatus, SecretKey, StoreCredentials, StoreEncryption,
};
pub use volume_snapshot::{SnapshotVolume, VolumeSnapshotOptions, VolumeSnapshotStatus};

/// The API group.
pub const GROUP: &str = "lifeboat.dev";
/// Its version.
pub const VERSION: &str = "v1alpha1";
