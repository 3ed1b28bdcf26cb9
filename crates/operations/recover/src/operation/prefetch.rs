//! Downloads the backup while the hosts are surveyed. It goes to an unnamed temporary file, so a
//! run that is refused leaves nothing behind.

use backup::Watcher;
use history::{HistoryError, ReplayPurpose};
use runtime::block_on;
use source::{LoadedPoint, RepositoryPoint};
use std::sync::{Arc, OnceLock};
use tokio::sync::oneshot;

/// A download on its own thread, which ends when this is dropped.
pub(super) struct Prefetch {
    fetched: oneshot::Receiver<Result<LoadedPoint, HistoryError>>,
    /// Set by `finish`, because an earlier progress bar would disturb the survey's output.
    progress: Arc<OnceLock<Watcher>>,
    bytes: u64,
}

impl Prefetch {
    pub(super) fn start(point: RepositoryPoint) -> Self {
        let (mut sender, fetched) = oneshot::channel();
        let progress = Arc::new(OnceLock::<Watcher>::new());
        let (shown, bytes) = (Arc::downgrade(&progress), point.chosen.backup.manifest.db.bytes);
        let watcher = Watcher::new(move |event| {
            if let Some(watcher) = shown.upgrade().as_deref().and_then(OnceLock::get) {
                watcher.tell(event);
            }
        });
        std::thread::spawn(move || {
            let fetching = point.fetch_uncounted(ReplayPurpose::Snapshot, watcher);
            // If the run has ended early or restores a member's data, nobody needs the result.
            let fetched = block_on(async {
                tokio::select! {
                    fetched = fetching => Some(fetched),
                    () = sender.closed() => None,
                }
            });
            if let Some(fetched) = fetched {
                let _ = sender.send(fetched);
            }
        });
        Self { fetched, progress, bytes }
    }

    /// Waits for the rest of the download, and shows its progress. Returns `None` if its thread
    /// could not start a runtime.
    pub(super) async fn finish(
        self,
        watch: fn(u64) -> Watcher,
    ) -> Option<Result<LoadedPoint, HistoryError>> {
        self.progress.get_or_init(|| watch(self.bytes));
        self.fetched.await.ok()
    }
}
