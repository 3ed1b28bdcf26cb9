//! Reads the repositories, and decides which clusters are judged in each.

use crate::{
    ClusterFacts, ClusterStatus, Evidence, Expectations, Finding, FindingKind, RunningCluster,
    Severity, StatusReport, UnconfiguredCluster,
    backups::{self, report_no_backup},
    judge, keys, read_facts,
};
use advice::{Explain, FailureKind, advise};
use codec::{Identities, TagKeys};
use etcd_live::{ConnectOptions, Connector, Endpoint, one_line};
use futures::{
    StreamExt,
    future::{BoxFuture, join_all},
    stream,
};
use jiff::Timestamp;
use repository::{
    ClusterName, Repository, RepositoryError,
    lease::{LeaseError, read_current_claim},
    search::{FoundCluster, find_clusters},
};
use settings::{ClusterSettings, RepositoryAccess, RepositorySettings, Settings};
use std::time::Duration;
use stores::{Store, WhileWaiting};
use tokio::sync::Semaphore;

/// How many repositories are read at once. An unreachable one holds its place until it times out.
const REPOSITORIES_PARALLEL: usize = 16;

/// How many clusters are read at once, in all repositories. Each makes parallel requests itself.
const CLUSTERS_PARALLEL: usize = 8;

/// How many clusters are asked at once. Each takes a connection to every member.
const PROBES_PARALLEL: usize = 64;

/// A repository to report on.
#[derive(Clone, Debug)]
pub struct StatusSource {
    name: String,
    store: Result<Store, Finding>,
    /// What authenticates its data.
    keys: TagKeys,
    /// The public keys of the identities that the user has passed.
    public_keys: Vec<String>,
    /// The clusters that are configured to back up to it.
    configured: Vec<ClusterSettings>,
    settings: Option<RepositorySettings>,
    /// Whether the configured clusters are compared with their backups.
    asks_etcd: bool,
    /// Whether it is a repository of an admin host.
    is_watched: bool,
    /// The cluster that the user has named for that comparison.
    named: Option<(ConnectOptions, Vec<Endpoint>)>,
}

/// What the user chose.
#[derive(Clone, Debug, Default)]
pub struct StatusOptions {
    /// The clusters to report on. If empty: the configured ones or, if there are none, all.
    pub clusters: Vec<ClusterName>,
    /// Overrides the age at which a backup is stale.
    pub stale_after: Option<Duration>,
}

impl StatusSource {
    /// A repository that no configuration describes.
    pub fn unconfigured(store: Store) -> Self {
        Self {
            name: store.url().to_owned(),
            store: Ok(store),
            keys: TagKeys::default(),
            public_keys: Vec::new(),
            configured: Vec::new(),
            settings: None,
            asks_etcd: false,
            is_watched: false,
            named: None,
        }
    }

    /// A repository of the configuration. An unusable private key is a finding, not an error.
    pub fn configured(
        settings: &Settings,
        repository: &RepositorySettings,
        while_waiting: WhileWaiting,
    ) -> Self {
        let access = RepositoryAccess::open_without_identities(repository, while_waiting);
        let keys = repository.read_tag_keys(&TagKeys::default());
        let (keys, access) = match keys {
            Ok(keys) => (keys, access),
            Err(error) => (TagKeys::default(), Err(error.into())),
        };
        let store = access.map_err(|error| Finding {
            failure: FailureKind::Settings,
            ..Finding::problem(
                FindingKind::RepositoryError,
                one_line(&error),
                advise!("correct the repository's settings; `lifeboat config check` tests them"),
            )
        });
        let uses_it = |cluster: &&ClusterSettings| cluster.repositories.contains(&repository.name);
        Self {
            name: repository.name.clone(),
            store: store.map(|access| access.store),
            public_keys: Vec::new(),
            keys,
            configured: settings.clusters.iter().filter(uses_it).cloned().collect(),
            settings: Some(repository.clone()),
            asks_etcd: !settings.is_watching(),
            is_watched: settings.is_watching(),
            named: None,
        }
    }

    /// Authenticates the data with these keys too, and with what they have seen of the repository.
    #[must_use]
    pub fn with_keys(self, mut keys: TagKeys) -> Self {
        keys.extend(&self.keys);
        Self { keys, ..self }
    }

    /// Counts these private keys as present, in addition to those of the configuration.
    #[must_use]
    pub fn with_identities(self, identities: &Identities) -> Self {
        Self { public_keys: identities.recipients().keys(), ..self }
    }

    /// Leaves out the comparison, for a caller that examines the cluster itself.
    #[must_use]
    pub fn without_etcd(self) -> Self {
        Self { asks_etcd: false, ..self }
    }

    /// Compares the backups with this cluster, instead of a configured one.
    #[must_use]
    pub fn with_etcd(self, options: ConnectOptions, endpoints: Vec<Endpoint>) -> Self {
        Self { named: Some((options, endpoints)), ..self }
    }

    /// Its name in the configuration, or else its URL.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The clusters that the configuration has back up to it.
    pub fn list_expected(&self) -> impl Iterator<Item = &ClusterName> {
        self.configured.iter().map(|configured| &configured.name)
    }

    /// Returns true if the configuration has the cluster back up to it.
    pub fn expects(&self, cluster: &ClusterName) -> bool {
        self.list_expected().any(|name| name == cluster)
    }

    /// Opens the repository.
    pub async fn open_repository(&self) -> Result<Repository, Finding> {
        let repository = Repository::open(self.store.clone()?).await.map_err(report_error)?;
        Ok(repository.with_keys(&self.keys))
    }

    /// Judges one of its clusters.
    pub async fn judge(&self, facts: &ClusterFacts) -> ClusterStatus {
        let (evidence, expected) = self.collect_evidence(facts, None);
        self.compare_and_judge(&facts.listing.cluster, evidence, &expected).await
    }

    fn find_settings(&self, cluster: &ClusterName) -> Option<&ClusterSettings> {
        self.configured.iter().find(|settings| settings.name == *cluster)
    }

    /// `stale_after` overrides the age at which a backup is stale.
    fn collect_evidence(
        &self,
        facts: &ClusterFacts,
        stale_after: Option<Duration>,
    ) -> (Evidence, Expectations) {
        let (cluster, now) = (&facts.listing.cluster, Timestamp::now());
        let configured = self.find_settings(cluster).zip(self.settings.as_ref());
        let mut expected = match configured {
            Some((cluster, _)) if self.is_watched => {
                let keys = self.keys.identities().recipients().keys();
                Expectations::watched(cluster, &facts.reports, keys)
            }
            Some((cluster, repository)) => Expectations::configured(cluster, repository),
            // The user's limit is for a replica of the repository, which is behind its writers.
            None if stale_after.is_some() => Expectations::default(),
            None => Expectations::reported(&facts.reports),
        };
        expected.stale_after = stale_after.or(expected.stale_after);
        let mut evidence = match (configured, &self.store) {
            (Some((cluster, repository)), Ok(store)) if !self.is_watched => {
                Evidence::on_this_host(facts, cluster, (repository, store), &expected, now)
            }
            _ => Evidence::new(facts, &expected, now),
        };
        if let Some(last) = backups::find_last(&facts.listing, now)
            && keys::is_for(&last.manifest, &self.public_keys)
        {
            evidence.observe_fitting_key(last, now);
        }
        let data_dir = configured.and_then(|(cluster, _)| cluster.local_data_dir());
        evidence.findings.extend(crate::find_unfinished_run(Some(cluster.as_str()), data_dir));
        (evidence, expected)
    }

    async fn compare_and_judge(
        &self,
        cluster: &ClusterName,
        mut evidence: Evidence,
        expected: &Expectations,
    ) -> ClusterStatus {
        let named = self.named.clone().map(|(options, endpoints)| {
            Ok((Connector::new(options).map_err(|error| one_line(&error))?, endpoints))
        });
        let configured = || self.find_settings(cluster).filter(|_| self.asks_etcd).map(connect);
        match named.or_else(configured) {
            Some(Ok((connector, endpoints))) => evidence.compare(&connector, &endpoints).await,
            Some(Err(why)) => evidence.running = Some(RunningCluster::unreachable(why)),
            None => {}
        }
        judge(cluster, &self.name, &evidence, expected, Timestamp::now())
    }

    /// Finds the clusters under prefixes of its location, and its own. An outage is remembered, so
    /// that it is not waited for twice. Any other failure shows when the repository is read.
    pub async fn search(&mut self) -> Vec<FoundCluster> {
        let Ok(store) = &self.store else { return Vec::new() };
        match find_clusters(store).await {
            Err(error) if error.is_unreachable() => {
                self.store = Err(report_error(error.into()));
                Vec::new()
            }
            found => found.unwrap_or_default(),
        }
    }

    /// Finds the clusters at its location, also under prefixes. Finding none is a problem.
    pub(crate) async fn find_clusters(&self) -> Result<Vec<FoundCluster>, Finding> {
        let store = self.store.clone()?;
        let found = find_clusters(&store).await.map_err(|error| report_error(error.into()))?;
        if found.is_empty() {
            self.open_repository().await?;
            return Err(report_no_backup("the repository has no backups"));
        }
        Ok(found)
    }

    /// Opens the repository and lists its clusters.
    async fn open(&self) -> Result<(Repository, Vec<ClusterName>), Finding> {
        let repository = self.open_repository().await?;
        let clusters = repository.clusters().await.map_err(report_error)?;
        Ok((repository, clusters))
    }
}

fn connect(cluster: &ClusterSettings) -> Result<(Connector, Vec<Endpoint>), String> {
    let (options, endpoints) =
        settings::connect_options(cluster).map_err(|error| one_line(&error))?;
    Ok((Connector::new(options).map_err(|error| one_line(&error))?, endpoints))
}

/// Reports on the clusters in these repositories. A failure of one does not affect the others.
pub fn read_status(
    sources: Vec<StatusSource>,
    options: &StatusOptions,
) -> BoxFuture<'_, StatusReport> {
    Box::pin(async move {
        let configured = sources.iter().flat_map(|source| &source.configured);
        let reader = StatusReader {
            options,
            configured: configured.map(|cluster| cluster.name.clone()).collect(),
            permits: Semaphore::new(CLUSTERS_PARALLEL),
            probes: Semaphore::new(PROBES_PARALLEL),
        };
        let reads: Vec<_> = sources.into_iter().map(|source| reader.read_source(source)).collect();
        let mut results = stream::iter(reads).buffer_unordered(REPOSITORIES_PARALLEL);
        let (mut clusters, mut unconfigured) = (Vec::new(), Vec::new());
        while let Some((judged, skipped)) = results.next().await {
            clusters.extend(judged);
            unconfigured.extend(skipped);
        }
        clusters.sort_by_cached_key(|status| (status.cluster.clone(), status.repository.clone()));
        unconfigured.sort_by_cached_key(|other| (other.cluster.clone(), other.repository.clone()));
        let protected = !clusters.is_empty() && clusters.iter().all(|status| status.protected);
        StatusReport { checked_at: Timestamp::now(), protected, clusters, unconfigured }
    })
}

struct StatusReader<'a> {
    options: &'a StatusOptions,
    /// The clusters that are configured for any of the repositories.
    configured: Vec<ClusterName>,
    permits: Semaphore,
    probes: Semaphore,
}

impl StatusReader<'_> {
    async fn read_source(
        &self,
        source: StatusSource,
    ) -> (Vec<ClusterStatus>, Vec<UnconfiguredCluster>) {
        let is_filtered = !self.options.clusters.is_empty();
        // The search has failed or found nothing, which this read explains.
        let is_unsearched = source.is_watched && source.configured.is_empty();
        let is_discovering = is_unsearched || !is_filtered && self.configured.is_empty();
        let mut names = self.select_clusters(&source);
        if is_filtered && names.is_empty() && !is_unsearched {
            return (Vec::new(), Vec::new());
        }
        let entry = |cluster, finding| ClusterStatus::of_finding(cluster, &source.name, finding);
        let (repository, mut stored) = match source.open().await {
            Ok(opened) => opened,
            Err(finding) if !names.is_empty() => {
                let entries = names.into_iter().map(|name| entry(Some(name), finding.clone()));
                return (entries.collect(), Vec::new());
            }
            Err(finding) if is_discovering => return (vec![entry(None, finding)], Vec::new()),
            // No cluster depends on this repository.
            Err(finding) if finding.kind == FindingKind::NoBackup => return Default::default(),
            Err(finding) => {
                let warning = Finding { severity: Severity::Warning, ..finding };
                return (vec![entry(None, warning)], Vec::new());
            }
        };
        if is_discovering {
            names = std::mem::take(&mut stored);
        }
        let reads =
            names.iter().map(|name| self.read_cluster(&source, &repository, name, is_discovering));
        let reads: Vec<_> = reads.collect();
        let mut judged: Vec<_> = join_all(reads).await.into_iter().flatten().collect();
        if is_discovering && judged.is_empty() {
            judged.push(entry(None, report_no_backup("the repository has no backups")));
        }
        stored.retain(|name| !is_filtered && !self.configured.contains(name));
        let skip = |cluster| UnconfiguredCluster { cluster, repository: source.name.clone() };
        (judged, stored.into_iter().map(skip).collect())
    }

    /// The clusters that the repository must have. A selected cluster that is not configured is
    /// expected in every repository.
    fn select_clusters(&self, source: &StatusSource) -> Vec<ClusterName> {
        let selected = &self.options.clusters;
        let own = source.configured.iter().map(|cluster| &cluster.name);
        let own = own.filter(|name| selected.is_empty() || selected.contains(name));
        let others = selected.iter().filter(|name| !self.configured.contains(name));
        let mut names: Vec<_> = own.chain(others).cloned().collect();
        names.sort();
        names.dedup();
        names
    }

    /// Judges one cluster. Returns nothing for a discovered directory that Lifeboat never wrote to.
    async fn read_cluster(
        &self,
        source: &StatusSource,
        repository: &Repository,
        name: &ClusterName,
        is_discovered: bool,
    ) -> Option<ClusterStatus> {
        let permit = self.permits.acquire().await;
        let facts = match read_facts(repository, name).await {
            Ok(facts) => facts,
            Err(error) => {
                let finding = report_error(error);
                return Some(ClusterStatus::of_finding(Some(name.clone()), &source.name, finding));
            }
        };
        if is_discovered
            && facts.listing.list_all().next().is_none()
            && facts.listing.unreadable.is_empty()
            && facts.listing.orphans.is_empty()
            && facts.catalog.timelines.is_empty()
            && matches!(read_current_claim(repository.store(), name).await, Ok(None))
        {
            return None;
        }
        let (mut evidence, expected) = source.collect_evidence(&facts, self.options.stale_after);
        // No backup can be taken while the lease is invalid, so the daemon reports that too.
        if !is_discovered
            && let Err(error @ LeaseError::Malformed { .. }) =
                read_current_claim(repository.store(), name).await
        {
            let kind = FindingKind::RepositoryError;
            evidence.findings.push(Finding::problem(kind, one_line(&error), error.advice()));
        }
        // An etcd that is down must not keep other clusters from being read.
        drop((facts, permit));
        let _permit = self.probes.acquire().await;
        Some(source.compare_and_judge(name, evidence, &expected).await)
    }
}

fn report_error(error: RepositoryError) -> Finding {
    match error {
        RepositoryError::NotARepository { view: Some(_), .. } => {
            Finding::problem(FindingKind::NoBackup, one_line(&error), error.advice())
        }
        RepositoryError::NotARepository { url, .. } => {
            // Suggesting a backup would create a repository in an empty mount point.
            let help = advice::advise!(
                "check the location, and that its disk is mounted; on a new host, run `lifeboat init`"
            );
            Finding::problem(
                FindingKind::NoBackup,
                format!("there is no repository at {url}"),
                help,
            )
        }
        _ => Finding {
            failure: error.kind(),
            ..Finding::problem(FindingKind::RepositoryError, one_line(&error), error.advice())
        },
    }
}
