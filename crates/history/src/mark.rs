//! Sets marks, on points that can be restored.

use crate::{HistoryAccess, HistoryError, RestorePoint};
use data_dir::HistoryPoint;
use jiff::Timestamp;
use repository::{history::Mark, keep::PinName};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_millis(500);

impl HistoryAccess {
    /// Waits until a capture has stored the moment of this call, and returns that point.
    pub async fn wait_for_present(&self, patience: Duration) -> Result<RestorePoint, HistoryError> {
        // Changes are dated when the capture receives them, which is a moment after their writers were answered.
        let (present, began) = (Timestamp::now() + LOOK_EVERY, Instant::now());
        loop {
            let (catalog, cluster) =
                (self.repository.history(&self.cluster).await?, self.cluster.clone());
            if catalog.timelines.is_empty() {
                return Err(HistoryError::NoHistory { cluster });
            }
            let is_stored = catalog
                .timelines
                .iter()
                .filter_map(|timeline| timeline.last_segment())
                .any(|last| last.until >= present);
            if is_stored
                && self.read_status().await?.latest.is_some_and(|latest| latest.time >= present)
            {
                return Ok(RestorePoint::Past(HistoryPoint::Time(present)));
            }
            if began.elapsed() >= patience {
                return Err(HistoryError::NotCaptured { cluster, waited: patience });
            }
            sleep(LOOK_EVERY).await;
        }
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
