//! Sets marks, on points that can be restored.

use crate::{HistoryAccess, HistoryError, RestorePoint};
use jiff::Timestamp;
use repository::{history::Mark, keep::PinName};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_millis(500);

impl HistoryAccess {
    /// Marks a state that the cluster has during this call, once a capture has stored it.
    pub async fn mark_present(
        &self,
        name: &PinName,
        patience: Duration,
    ) -> Result<Mark, HistoryError> {
        let (present, began) = (Timestamp::now(), Instant::now());
        loop {
            if let Some(mark) = self.find_state_after(present).await? {
                self.repository.set_mark(&self.cluster, name, &mark).await?;
                return Ok(mark);
            }
            if began.elapsed() >= patience {
                return Err(HistoryError::NotCaptured {
                    cluster: self.cluster.clone(),
                    waited: patience,
                });
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Finds a state that can be restored, and has every write that etcd had acknowledged by this time. The times of changes
    /// cannot tell that: they are those of their arrival, however late it was.
    async fn find_state_after(&self, time: Timestamp) -> Result<Option<Mark>, HistoryError> {
        let catalog = self.repository.history(&self.cluster).await?;
        if catalog.timelines.is_empty() {
            return Err(HistoryError::NoHistory { cluster: self.cluster.clone() });
        }
        // Only the timeline that the cluster is on counts: a copy may be captured next to it.
        if let Some(timeline) = catalog.timelines.last() {
            let Some(last) = timeline.last_segment().filter(|last| last.until >= time) else {
                return Ok(None);
            };
            let (blocks, _) = self.repository.read_segment(&self.cluster, last).await?;
            if blocks.iter().any(|block| block.index.caught_up >= time) {
                let (listing, revision) =
                    (self.repository.backups(&self.cluster).await?, last.revisions.last);
                let has_base = timeline
                    .stretches(&listing)
                    .iter()
                    .any(|stretch| stretch.revisions.reaches(revision));
                return Ok(
                    has_base.then(|| Mark::new(timeline.start.id, revision, Timestamp::now()))
                );
            }
        }
        Ok(None)
    }

    /// Marks a point of history.
    pub async fn mark_point(
        &self,
        name: &PinName,
        point: &RestorePoint,
    ) -> Result<Mark, HistoryError> {
        let chosen = self.choose_point(point, Timestamp::now(), &drop).await?;
        let Some(replay) = chosen.replay.filter(|_| chosen.is_exact) else {
            return Err(HistoryError::NoSuchPoint {
                cluster: self.cluster.clone(),
                what: format!("the point {point}"),
            });
        };
        let mark = Mark::new(replay.timeline, replay.revision, Timestamp::now());
        self.repository.set_mark(&self.cluster, name, &mark).await?;
        Ok(mark)
    }
}
