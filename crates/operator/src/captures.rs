//! What the controllers know of the captures of history that run in this process.

use crate::metrics::BackupLabels;
use daemon::capture::CaptureSummary;
use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Where each capture writes, and its state, by the uid of its schedule.
type CapturesByUid = HashMap<String, (BackupLabels, Option<CaptureSummary>)>;

#[derive(Default)]
pub(crate) struct RunningCaptures(Mutex<CapturesByUid>);

impl RunningCaptures {
    pub(crate) fn record_capture(
        &self,
        uid: String,
        place: BackupLabels,
        summary: Option<CaptureSummary>,
    ) {
        self.lock().insert(uid, (place, summary));
    }

    pub(crate) fn forget_capture(&self, uid: &str) {
        self.lock().remove(uid);
    }

    pub(crate) fn find_summary(&self, uid: &str) -> Option<CaptureSummary> {
        self.lock().get(uid)?.1.clone()
    }

    /// Whether a capture may make bases of that cluster in that store.
    pub(crate) fn is_writing_to(&self, place: &BackupLabels) -> bool {
        self.lock().values().any(|(written, _)| written == place)
    }

    fn lock(&self) -> MutexGuard<'_, CapturesByUid> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
