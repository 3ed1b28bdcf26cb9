use advice::Advice;
use etcd_live::Endpoint;
use repository::{
    Manifest,
    history::{HistoryStatus, RevisionRange, SegmentName, TimelineId, TimelineStart},
};
use std::{fmt, path::PathBuf};
use units::{Revision, humanize_bytes};

/// What happens in a capture.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the text of each variant says what it and its fields are")]
pub enum CaptureEvent {
    TimelineBegan(TimelineStart),
    Resumed {
        timeline: TimelineId,
        after: Revision,
    },
    Watching {
        endpoint: Endpoint,
        after: Revision,
    },
    LossyRelease {
        version: String,
        mended_in: &'static str,
    },
    Proxy(Endpoint),
    Spooled {
        spool_bytes: u64,
    },
    Stored {
        segment: SegmentName,
        /// It and the earlier segments have every write that was acknowledged by this time.
        caught_up: jiff::Timestamp,
        spool_bytes: u64,
    },
    SpoolFull {
        spool_bytes: u64,
    },
    LeftInSpool {
        dir: PathBuf,
    },
    /// Segments up to revision `last` are kept in `dir`, because the repository lacks their timeline.
    Orphaned {
        dir: PathBuf,
        last: Revision,
        bytes: u64,
    },
    Reclaimed {
        dir: PathBuf,
    },
    Discarded(RevisionRange),
    Behind {
        endpoint: Endpoint,
        revisions: RevisionRange,
    },
    StoppedBehind(Revision),
    /// The capture was stopped with all revisions up to this one, but before etcd had computed their hash.
    StoppedUnproved(Revision),
    ResponseTooLarge {
        after: Revision,
        bytes_max: u64,
    },
    Hole(RevisionRange),
    Filled(RevisionRange),
    MarkerMissing,
    /// Most of the keys that the cluster had at this point were deleted.
    MassDeletion(crate::KeyCount),
    AuthChanged,
    AuthCheckLimited,
    ClockStepped(jiff::SignedDuration),
    /// The database is too large to hash in full, so history is verified by cached hashes.
    UsingCachedHashes,
    /// The database is too large to hash in full, and this release caches no hashes.
    NoCachedHashes {
        version: String,
    },
    /// Whether the capture is waiting for a backup slot.
    Queued(bool),
    BaseMade {
        manifest: Box<Manifest>,
        reason: &'static str,
    },
    /// The repository was listed, as it is every one to five minutes.
    Surveyed(Box<HistoryStatus>),
    Failed {
        activity: CaptureActivity,
        why: String,
        advice: Advice,
    },
    Recovered(CaptureActivity),
}

/// A part of a capture that can fail while the others go on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum CaptureActivity {
    #[strum(to_string = "continue the capture")]
    Resume,
    #[strum(to_string = "watch {0}")]
    Watch(String),
    #[strum(to_string = "confirm that nothing was missed")]
    AskRevision,
    #[strum(to_string = "query lease TTLs")]
    AskLease,
    #[strum(to_string = "query the hashes that verify history")]
    AskHash,
    #[strum(to_string = "detect changes to users and roles")]
    AskAuth,
    #[strum(to_string = "read the cluster's members and status")]
    AskCluster,
    #[strum(to_string = "write to the spool")]
    Spool,
    #[strum(to_string = "delete uploaded segments from the spool")]
    CleanSpool,
    #[strum(to_string = "store segments")]
    Upload,
    #[strum(to_string = "move the spooled segments of a lost repository")]
    SetAside,
    #[strum(to_string = "list the repository")]
    List,
    #[strum(to_string = "create a base backup")]
    Base,
    #[strum(to_string = "create a base backup from history")]
    OfflineBase,
    #[strum(to_string = "fill a gap")]
    Fill,
    #[strum(to_string = "merge segments")]
    Merge,
    #[strum(to_string = "recreate deleted history metadata")]
    Recreate,
    #[strum(to_string = "keep the point before a mass deletion")]
    MarkDeletion,
}

impl CaptureEvent {
    /// Whether a person should look at it.
    pub fn is_warning(&self) -> bool {
        match self {
            // A restore is the user's own decision.
            Self::TimelineBegan(start) => {
                start.id.number > 1
                    && start.relation != Some(repository::lineage::Relation::Restored)
            }
            Self::LossyRelease { .. }
            | Self::Proxy(_)
            | Self::SpoolFull { .. }
            | Self::LeftInSpool { .. }
            | Self::Orphaned { .. }
            | Self::Discarded(_)
            | Self::Behind { .. }
            | Self::StoppedBehind(_)
            | Self::StoppedUnproved(_)
            | Self::ResponseTooLarge { .. }
            | Self::Hole(_)
            | Self::MarkerMissing
            | Self::AuthCheckLimited
            | Self::MassDeletion(_)
            | Self::ClockStepped(_)
            | Self::NoCachedHashes { .. }
            | Self::Failed { .. } => true,
            _ => false,
        }
    }

    /// Whether it happens all the time, and so is for metrics rather than for a log.
    pub fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Spooled { .. } | Self::Stored { .. } | Self::Surveyed(_) | Self::Queued(_)
        )
    }
}

impl fmt::Display for CaptureEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimelineBegan(start) => {
                write!(f, "started timeline {}: {}", start.id.number, start.reason)
            }
            Self::Resumed { timeline, after } => {
                write!(f, "resuming timeline {} after revision {after}", timeline.number)
            }
            Self::Watching { endpoint, after } => {
                write!(f, "watching {endpoint} after revision {after}")
            }
            Self::LossyRelease { version, mended_in } => {
                write!(
                    f,
                    "watches in etcd {version} are known to lose events, which appears as a gap or as damage in history; this is fixed in {mended_in}"
                )
            }
            Self::Proxy(endpoint) => write!(
                f,
                "{endpoint} is an etcd gRPC proxy, which hides membership changes: take a backup after each, or capture from the members' own client URLs"
            ),
            Self::Spooled { spool_bytes } => {
                write!(f, "{} queued in the spool", humanize_bytes(*spool_bytes))
            }
            Self::Stored { segment, .. } => write!(
                f,
                "stored up to revision {}, until {:.0}",
                segment.revisions.last, segment.until
            ),
            Self::SpoolFull { spool_bytes } => {
                write!(
                    f,
                    "the spool is full ({}): capture is paused until the store accepts uploads; revisions that etcd compacts in the meantime become a gap",
                    humanize_bytes(*spool_bytes)
                )
            }
            Self::LeftInSpool { dir } => write!(
                f,
                "some segments were not uploaded; the next capture will upload them from {}",
                dir.display()
            ),
            Self::Orphaned { dir, last, bytes } => write!(
                f,
                "spooled segments up to revision {last} ({}) belong to a timeline that the repository does not have, and are kept in {}; restore the lost repository to upload them, or delete that directory (docs/restore/deleted-repository.md)",
                humanize_bytes(*bytes),
                dir.display()
            ),
            Self::Reclaimed { dir } => write!(
                f,
                "uploading the segments from {}: the repository has their timeline again",
                dir.display()
            ),
            Self::Discarded(revisions) => write!(
                f,
                "discarded {revisions} from memory: the repository does not have their timeline, and the spool could not be written"
            ),
            Self::Behind { endpoint, revisions } => write!(
                f,
                "{endpoint} has not delivered {revisions} yet; the member or the network may be slow, or a revision very large"
            ),
            Self::StoppedBehind(revision) => write!(
                f,
                "timed out waiting for etcd to confirm that revision {revision} is its latest; the next capture resumes from there"
            ),
            Self::StoppedUnproved(revision) => write!(
                f,
                "history is recorded up to revision {revision}, but the request for its hash timed out; the next capture or backup will record one"
            ),
            Self::ResponseTooLarge { after, bytes_max } => write!(
                f,
                "skipping the changes after revision {after}: etcd sends them in one response that exceeds {}; history continues with a new base backup",
                humanize_bytes(*bytes_max)
            ),
            Self::Hole(revisions) => write!(
                f,
                "gap in history: no member can deliver {revisions} any more; run `lifeboat history fill DIR` to recover them from a member's WAL"
            ),
            Self::Filled(revisions) => write!(f, "recovered {revisions} from the member's WAL"),
            Self::ClockStepped(step) => write!(
                f,
                "the system clock jumped {} by {}; a restore to an affected time will warn",
                if step.is_negative() { "back" } else { "forward" },
                units::humanize_age(
                    (step.abs() + jiff::SignedDuration::from_millis(500)).as_secs()
                )
            ),
            Self::MarkerMissing => f.write_str(repository::layout::MARKER_MISSING),
            Self::MassDeletion(crate::KeyCount { revision, keys }) => write!(
                f,
                "most of the {keys} keys were deleted after revision {revision}; that point is kept"
            ),
            Self::AuthChanged => write!(f, "users or roles have changed"),
            Self::UsingCachedHashes => write!(
                f,
                "the database exceeds {}, so only cached compaction hashes are recorded: revisions can be verified after etcd compacts them or after the next backup",
                humanize_bytes(etcd_live::FULL_HASH_BYTES_MAX)
            ),
            Self::NoCachedHashes { version } => write!(
                f,
                "the database exceeds {} and etcd {version} caches no compaction hashes: revisions that are compacted before the next backup cannot be verified; upgrade etcd, or enable full-hash-kv, which blocks writes",
                humanize_bytes(etcd_live::FULL_HASH_BYTES_MAX)
            ),
            Self::AuthCheckLimited => write!(
                f,
                "password changes and `auth enable` are not detected while a member may run etcd 3.4 (the endpoint does not report cluster version 3.5 or later at /version); take a backup after such a change"
            ),
            Self::BaseMade { manifest, reason } => write!(
                f,
                "created base backup {} at revision {}: {reason}",
                manifest.id, manifest.etcd.revision
            ),
            Self::Queued(true) => f.write_str("waiting for a backup slot"),
            Self::Queued(false) => f.write_str("not waiting for a backup slot"),
            Self::Surveyed(status) => write!(f, "history has {} segments", status.segments),
            Self::Failed { activity, why, .. } => write!(f, "cannot {activity}: {why}"),
            Self::Recovered(activity) => write!(f, "can {activity} again"),
        }
    }
}
