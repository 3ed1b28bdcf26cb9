//! Starts an API server on the restored etcd, and compares its lists with the keys.

use crate::{
    ApiServerOptions, DrillError, etcd::ScratchEtcd, recorder::Recorder, scratch::Scratch,
};
use repository::drills::DrillCause;
use source::{KeyView, RepositoryPoint};

/// Runs after the checks of etcd, whose URL for a child process is [`crate::etcd::CLIENT_URL`].
pub(crate) async fn run(
    _options: &ApiServerOptions,
    _scratch: &Scratch,
    _etcd: &ScratchEtcd,
    _point: &RepositoryPoint,
    _keys: &KeyView,
    _recorder: &Recorder,
) -> Result<(), DrillError> {
    Err(DrillError::new(DrillCause::Other, "the API server check is not available", ""))
}
