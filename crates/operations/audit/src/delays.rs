//! Records history that reached the repository late. Its own times show only when it was captured.

use crate::{Outcome, Record, Span, append, log_unstored};
use jiff::{SignedDuration, Timestamp};
use repository::{ClusterName, history::SegmentName};
use std::cell::Cell;
use stores::Store;

pub(crate) const OPERATION: &str = "late upload";

/// How long the upload of a segment may take without a record.
const UPLOAD_MAX: SignedDuration = SignedDuration::from_secs(10);

/// Follows the uploads of one capture.
#[derive(Debug)]
pub struct UploadDelays {
    store: Store,
    cluster: ClusterName,
    /// The longest delay that was recorded since the last punctual upload.
    recorded: Cell<SignedDuration>,
}

impl UploadDelays {
    /// For a capture of this cluster into this store.
    pub fn new(store: Store, cluster: ClusterName) -> Self {
        Self { store, cluster, recorded: Cell::default() }
    }

    /// Call this in a runtime when a segment has been stored. It does not wait for the record.
    pub fn observe(&self, segment: &SegmentName) {
        let captured = Span { from: segment.from, until: segment.until };
        if !self.is_news(captured, Timestamp::now()) {
            return;
        }
        let subject = format!("history after revision {}", segment.revisions.after);
        let record = Record {
            started: segment.from,
            trigger: Some("capture".to_owned()),
            ..Record::begin(self.cluster.clone(), OPERATION, subject).finish(Outcome::Warned)
        };
        let store = self.store.clone();
        tokio::spawn(async move { log_unstored(append(&store, &record).await) });
    }

    /// The first segment of a backlog has usually waited longest, and stands for the others.
    fn is_news(&self, captured: Span, now: Timestamp) -> bool {
        if now.duration_since(captured.until) <= UPLOAD_MAX {
            self.recorded.take();
            return false;
        }
        let delay = now.duration_since(captured.from);
        let is_longer = delay > self.recorded.get() + UPLOAD_MAX;
        if is_longer {
            self.recorded.set(delay);
        }
        is_longer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outage_is_recorded_once() {
        let delays = UploadDelays::new(Store::local("unused"), "prod".parse().unwrap());
        let at = |second| Timestamp::from_second(second).unwrap();
        let uploads = [(0, 11), (10, 100), (20, 101), (90, 102), (100, 150)];
        let recorded = uploads.map(|(from, stored)| {
            delays.is_news(Span { from: at(from), until: at(from + 10) }, at(stored))
        });
        assert_eq!(recorded, [false, true, false, false, true]);
    }
}
