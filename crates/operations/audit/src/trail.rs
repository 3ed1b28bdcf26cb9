//! Stores and reads records.
//!
//! ```text
//!   <root>/_audit/<cluster>/20261226T190330.123456Z-5f0c9a1e.json
//! ```
//!
//! No cluster can be named `_audit`. So no release takes records for a cluster or prunes them, and
//! they outlive the cluster's directory.

use crate::{Period, Record, delays, record::FORMAT};
use advice::{Advice, Explain, FailureKind, advise};
use etcd_live::one_line;
use futures::{StreamExt, future::BoxFuture, stream};
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use repository::{ClusterName, Repository, RepositoryError};
use std::time::Duration;
use stores::{REQUESTS_PARALLEL, Store, StoreError};

/// How long an operation waits for its record to be stored.
pub const APPEND_TIMEOUT: Duration = Duration::from_secs(3);

const ROOT: &str = "_audit/";

/// Marks the record of a late upload, which may last into a later period.
const DELAY_ENDING: &str = "-late.json";

const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.6fZ";

/// Enough for the names of 100,000 backups.
const RECORD_BYTES_MAX: u64 = 8 << 20;

/// Why a record is not in a repository.
#[derive(Debug, thiserror::Error)]
#[error("no audit record was stored in {url}: {reason}")]
pub struct NotStored {
    url: String,
    reason: String,
}

/// Why a record cannot be shown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnreadableRecord {
    #[error("{path} is not a valid audit record")]
    Invalid { path: String },
    #[error("the audit record {path} was written by a newer Lifeboat")]
    Newer { path: String },
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Explain for UnreadableRecord {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Invalid { .. } => FailureKind::Damaged,
            Self::Newer { .. } => FailureKind::Store,
            Self::Store(error) => error.kind(),
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Invalid { .. } => {
                advise!("find out who changed or created that object; the backups are not affected")
            }
            Self::Newer { .. } => advise!("upgrade Lifeboat"),
            Self::Store(error) => error.advice(),
        }
    }
}

/// Adds a record to the repository in this store. Report a failure, but do not fail for it.
pub fn append<'a>(store: &'a Store, record: &'a Record) -> BoxFuture<'a, Result<(), NotStored>> {
    Box::pin(async move {
        let reason = match tokio::time::timeout(APPEND_TIMEOUT, create(store, record)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => one_line(&error),
            Err(_) => format!("no response within {APPEND_TIMEOUT:?}"),
        };
        Err(NotStored { url: store.url().to_owned(), reason })
    })
}

/// Logs the failure of an append, for a process that has a log.
pub fn log_unstored(result: Result<(), NotStored>) {
    if let Err(error) = result {
        tracing::warn!("{error}");
    }
}

async fn create(store: &Store, record: &Record) -> Result<(), RepositoryError> {
    store.check_writable()?;
    // The store may be an empty mount point by now.
    Repository::open(store.clone()).await?;
    let time = record.started.strftime(TIME_FORMAT);
    let ending = if record.operation == delays::OPERATION { DELAY_ENDING } else { ".json" };
    let path = format!("{ROOT}{}/{time}-{}{ending}", record.cluster, durable::random_id(8));
    let json = serde_json::to_vec_pretty(record).expect("plain data is always JSON");
    Ok(store.create(&path, json.into()).await?)
}

/// The clusters that have records.
pub(crate) async fn list_clusters(store: &Store) -> Result<Vec<ClusterName>, StoreError> {
    Ok(store.folders(ROOT).await?.iter().filter_map(|name| name.parse().ok()).collect())
}

/// Reads the records of the operations that started in the period, and of earlier late uploads,
/// oldest first.
pub(crate) async fn read_period(
    store: &Store,
    cluster: &ClusterName,
    period: Period,
) -> Result<Vec<Result<Record, UnreadableRecord>>, StoreError> {
    let prefix = format!("{ROOT}{cluster}/");
    let mut objects = store.list(&prefix).await?;
    // An object with another name is read too, so that a renamed record is reported.
    objects.retain(|object| {
        let is_delay = object.path.ends_with(DELAY_ENDING);
        parse_time(&object.path)
            .is_none_or(|time| period.contains(time) || is_delay && time < period.since)
    });
    let reads = stream::iter(&objects).map(|object| read(store, cluster, &object.path));
    Ok(reads.buffered(REQUESTS_PARALLEL).collect().await)
}

fn parse_time(path: &str) -> Option<Timestamp> {
    let (_, name) = path.rsplit_once('/')?;
    let (time, _) = name.split_once('-')?;
    TimeZone::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()
}

async fn read(
    store: &Store,
    cluster: &ClusterName,
    path: &str,
) -> Result<Record, UnreadableRecord> {
    #[derive(serde::Deserialize)]
    struct Head {
        format: u32,
    }
    let json = store.read(path, RECORD_BYTES_MAX).await?;
    if serde_json::from_slice(&json).is_ok_and(|Head { format }| format > FORMAT) {
        return Err(UnreadableRecord::Newer { path: path.to_owned() });
    }
    let named_time = parse_time(path).map(Timestamp::as_microsecond);
    let matches_path = |record: &Record| {
        record.cluster == *cluster && named_time == Some(record.started.as_microsecond())
    };
    let record = serde_json::from_slice(&json).ok().filter(matches_path);
    record.ok_or_else(|| UnreadableRecord::Invalid { path: path.to_owned() })
}
