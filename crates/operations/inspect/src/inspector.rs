//! Opens views of one source.

use crate::{InspectError, View, keyring::choose_keyring};
use backup::{Watcher, fetch::From as Location};
use codec::Identities;
use futures::future::BoxFuture;
use history::{ChainError, HistoryError, ReplayPurpose, RestorePoint};
use source::{
    KeyView, Notice, Notices, PointCache, ReadOptions, RepositoryPoint, Source, SourceError,
};
use std::sync::{Arc, mpsc};

/// A source that can be opened at any number of points.
#[derive(Clone)]
pub struct Inspector {
    /// Where the data is read from.
    pub source: Source,
    /// The directory for temporary files, the receiver of notices, and any specified keyring.
    pub options: ReadOptions,
    /// Returns the identities. It is called only if a backup may need decrypting.
    pub identities: Arc<dyn Fn() -> Identities + Send + Sync>,
    /// Is given the size of a download, or 0, and returns the receiver of its progress.
    pub watch: Arc<dyn Fn(u64) -> Watcher + Send + Sync>,
    /// The API server's etcd prefix. By default it is detected.
    pub etcd_prefix: Option<String>,
    /// Keeps verified points for later commands. By default, nothing is kept.
    pub cache: PointCache,
}

impl Inspector {
    /// Fetches, verifies and indexes a point.
    pub fn view<'a>(&'a self, at: &'a RestorePoint) -> BoxFuture<'a, Result<View, InspectError>> {
        self.open_view(at, ReplayPurpose::Database)
    }

    /// Like [`view`](Self::view), as the start of a timeline. The view keeps the revisions that
    /// etcd had compacted since the backup, so the backup is not fetched again to reach them.
    pub fn view_with_past<'a>(
        &'a self,
        at: &'a RestorePoint,
    ) -> BoxFuture<'a, Result<View, InspectError>> {
        self.open_view(at, ReplayPurpose::Search)
    }

    fn open_view<'a>(
        &'a self,
        at: &'a RestorePoint,
        purpose: ReplayPurpose,
    ) -> BoxFuture<'a, Result<View, InspectError>> {
        Box::pin(async move {
            let (record, losses) = mpsc::channel();
            let (mut recording, notices) = (self.clone(), self.options.notices.clone());
            recording.options.notices = Notices::new(move |notice| {
                // The point keeps these notices after the receiver is gone.
                let _ = record.send(notice.list_losses());
                notices.emit(notice);
            });
            let (keys, point) =
                recording.open_point(at, purpose).await.map_err(|error| self.explain(error, at))?;
            let keyring = choose_keyring(self, &keys, point.as_ref()).await;
            let mut view = View::new(keys, point, keyring, self.etcd_prefix.as_deref())?;
            view.notices = self.options.notices.clone();
            view.losses = losses.try_iter().flatten().collect();
            Ok(view)
        })
    }

    /// The source's own advice is for a restore, which cannot use a snapshot's earlier revisions.
    fn explain(&self, error: SourceError, at: &RestorePoint) -> InspectError {
        let is_file = matches!(
            &self.source,
            Source::External { location: Location::File(path), .. } if path.is_file()
        );
        match error {
            SourceError::History(HistoryError::Chain(ChainError::NoChain(_))) => {
                InspectError::NotInSnapshot(at.clone())
            }
            SourceError::NeedsRepository(_) if is_file => InspectError::NotInSnapshot(at.clone()),
            error => error.into(),
        }
    }

    pub(crate) async fn open_keys(
        &self,
        at: &RestorePoint,
        purpose: ReplayPurpose,
    ) -> Result<(KeyView, Option<RepositoryPoint>), SourceError> {
        let (options, identities) = (&self.options, || (self.identities)());
        let mut source = self.source.clone();
        if let Source::External { watcher, .. } = &mut source {
            *watcher = (self.watch)(0);
        }
        let loaded = match source {
            Source::Repository(repository, cluster) => {
                let point =
                    RepositoryPoint::choose(repository, cluster, at, identities(), options).await?;
                let (keys, point) =
                    self.cache.open_point(point, purpose, |bytes| (self.watch)(bytes)).await?;
                return Ok((keys, Some(point)));
            }
            source => {
                let resolved = source.resolve(at, identities, options).await?;
                resolved.load(&options.spool_dir, |bytes| (self.watch)(bytes)).await?
            }
        };
        let mut on_finding = |finding| options.notices.emit(Notice::Damage(finding));
        Ok((self.cache.open_snapshot(loaded.snapshot, loaded.rule, &mut on_finding)?, None))
    }
}
