//! Finds a member's compact revision. etcd reports it only with HashKV, which reads the whole database.

use super::{Connection, HEALTH_KEY};
use crate::{LiveError, Refusal, Request};
use etcd_rpc::RangeAtRequest;
use units::Revision;

impl Connection {
    /// Returns the member's compact revision, or `known` if it has not compacted beyond that.
    ///
    /// This takes one local read of a single key, and a binary search after each new compaction.
    pub async fn find_compact_revision(&self, known: Revision) -> Result<Revision, LiveError> {
        let mut compacted = known.max(Revision::FIRST);
        if self.is_readable_at(compacted).await? {
            return Ok(known);
        }
        let mut readable = self.status().await?.header.revision;
        while readable.0 - compacted.0 > 1 {
            let middle = Revision(compacted.0.midpoint(readable.0));
            if self.is_readable_at(middle).await? {
                readable = middle;
            } else {
                compacted = middle;
            }
        }
        Ok(readable)
    }

    async fn is_readable_at(&self, revision: Revision) -> Result<bool, LiveError> {
        let read =
            RangeAtRequest { key: HEALTH_KEY.into(), revision: revision.0, serializable: true };
        match self.ask(Request::Range, read).await {
            Err(error) if error.refusal() == Some(&Refusal::Compacted) => Ok(false),
            read => read.map(|_| true),
        }
    }
}
