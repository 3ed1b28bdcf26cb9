//! What happens while a backup is made, for those who watch.

use crate::{import::LeftOut, names::NameDoubt};
use data_dir::StateReport;
use etcd_live::{Endpoint, one_line};
use repository::{Manifest, listing::FallenRevision, manifest::HashKvCheck, needs::UnmetNeed};
use snapshot::{Finding, SaveError};
use std::{fmt, path::PathBuf, sync::Arc, time::Duration};
use units::Revision;

/// Something that happened. Repositories are counted in the order in which they were given.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[expect(
    missing_docs,
    reason = "`repository` is the place of a repository among those of the job, and `why` an error on one line"
)]
pub enum Event {
    /// An endpoint that is not asked.
    PassedOver { endpoint: Endpoint, why: String },
    /// The member that is asked for the snapshot.
    Chosen { endpoint: Endpoint, why: String },
    /// A member began to send the snapshot.
    Fetching {
        endpoint: Endpoint,
        /// Bytes of the database.
        total: u64,
    },
    /// So many bytes have come from etcd.
    Received(u64),
    /// A member did not deliver, or nothing sound; the next one is asked, and uploads begin again.
    FailedOver {
        why: String,
        /// The member asked next.
        next: Endpoint,
    },
    /// What stands beside a file that another tool has made, and is not taken.
    LeftOut(LeftOut),
    /// Something that a restore may need is not stored with an imported snapshot.
    NotImported(LeftOut),
    /// The files in a distribution's backup are stored as included files.
    FilesImported { archive: String, paths: &'static [&'static str] },
    /// An included path does not exist, and the backup is created without it.
    IncludeMissing(PathBuf),
    /// An included link is stored without its target, which is unreadable or too large.
    LinkNotFollowed(PathBuf),
    /// The log of a stopped member was applied.
    Replayed(Box<StateReport>),
    /// The release command has run. It runs before and after each volume snapshot.
    VolumeReleased(Result<(), String>),
    /// How the volume snapshot is read, if that is unusual.
    VolumeNote(&'static str),
    /// The volume snapshot is stored, but not as a verified backup.
    VolumeWarning(&'static str),
    /// All is there; it is being proved.
    Verifying,
    /// Something was found wrong.
    Found(Finding),
    /// The members were compared, or their database is too large for that and no hash is cached.
    HashKv {
        check: HashKvCheck,
        revision: Revision,
        /// Members with the same data.
        agreed: Vec<String>,
        /// Members whose data differs.
        differed: Vec<String>,
        /// Members that could not be compared.
        unasked: Vec<String>,
    },
    /// Earlier backups under this name have another cluster ID, and nothing shows that this cluster
    /// was restored from them.
    OtherCluster {
        repository: usize,
        /// The id of the cluster of the first backup.
        first: String,
        /// The id of the one that was backed up now.
        found: String,
    },
    /// A backup is there, but maybe under a name that was not meant.
    NameDoubted {
        repository: usize,
        /// What speaks against the name.
        doubt: NameDoubt,
    },
    /// So many bytes of the snapshot have been sent to a repository.
    Uploaded { repository: usize, bytes: u64 },
    /// An upload failed and begins again.
    UploadFailed {
        repository: usize,
        why: String,
        /// When it begins again.
        again_in: Duration,
    },
    /// A repository can be written to.
    Opened {
        repository: usize,
        /// What tells it from any other.
        id: String,
        /// Whether there was none, and it was made just now.
        is_new: bool,
    },
    /// The repository had lost its marker, probably to a lifecycle rule.
    MarkerMissing { repository: usize },
    /// The store has no conditional writes, so its lock does not exclude other writers.
    MayOverwrite { repository: usize },
    /// The store was full, and what the policy does not keep was deleted.
    MadeRoom {
        repository: usize,
        /// How many backups and remains of broken ones went.
        removed: usize,
        /// What is free now.
        bytes_freed: u64,
    },
    /// The store is full, and nothing could be deleted.
    NoRoomMade { repository: usize, why: String },
    /// All of the snapshot is there and sound: only stores are waited for.
    Proved {
        /// The size of the snapshot.
        bytes: u64,
    },
    /// A backup is there.
    Committed { repository: usize, manifest: Box<Manifest> },
    /// The cluster has lost data, or the backup has older data than an earlier one.
    RevisionFell { repository: usize, fallen: FallenRevision },
    /// A recovery of the backup needs something that the repository lacks.
    NeedUnmet {
        need: UnmetNeed,
        /// Whether it is a secret that the config file neither includes nor declares as kept
        /// elsewhere.
        is_problem: bool,
    },
    /// The last `backup` has recipients that have replaced those of the new one.
    KeysReplaced { repository: usize, backup: repository::BackupId },
    /// The first tagged backup has adopted so many earlier backups, and their history.
    Adopted { repository: usize, backups: usize },
    /// The previous backup is tagged, but there is no key to tag this one.
    NotTagged { repository: usize },
    /// A repository has no backup of this run.
    RepositoryFailed { repository: usize, why: String },
}

/// Whom to tell. May be called from any thread, and often: it must not wait.
#[derive(Clone)]
pub struct Watcher(Arc<dyn Fn(Event) + Send + Sync>);

impl Watcher {
    /// Calls that function for each event.
    pub fn new(watch: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self(Arc::new(watch))
    }

    /// A watcher that ignores all events.
    pub fn none() -> Self {
        Self::new(|_| {})
    }

    /// Passes an event on.
    pub fn tell(&self, event: Event) {
        (self.0)(event);
    }
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").finish_non_exhaustive()
    }
}

pub(crate) fn failed_over(error: &SaveError, next: &Endpoint) -> Event {
    Event::FailedOver { why: one_line(error), next: next.clone() }
}
