//! What a restore does to one volume. It knows nothing of Kubernetes: a [`Job`](crate::restore) runs it as `lifeboat volume`, with the
//! volume mounted.
//!
//! New data are verified and durable before [`DataDirSwap`] puts them in the place of the old.

mod access;
mod build;
mod download;
mod login;
mod script_files;
mod traces;

pub use access::{StoreAccess, split_object_url};
pub use build::{BuiltData, DataToBuild, build_volume, probe_source};
pub(crate) use download::DOWNLOADED;
pub use download::Download;
pub use login::Login;

use crate::{failure::Failure, help::in_objects};
use advice::{Explain, advise};
use backup::fetch::FetchError;
use codec::CodecError;
use data_swap::{DataDirSwap, SwapError, SwapState};
use history::HistoryError;
use repository::RepositoryError;
use restore::RestoreError;
use script_files::ScriptFiles;
use serde::{Deserialize, Serialize};
use snapshot::SnapshotError;
use source::SourceError;
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};
use units::Revision;

/// What to do with a volume. All steps of a restore get the same request, so each of them can be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeRequest {
    /// The name of the restore, which is part of all names that it leaves in the volume.
    pub run: String,
    /// What to write.
    pub target: VolumeTarget,
    /// How to open the store. Only needed to build new data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreAccess>,
    /// Where the operator offers the snapshot, if the pod has no access to the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub download: Option<Download>,
    /// What to build. Only needed to build new data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contents: Option<DataToBuild>,
    /// Whether the restore failed before its swap. Data that is swapped is then that of an earlier
    /// execution of the same object, from before a restore of the control plane, and must stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_before_swap: bool,
    /// Whether the parent of the data directory is in the volume too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_below_mount: bool,
    /// The ID of the restored member, for start scripts that keep it in a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    /// The logins that the probe tries on the source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logins: Vec<Login>,
}

/// What is written to a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum VolumeTarget {
    /// New data for one member, beside its old data.
    Member {
        /// etcd's `--data-dir`.
        data_dir: PathBuf,
        /// etcd's `--name`.
        name: String,
    },
    /// The data directories of all members, in a folder without data.
    Members {
        /// The path of the folder.
        folder: PathBuf,
    },
    /// The snapshot itself as a file.
    File {
        /// The path of the file, which must not exist.
        path: PathBuf,
    },
}

/// The result of a step, printed as one line of JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeReport {
    /// The state of the member's data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<SwapState>,
    /// The data that were built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub built: Option<BuiltData>,
    /// Why the step failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What to do about the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
    /// Whether repeating the step would fail again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lasting: bool,
    /// How many bytes the new data of a member need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_bytes: Option<u64>,
    /// Whether the source has etcd's authentication enabled, if the probe has read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_auth: Option<bool>,
    /// Warnings from reading the source, if the probe has read it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The last revision of the data that a rollback took out of use, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone_revision: Option<Revision>,
    /// Whether a rollback found that the restored data had been deleted or replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_replaced: bool,
    /// The directory in which the swap keeps the old data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_in: Option<String>,
    /// Why the source rejects logins, by their names. None if they were not tried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected_logins: Option<BTreeMap<String, String>>,
}

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VolumeError {
    /// The settings or credentials of the store are wrong.
    #[error(transparent)]
    Settings(#[from] Failure),
    /// The repository cannot be read.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// The snapshot could not be fetched.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The snapshot is damaged.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The snapshot could not be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The point was not found, cannot be replayed, or does not match its manifest.
    #[error(transparent)]
    Source(SourceError),
    /// The new data could not be put beside the old, or in their place.
    #[error(transparent)]
    Swap(#[from] SwapError),
    /// A copy of this EtcdRestore has written to the volume.
    #[error("this restore has already run on the volume")]
    AlreadyRestored,
    /// The file exists already.
    #[error("{} already exists", .0.display())]
    Exists(PathBuf),
    /// The request lacks something that the step needs.
    #[error("the job request does not specify {0}")]
    Incomplete(&'static str),
    /// The file system refused.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// What was attempted.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
}

impl From<SourceError> for VolumeError {
    fn from(error: SourceError) -> Self {
        match error {
            SourceError::History(HistoryError::Repository(error)) => error.into(),
            SourceError::History(HistoryError::Fetch(error)) => error.into(),
            SourceError::Restore(error) => error.into(),
            error => Self::Source(error),
        }
    }
}

impl VolumeError {
    /// What to do about it, in the words of objects.
    pub fn help(&self) -> String {
        in_objects(&match self {
            Self::Settings(failure) => return failure.remedy.clone(),
            Self::Repository(error) => error.advice(),
            Self::Fetch(error) => error.advice(),
            Self::Source(error) => error.advice(),
            Self::Snapshot(error) => error.advice(),
            Self::Restore(RestoreError::NoSpace { .. }) => {
                advise!("expand the volume, or remove old data (member.lifeboat-*) from it")
            }
            Self::Restore(error) => error.advice(),
            Self::Swap(SwapError::UnexpectedNames { .. }) => {
                advise!("inspect the volume: its directories were renamed outside this restore")
            }
            Self::Swap(SwapError::OutOfOrder { .. }) => advise!("start a new restore"),
            Self::Swap(SwapError::Locked(_)) => advise!("wait for the other pod to finish"),
            Self::Exists(_) | Self::Swap(SwapError::Exists(_)) => {
                advise!("use a different file name, or move the existing file")
            }
            Self::AlreadyRestored => {
                advise!("to restore again, create an EtcdRestore with another name")
            }
            Self::Incomplete(_) => advise!("this command is only for the operator's Jobs"),
            Self::Io { source, .. } | Self::Swap(SwapError::Io { source, .. })
                if source.kind() == io::ErrorKind::PermissionDenied =>
            {
                advise!("run the Job as the same user as etcd, or as root")
            }
            Self::Io { .. } | Self::Swap(_) => advise!("check the volume and its free space"),
        })
    }

    /// Whether repeating the step would fail again. A retry would only keep etcd down longer.
    pub fn is_lasting(&self) -> bool {
        match self {
            Self::Repository(RepositoryError::Store(source))
            | Self::Fetch(
                FetchError::Store(source) | FetchError::Codec(CodecError::Store(source)),
            ) => !source.is_retryable(),
            Self::Restore(RestoreError::Busy { .. } | RestoreError::Interrupted)
            | Self::Swap(SwapError::Locked(_)) => false,
            Self::Restore(RestoreError::Io { source, .. })
            | Self::Swap(SwapError::Io { source, .. })
            | Self::Io { source, .. } => matches!(
                source.kind(),
                io::ErrorKind::PermissionDenied
                    | io::ErrorKind::StorageFull
                    | io::ErrorKind::QuotaExceeded
                    | io::ErrorKind::ReadOnlyFilesystem
                    | io::ErrorKind::NotADirectory
                    | io::ErrorKind::IsADirectory
                    | io::ErrorKind::InvalidInput
                    | io::ErrorKind::Unsupported
            ),
            _ => true,
        }
    }
}

pub(crate) fn io_error(
    action: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> VolumeError + use<> {
    let path = path.to_owned();
    move |source| VolumeError::Io { action, path, source }
}

impl VolumeReport {
    /// Reports a failure.
    pub fn from_error(error: &VolumeError) -> Self {
        Self {
            error: Some(etcd_live::one_line(error)),
            help: Some(error.help()),
            is_lasting: error.is_lasting(),
            ..Self::default()
        }
    }
}

impl VolumeRequest {
    /// Returns how to open the source. A snapshot from the operator is saved in `spool` first.
    pub async fn access_source(&self, spool: &Path) -> Result<StoreAccess, VolumeError> {
        match &self.download {
            Some(download) => download.save_in(spool).await,
            None => self.store.clone().ok_or(VolumeError::Incomplete("a store")),
        }
    }

    /// Keeps the preStop hook of Bitnami's chart from removing the member from the old cluster.
    pub fn hold_member(&self) -> Result<VolumeReport, VolumeError> {
        let swap = self.data_dir_swap().ok_or(VolumeError::Incomplete("a member"))?;
        ScriptFiles::new(&swap, self.is_below_mount).block_member_removal()?;
        Ok(VolumeReport::default())
    }

    /// Puts the new data in place, and updates the start script's files to match it.
    pub fn swap_in(&self) -> Result<VolumeReport, VolumeError> {
        let mut swap = self.data_dir_swap().ok_or(VolumeError::Incomplete("a member"))?;
        if self.is_below_mount {
            swap = swap.prefer_keeping_outside()?;
        }
        let files = ScriptFiles::new(&swap, self.is_below_mount);
        files.save()?;
        let state = swap.swap_in()?;
        files.reset(self.member_id.as_deref())?;
        let kept_in = swap.kept_dir().display().to_string();
        Ok(VolumeReport { state: Some(state), kept_in: Some(kept_in), ..VolumeReport::default() })
    }

    /// Puts the old data back, and reports how far etcd had come on the new data.
    pub fn roll_back(&self) -> Result<VolumeReport, VolumeError> {
        let swap = self.data_dir_swap().ok_or(VolumeError::Incomplete("a member"))?;
        let mut report = VolumeReport::default();
        if swap.state()? == SwapState::Swapped {
            if self.is_before_swap {
                return Ok(VolumeReport { state: Some(SwapState::Swapped), ..report });
            }
            report.undone_revision = traces::read_last_revision(&swap);
            report.was_replaced = !traces::has_restored_data(&swap);
        }
        report.state = Some(swap.roll_back()?);
        ScriptFiles::new(&swap, self.is_below_mount).put_back()?;
        Ok(report)
    }

    /// The exchange of the member's data. The other targets have no old data to exchange.
    pub fn data_dir_swap(&self) -> Option<DataDirSwap> {
        match &self.target {
            VolumeTarget::Member { data_dir, .. } => Some(DataDirSwap::new(data_dir, &self.run)),
            VolumeTarget::Members { .. } | VolumeTarget::File { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stores::Store;

    #[tokio::test]
    async fn what_is_wrong_with_settings_and_target_lasts_and_a_store_may_answer_later() {
        let io = |kind: io::ErrorKind| io_error("create", "/data".as_ref())(kind.into());
        let refused = RestoreError::NotEmpty { path: "/data".into() };
        let store = Store::open("s3://bucket?nonsense=1", &Default::default()).unwrap_err();
        let lasting = [
            Failure::settings("the Secret has no key", "").into(),
            refused.into(),
            RepositoryError::from(store).into(),
            io(io::ErrorKind::NotADirectory),
            VolumeError::Exists("/volume/etcd.db".into()),
        ];
        for error in lasting {
            assert!(error.is_lasting(), "{error}");
        }
        let busy = RestoreError::Busy { path: "/data".into() };
        for error in [busy.into(), io(io::ErrorKind::TimedOut), io(io::ErrorKind::Other)] {
            assert!(!error.is_lasting(), "{error}");
        }
    }
}
