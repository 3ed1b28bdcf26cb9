//! Searches a few segments for a block, while a merge may replace them.

use crate::{HistoryAccess, HistoryError};
use repository::{
    RepositoryError,
    history::{Block, SegmentName, TimelineHistory, VanishedSegments},
};

impl HistoryAccess {
    /// Returns the first matching block in the segments that `select` names. If one of them has
    /// gone, they are selected again from a new listing.
    pub(crate) async fn find_block(
        &self,
        timeline: &TimelineHistory,
        select: impl Fn(&TimelineHistory) -> Vec<SegmentName>,
        matches: impl Fn(&Block) -> bool,
    ) -> Result<Option<Block>, HistoryError> {
        let (mut names, mut vanished) = (select(timeline).into_iter(), VanishedSegments::default());
        while let Some(name) = names.next() {
            match self.repository.read_segment(&self.cluster, name).await {
                Err(RepositoryError::Store(error)) if vanished.should_list_again(&error) => {
                    let catalog = self.repository.history(&self.cluster).await?;
                    let selected = catalog.timeline(timeline.start.id).map(&select);
                    names = selected.unwrap_or_default().into_iter();
                }
                read => {
                    if let Some(block) = read?.0.into_iter().find(&matches) {
                        return Ok(Some(block));
                    }
                }
            }
        }
        Ok(None)
    }
}
