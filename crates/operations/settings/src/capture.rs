//! The section `history` of a cluster, as a capture takes it.

use crate::{ClusterSettings, HistorySettings, Span};
use data_dir::StoppedMember;
use history::capture::CaptureOptions;
use repository::retention::Size;
use std::time::Duration;

/// How much more than `segment-age` history may lag. The alert rules allow the same.
pub const HISTORY_LAG_ALLOWED: Duration = Duration::from_mins(2);

impl ClusterSettings {
    /// The names of the repositories that get the cluster's history.
    pub fn history_repositories(&self) -> &[String] {
        match self.history.as_ref().map(|history| &history.repository) {
            Some(Some(only)) => std::slice::from_ref(only),
            Some(None) => &self.repositories,
            None => &[],
        }
    }

    /// The name of the repository that the recovery sheet restores from: the one with the history,
    /// or else the first.
    pub fn recovery_repository(&self) -> Option<&str> {
        self.history_repositories().first().or(self.repositories.first()).map(String::as_str)
    }
}

impl HistorySettings {
    /// The options of the capture. Whether they are in their ranges is part of the check of the settings.
    pub fn to_capture_options(&self) -> CaptureOptions {
        CaptureOptions {
            segment_age: self.segment_age.0,
            hash_every: self.hash_every.0,
            full_hash_kv: self.full_hash_kv,
            base_every: self.base_every.0,
            spool_bytes_max: self.max_spool_size.bytes(),
            member: self
                .fill_from
                .as_ref()
                .map(|dir| StoppedMember::new(dir, self.wal_dir.clone())),
        }
    }
}

impl Default for HistorySettings {
    fn default() -> Self {
        let options = CaptureOptions::default();
        Self {
            repository: None,
            segment_age: Span(options.segment_age),
            hash_every: Span(options.hash_every),
            full_hash_kv: options.full_hash_kv,
            base_every: Span(options.base_every),
            max_spool_size: Size::new(options.spool_bytes_max),
            fill_from: None,
            wal_dir: None,
        }
    }
}
