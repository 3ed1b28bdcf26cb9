//! What the controllers know of the history captures, in this process and in pods.

use crate::{conditions::ConditionStatus, metrics::BackupLabels, names::hash};
use jiff::Timestamp;
use jobs::capture::RecordedHistory;
use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// The status, reason and message of a condition.
pub(crate) type Verdict = (ConditionStatus, &'static str, String);

/// What the status of a schedule shows of its capture.
#[derive(Clone)]
pub(crate) struct CaptureStatus {
    /// The generation of the schedule that is captured.
    pub(crate) generation: Option<i64>,
    pub(crate) place: BackupLabels,
    pub(crate) recorded: Option<RecordedHistory>,
    pub(crate) recording: Verdict,
    /// Whether the capture has followed etcd, and has uploaded all that it has spooled.
    pub(crate) is_drained: bool,
    /// Whether its spool has changes that it can still upload.
    pub(crate) has_backlog: bool,
    /// Only if a Deployment is wanted.
    pub(crate) deployed: Option<Verdict>,
}

/// The captures by the uid of their schedule.
#[derive(Default)]
pub(crate) struct RunningCaptures(Mutex<HashMap<String, CaptureStatus>>);

impl RunningCaptures {
    /// Returns whether a condition has changed.
    pub(crate) fn record_capture(&self, uid: String, status: &CaptureStatus) -> bool {
        self.lock().insert(uid, status.clone()).is_none_or(|before| {
            before.recording != status.recording || before.deployed != status.deployed
        })
    }

    pub(crate) fn forget_capture(&self, uid: &str) {
        self.lock().remove(uid);
    }

    pub(crate) fn find_status(&self, uid: &str) -> Option<CaptureStatus> {
        self.lock().get(uid).cloned()
    }

    /// The interval of each capture's routine API requests. It grows beyond 100 captures, so that
    /// the total rate does not.
    pub(crate) fn refresh_interval(&self) -> Duration {
        Duration::from_millis(300 * self.lock().len().max(100) as u64)
    }

    /// The time until a capture's next refresh. Each has its own offset, which spreads the
    /// requests.
    pub(crate) fn until_refresh(&self, uid: &str, now: Timestamp) -> Duration {
        let interval = u64::try_from(self.refresh_interval().as_millis()).unwrap_or(u64::MAX);
        let phase = hash(uid) % interval + now.as_millisecond().unsigned_abs();
        Duration::from_millis(interval - phase % interval)
    }

    /// Whether a capture may make bases of that cluster in that store.
    pub(crate) fn is_writing_to(&self, place: &BackupLabels) -> bool {
        self.lock().values().any(|status| status.place == *place)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, CaptureStatus>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
