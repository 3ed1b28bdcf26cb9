//! Finds the revision before a change of a key. What people undo is mostly recent, so the search begins at the end.

use crate::{HistoryAccess, HistoryError};
use data_dir::KeySearch;
use etcd_schema::KeyValue;
use repository::history::{RevisionRange, Stretch};
use units::Revision;

impl HistoryAccess {
    /// Reads from ever earlier bases, until an earlier one no longer changes the answer: a deletion in Kubernetes is several
    /// changes, and a backup may lie between them.
    pub(crate) async fn search_stretch(
        &self,
        stretch: &Stretch<'_>,
        search: &KeySearch,
    ) -> Result<Option<Revision>, HistoryError> {
        let last = stretch.revisions.last.min(search.up_to());
        let mut starts: Vec<_> = stretch
            .bases
            .iter()
            .map(|base| base.manifest.etcd.revision)
            .filter(|start| *start < last)
            .collect();
        starts.dedup();
        let (mut found, mut bases_back) = (None, 0);
        while bases_back < starts.len() {
            bases_back = (bases_back * 2).clamp(1, starts.len());
            let (revisions, mut search) =
                (RevisionRange { after: starts[starts.len() - bases_back], last }, search.clone());
            let reading = self.read_changes(stretch.timeline.start.id, revisions, move |reader| {
                reader.visit(|revision, changes, _| {
                    changes.changes.iter().try_for_each(|change| {
                        search.observe(
                            revision,
                            &KeyValue::parse(&change.record).map_err(HistoryError::of_records)?,
                            change.is_delete,
                        );
                        Ok(())
                    })
                })?;
                Ok(search.found())
            });
            if std::mem::replace(&mut found, reading.await?) == found && found.is_some() {
                break;
            }
        }
        Ok(found)
    }
}
