//! Reads the evidence of a period from all clusters of several repositories.

use crate::{AchievedRpo, Period, Record, Span, delays, rpo::Evidence, trail};
use advice::{Advice, Explain, FailureKind, advise};
use etcd_live::one_line;
use futures::{StreamExt, future::LocalBoxFuture, stream};
use jiff::Timestamp;
use repository::{ClusterName, Repository, RepositoryError, drills::DrillReport};
use serde::Serialize;
use status::StatusSource;
use std::collections::BTreeSet;
use stores::REQUESTS_PARALLEL;

/// How many clusters are read at once. Each makes parallel requests itself.
const CLUSTERS_PARALLEL: usize = 8;

/// The evidence of a period.
#[derive(Debug, Serialize)]
pub struct AuditReport {
    /// The period that it covers.
    #[serde(flatten)]
    pub period: Period,
    /// When it was read.
    pub created: Timestamp,
    /// One entry for each cluster in each repository, by the cluster's name.
    pub clusters: Vec<ClusterReport>,
    /// What could not be read. The report is incomplete if there is any.
    pub problems: Vec<Problem>,
}

/// The evidence of one cluster in one repository.
#[derive(Debug, Serialize)]
pub struct ClusterReport {
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The repository's name in the config file, or else its URL.
    pub repository: String,
    /// For how long its writes were not stored.
    pub rpo: AchievedRpo,
    /// The drills that started in the period, oldest first.
    pub drills: Vec<DrillReport>,
    /// The operations that started in the period, oldest first.
    pub records: Vec<Record>,
}

/// A record, and where it is stored.
#[derive(Debug, Serialize)]
pub struct ListedRecord {
    /// The repository's name in the config file, or else its URL.
    pub repository: String,
    /// The record.
    #[serde(flatten)]
    pub record: Record,
}

/// Something that could not be read.
#[derive(Debug, Serialize)]
pub struct Problem {
    /// What it is, and why.
    pub message: String,
    /// The class of failure, from which an exit code follows.
    #[serde(skip)]
    pub kind: FailureKind,
    /// What to do about it.
    #[serde(skip)]
    pub help: Advice,
}

impl ClusterReport {
    /// How many drills have passed, such as `3 of 4 passed`.
    pub fn describe_drills(&self) -> String {
        let passed = self.drills.iter().filter(|drill| drill.passed).count();
        match self.drills.len() {
            0 => "none".to_owned(),
            all => format!("{passed} of {all} passed"),
        }
    }

    /// The longest recovery time of the drills that have passed.
    pub fn longest_recovery_seconds(&self) -> Option<f64> {
        let passed = self.drills.iter().filter(|drill| drill.passed);
        passed.filter_map(|drill| drill.recovery_seconds).max_by(f64::total_cmp)
    }

    /// Sums up the [routine](Record::is_routine) records, if there are any.
    pub fn describe_routine(&self) -> Option<String> {
        let routine = Vec::from_iter(self.records.iter().filter(|record| record.is_routine()));
        let backups: usize = routine.iter().map(|record| record.backups.len()).sum();
        let prunes = routine.len();
        (prunes > 0).then(|| format!("Automatic prunes: {prunes}; backups deleted: {backups}"))
    }
}

/// Reads the report on the named clusters, or else on all. A failure affects only its own part.
pub fn read_report<'a>(
    sources: &'a [StatusSource],
    named: &'a [ClusterName],
    period: Period,
) -> LocalBoxFuture<'a, AuditReport> {
    Box::pin(async move {
        let created = Timestamp::now();
        let (readers, mut problems) = open_clusters(sources, named, period).await;
        let reads = stream::iter(readers).map(|reader| reader.read_report(!named.is_empty()));
        let mut clusters = Vec::new();
        for (report, found) in reads.buffered(CLUSTERS_PARALLEL).collect::<Vec<_>>().await {
            clusters.extend(report);
            problems.extend(found);
        }
        clusters.sort_by(|one, other| one.cluster.cmp(&other.cluster));
        AuditReport { period, created, clusters, problems }
    })
}

/// Reads only the records, oldest first.
pub fn read_records<'a>(
    sources: &'a [StatusSource],
    named: &'a [ClusterName],
    period: Period,
) -> LocalBoxFuture<'a, (Vec<ListedRecord>, Vec<Problem>)> {
    Box::pin(async move {
        let (readers, mut problems) = open_clusters(sources, named, period).await;
        let reads =
            stream::iter(readers).map(async |mut reader| (reader.read_records().await, reader));
        let mut records = Vec::new();
        for (found, reader) in reads.buffered(CLUSTERS_PARALLEL).collect::<Vec<_>>().await {
            let locate = |record| ListedRecord { repository: reader.source.clone(), record };
            let started = found.into_iter().filter(|record| period.contains(record.started));
            records.extend(started.map(locate));
            problems.extend(reader.problems);
        }
        records.sort_by_key(|listed| listed.record.started);
        (records, problems)
    })
}

async fn open_clusters(
    sources: &[StatusSource],
    named: &[ClusterName],
    period: Period,
) -> (Vec<ClusterReader>, Vec<Problem>) {
    let mut readers = Vec::new();
    let mut problems = Vec::new();
    let opening = stream::iter(sources).map(open_source).buffered(CLUSTERS_PARALLEL);
    for (source, opened) in sources.iter().zip(opening.collect::<Vec<_>>().await) {
        match opened {
            Ok((repository, mut clusters)) => {
                clusters.retain(|cluster| named.is_empty() || named.contains(cluster));
                readers.extend(clusters.into_iter().map(|cluster| ClusterReader {
                    source: source.name().to_owned(),
                    repository: repository.clone(),
                    is_configured: source.expects(&cluster),
                    cluster,
                    period,
                    problems: Vec::new(),
                }));
            }
            Err(problem) => problems.push(problem),
        }
    }
    // A repository that cannot be read may have the cluster.
    if problems.is_empty() {
        let is_unknown = |name: &&ClusterName| readers.iter().all(|known| known.cluster != **name);
        problems.extend(named.iter().filter(is_unknown).map(|name| Problem {
            message: format!("found no backups or audit records of cluster {name}"),
            kind: FailureKind::Failed,
            help: advise!("check the cluster name and the repository URL"),
        }));
    }
    (readers, problems)
}

/// Also finds the clusters of which only records are left, and those that never stored anything.
async fn open_source(
    source: &StatusSource,
) -> Result<(Repository, BTreeSet<ClusterName>), Problem> {
    let repository = source.open_repository().await.map_err(|finding| Problem {
        message: format!("cannot open {}: {}", source.name(), finding.message),
        kind: finding.failure,
        help: finding.help,
    })?;
    let list = async {
        let mut clusters = BTreeSet::from_iter(repository.clusters().await?);
        clusters.extend(source.list_expected().cloned());
        clusters.extend(trail::list_clusters(repository.store()).await?);
        Ok::<_, RepositoryError>(clusters)
    };
    let clusters = list.await.map_err(|error| Problem::new(source.name(), &error))?;
    Ok((repository, clusters))
}

impl Problem {
    fn new(place: &str, error: &(impl Explain + 'static)) -> Self {
        let message = format!("{place}: {}", one_line(error));
        Self { message, kind: error.kind(), help: error.advice() }
    }
}

/// Reads one cluster in one repository, and collects what fails.
struct ClusterReader {
    source: String,
    repository: Repository,
    cluster: ClusterName,
    is_configured: bool,
    period: Period,
    problems: Vec<Problem>,
}

impl ClusterReader {
    /// Returns no report for a directory that has nothing of Lifeboat's, unless it was expected.
    async fn read_report(mut self, is_named: bool) -> (Option<ClusterReport>, Vec<Problem>) {
        let evidence = self.read_evidence().await;
        let drills = self.read_drills().await;
        let mut records = self.read_records().await;
        let late = records.iter().filter(|record| record.operation == delays::OPERATION);
        let delays =
            late.map(|record| Span { from: record.started, until: record.finished }).collect();
        records.retain(|record| self.period.contains(record.started));
        let is_empty = evidence.is_none() && drills.is_empty() && records.is_empty();
        let is_cluster = is_named || self.is_configured || !is_empty || !self.problems.is_empty();
        let mut evidence = evidence.unwrap_or_default();
        evidence.delays = delays;
        let rpo = AchievedRpo::measure(&evidence, self.period);
        let Self { cluster, source, problems, .. } = self;
        let report = ClusterReport { cluster, repository: source, rpo, drills, records };
        (is_cluster.then_some(report), problems)
    }

    /// Returns `None` if the cluster has neither backups nor history, or they cannot be listed.
    async fn read_evidence(&mut self) -> Option<Evidence> {
        let listing = self.repository.backups_by_index(&self.cluster).await;
        let listing = self.accept(listing)?;
        let catalog = self.repository.history(&self.cluster).await;
        let catalog = self.accept(catalog)?;
        let of_backups = listing.unreadable.iter().map(|backup| &backup.error);
        of_backups.chain(&catalog.unreadable).for_each(|error| self.report(error));
        let has_data = listing.list_all().next().is_some() || !catalog.timelines.is_empty();
        has_data.then(|| Evidence::new(&listing, &catalog))
    }

    async fn read_drills(&mut self) -> Vec<DrillReport> {
        let ids = self.repository.list_drills(&self.cluster).await;
        let mut ids = self.accept(ids).unwrap_or_default();
        ids.retain(|id| self.period.contains(id.started));
        let reads = stream::iter(ids).map(|id| self.repository.read_drill(&self.cluster, id));
        let results: Vec<_> = reads.buffered(REQUESTS_PARALLEL).collect().await;
        results.into_iter().filter_map(|result| self.accept(result)).collect()
    }

    async fn read_records(&mut self) -> Vec<Record> {
        let results = trail::read_period(self.repository.store(), &self.cluster, self.period).await;
        let results = self.accept(results).unwrap_or_default();
        results.into_iter().filter_map(|result| self.accept(result)).collect()
    }

    fn accept<T>(&mut self, result: Result<T, impl Explain + 'static>) -> Option<T> {
        result.inspect_err(|error| self.report(error)).ok()
    }

    fn report(&mut self, error: &(impl Explain + 'static)) {
        self.problems.push(Problem::new(&format!("{} in {}", self.cluster, self.source), error));
    }
}
