//! What each daemon or schedule knows about a cluster, for readers that have neither its settings
//! nor access to etcd.
//!
//! A report belongs to the last backup that its writer has seen, and the next backup ends it. So no
//! clock decides whether it applies, and a writer that is gone leaves nothing in force.

use crate::{
    BackupId, ClusterName, Repository, RepositoryError,
    repository::{FORMAT, create_json, read_json},
};
use futures::future::join_all;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stores::StoreError;

/// One writer's limits, and the problems that only it can see. It is not encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterReport {
    format: u32,
    /// The host of a daemon, or the name of a schedule.
    pub writer: String,
    /// The last backup that the writer has seen.
    pub backup: BackupId,
    /// When the report was written.
    pub observed: Timestamp,
    /// The age at which that backup is stale.
    pub stale_after_seconds: u64,
    /// The writer's `segment-age`, if it records history in this repository.
    pub segment_age_seconds: Option<u64>,
    /// The message of each problem, by its kind.
    pub problems: BTreeMap<String, String>,
}

impl WriterReport {
    /// A report without limits or problems.
    pub fn new(writer: String, backup: BackupId, observed: Timestamp) -> Self {
        Self {
            format: FORMAT,
            writer,
            backup,
            observed,
            stale_after_seconds: 0,
            segment_age_seconds: None,
            problems: BTreeMap::new(),
        }
    }

    /// Whether both lead to the same verdict. Times and messages may differ.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        self.backup == other.backup
            && self.stale_after_seconds == other.stale_after_seconds
            && self.segment_age_seconds == other.segment_age_seconds
            && self.problems.keys().eq(other.problems.keys())
    }
}

/// The name of a stored report. Each writer numbers its own.
#[derive(Clone, Copy, Debug)]
struct ReportName {
    backup: BackupId,
    writer: u32,
    number: u64,
}

impl ReportName {
    fn parse(path: &str) -> Option<Self> {
        let mut parts = path.strip_suffix(".json")?.rsplit('/');
        let (writer, number) = parts.next()?.split_once('-')?;
        Some(Self {
            backup: parts.next()?.parse().ok()?,
            writer: u32::from_str_radix(writer, 16).ok()?,
            number: number.parse().ok()?,
        })
    }

    fn path(self, cluster: &ClusterName) -> String {
        format!("{}{}/{:08x}-{}.json", folder(cluster), self.backup, self.writer, self.number)
    }
}

fn folder(cluster: &ClusterName) -> String {
    format!("{cluster}/status/")
}

impl Repository {
    /// Reads each writer's latest report about this backup.
    pub async fn read_reports(
        &self,
        cluster: &ClusterName,
        backup: BackupId,
    ) -> Result<Vec<WriterReport>, RepositoryError> {
        match self.read_listed_reports(cluster, backup).await {
            // Its writer has replaced it since the listing.
            Err(RepositoryError::Store(error)) if error.is_not_found() => {
                self.read_listed_reports(cluster, backup).await
            }
            read => read,
        }
    }

    async fn read_listed_reports(
        &self,
        cluster: &ClusterName,
        backup: BackupId,
    ) -> Result<Vec<WriterReport>, RepositoryError> {
        let mut names = self.list_reports(&format!("{}{backup}/", folder(cluster))).await?;
        names.sort_by_key(|name| name.number);
        let latest: BTreeMap<_, _> =
            names.into_iter().map(|name| (name.writer, name.path(cluster))).collect();
        let reads: Vec<_> = latest.values().map(|path| read_json(self.store(), path)).collect();
        let results = join_all(reads).await.into_iter();
        // A damaged report must not hide the backups. Its writer finds none, and stores another.
        results.filter(|result| !result.as_ref().is_err_and(RepositoryError::is_garbage)).collect()
    }

    /// Stores a report, and deletes those that it replaces, if the store allows that.
    pub async fn store_report(
        &self,
        cluster: &ClusterName,
        report: &WriterReport,
    ) -> Result<(), RepositoryError> {
        let stored = self.list_reports(&folder(cluster)).await?;
        let writer = crc32c::crc32c(report.writer.as_bytes());
        let own = stored.iter().filter(|name| name.writer == writer);
        let number = own.map(|name| name.number).max().unwrap_or(0).saturating_add(1);
        let name = ReportName { backup: report.backup, writer, number };
        create_json(self.store(), &name.path(cluster), report).await?;
        for old in stored {
            let is_replaced = old.writer == writer || old.backup.started() < name.backup.started();
            if is_replaced && self.store().delete(&old.path(cluster)).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn list_reports(&self, prefix: &str) -> Result<Vec<ReportName>, StoreError> {
        let objects = self.store().list(prefix).await?;
        Ok(objects.iter().filter_map(|object| ReportName::parse(&object.path)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stores::Store;

    #[tokio::test]
    async fn report_replaces_its_writers_own_and_those_of_earlier_backups() {
        let root = tempfile::tempdir().unwrap();
        let now = Timestamp::UNIX_EPOCH;
        let repository = Repository::open_or_create(Store::local(root.path()), now).await.unwrap();
        let prod = "prod".parse().unwrap();
        let backup = |second| BackupId::new(7, Timestamp::from_second(second).unwrap());
        let report = |writer: &str, second, stale_after_seconds| WriterReport {
            stale_after_seconds,
            ..WriterReport::new(writer.to_owned(), backup(second), now)
        };
        for report in [report("gone", 1, 1), report("a", 2, 2), report("a", 2, 3)] {
            repository.store_report(&prod, &report).await.unwrap();
        }
        assert_eq!(repository.list_reports(&folder(&prod)).await.unwrap().len(), 1);

        // A writer that has not seen the last backup deletes no report about it.
        repository.store_report(&prod, &report("late", 1, 4)).await.unwrap();
        assert_eq!(repository.read_reports(&prod, backup(2)).await.unwrap(), [report("a", 2, 3)]);
        assert_eq!(repository.read_reports(&prod, backup(3)).await.unwrap(), []);
    }
}
