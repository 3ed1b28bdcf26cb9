//! Selects the clusters that a command works on.

use super::CommandContext;
use crate::{
    report::{Exit, Failure},
    selection::suggest,
};
use repository::{ClusterName, Repository};
use settings::{ClusterSettings, DEFAULT_FILE, Settings};

impl CommandContext {
    /// The clusters that the flags or the variable name.
    pub(crate) fn named_clusters(&self) -> Result<Vec<ClusterName>, Failure> {
        self.clusters.all().iter().map(|name| Ok(name.parse()?)).collect()
    }

    /// The same, for a command that takes one.
    pub(crate) fn named_cluster(&self) -> Result<Option<ClusterName>, Failure> {
        Ok(self.named_clusters()?.into_iter().next())
    }

    /// The cluster that is named, or else the only one of the config file. It needs no repository.
    pub(crate) fn cluster_name(&self) -> Result<ClusterName, Failure> {
        let only = match self.config.usable_settings().map(|config| &config.clusters[..]) {
            Some([only]) => Some(only.name.clone()),
            _ => None,
        };
        self.named_cluster()?.or(only).ok_or_else(|| {
            Failure::usage(
                "no cluster name specified",
                "pass --cluster NAME, the name in the repository",
            )
        })
    }

    /// The clusters that are named, or else all in the repository.
    pub(crate) async fn named_or_stored_clusters(
        &self,
        repository: &Repository,
    ) -> Result<Vec<ClusterName>, Failure> {
        let known = repository.clusters().await?;
        let named = self.named_clusters()?;
        if named.is_empty() {
            if known.is_empty() {
                warn_if_hidden(repository, None).await;
            }
            return Ok(known);
        }
        let Some(unknown) = named.iter().find(|name| !known.contains(name)) else {
            return Ok(named);
        };
        warn_if_hidden(repository, Some(unknown)).await;
        let url = repository.store().url();
        Err(Failure::new(
            Exit::Failed,
            format!("{url} has no backups of cluster {unknown}; it has: {}", join_names(&known)),
            "check the cluster name and the repository URL",
        ))
    }

    /// The clusters that are named, else those of the default config file, else all.
    pub(crate) async fn select_clusters(
        &self,
        repository: &Repository,
    ) -> Result<Vec<ClusterName>, Failure> {
        let stored = self.named_or_stored_clusters(repository).await?;
        let own = self.keep_own_clusters(repository, &stored)?;
        for other in stored.iter().filter(|name| !own.contains(name)) {
            note_skipped(other, "it is not");
        }
        Ok(own)
    }

    /// The same, for a command that works on one.
    pub(crate) async fn select_cluster(
        &self,
        repository: &Repository,
    ) -> Result<ClusterName, Failure> {
        let stored = self.named_or_stored_clusters(repository).await?;
        let url = repository.store().url();
        match self.keep_own_clusters(repository, &stored)?.as_slice() {
            [cluster] => Ok(cluster.clone()),
            [] => Err(Failure::new(
                Exit::Failed,
                format!("{url} has no backups"),
                suggest("create one with `lifeboat backup`"),
            )),
            several => Err(Failure::usage(
                format!("{url} has backups of several clusters: {}", join_names(several)),
                "select one with --cluster",
            )),
        }
    }

    /// A repository can be shared. So under the default config file, a command without `--cluster`
    /// uses only the clusters that this file defines.
    fn keep_own_clusters(
        &self,
        repository: &Repository,
        stored: &[ClusterName],
    ) -> Result<Vec<ClusterName>, Failure> {
        let mut own = stored.to_vec();
        if self.config.is_fallback() && self.clusters.first().is_none() {
            let config = self.config.default_settings()?;
            own.retain(|name| config.cluster(name).is_some());
        }
        if own.is_empty() && !stored.is_empty() {
            let url = repository.store().url();
            let stored = join_names(stored);
            return Err(Failure::new(
                Exit::Failed,
                format!("{url} has no backups of a cluster in {DEFAULT_FILE}; it has: {stored}"),
                suggest(
                    "create one with `lifeboat backup`, or select another cluster with --cluster",
                ),
            ));
        }
        Ok(own)
    }
}

pub(crate) fn find_configured_cluster<'c>(
    config: &'c Settings,
    name: &ClusterName,
) -> Result<&'c ClusterSettings, Failure> {
    config.cluster(name).ok_or_else(|| {
        Failure::usage(
            format!("the config file has no cluster {name}"),
            "correct --cluster (LIFEBOAT_CLUSTER), or add the cluster to the config file",
        )
    })
}

/// Reports a cluster that the default config file excludes.
pub(crate) fn note_skipped(cluster: &ClusterName, reason: &str) {
    info_line!(
        "note: skipped cluster {cluster}: {reason} in {DEFAULT_FILE}; pass --cluster {cluster} to \
         select it"
    );
}

pub(crate) fn join_names(clusters: &[ClusterName]) -> String {
    match clusters {
        [] => "none".to_owned(),
        _ => clusters.iter().map(ClusterName::as_str).collect::<Vec<_>>().join(", "),
    }
}

/// Explains missing or damaged backups, if a versioned bucket has deleted or overwritten objects.
pub(crate) async fn warn_if_hidden(repository: &Repository, cluster: Option<&ClusterName>) {
    if let Some(view) = repository.find_hidden(cluster).await {
        stderr_line!(
            "note: {} has deleted or overwritten objects whose earlier versions still exist (pruning also leaves such objects); if backups are missing, {}",
            repository.store().url(),
            repository::advise_view(&view).text(|_| None)
        );
    }
}
