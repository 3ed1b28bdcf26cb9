//! The repository of the examined cluster: its last backup, and a new one before a fix.

use crate::{
    backups::{BackupArgs, Show},
    context::{CommandContext, find_configured_cluster, is_at, report_waiting},
    interrupt::Interrupt,
    report::{Exit, Failure},
    selection::suggest,
};
use advice::Selection;
use backup::Source;
use doctor::{Examination, Scope};
use etcd_live::{Connector, Endpoint, choose, one_line};
use repository::ClusterName;
use settings::{ClusterSettings, DEFAULT_FILE, Settings};
use status::{StatusOptions, StatusReport, StatusSource, read_status};

/// Where the backups of the examined cluster are.
pub(super) struct Backups {
    context: CommandContext,
    pub(super) cluster: ClusterName,
}

impl Backups {
    /// Returns `None` if no repository is configured for the cluster in `scope`.
    pub(super) fn find(context: &CommandContext, scope: &Scope) -> Result<Option<Self>, Failure> {
        let mut cluster = context.named_cluster()?;
        let is_named = cluster.is_some();
        let mut repo = context.repos.first().cloned();
        if let Scope::Hosts { spec, .. } = scope {
            let backup = spec.backup.clone().unwrap_or_default();
            cluster =
                cluster.or(backup.cluster.unwrap_or(spec.cluster.clone()).to_string().parse().ok());
            repo = repo.or(backup.repo);
        }
        let mut file = context.config.clone();
        // The cures need the host's recipients and endpoints, also if its repository is named by URL.
        if matches!(scope, Scope::ThisHost { .. })
            && let (None, Some(own)) = (file.file(), context.config.host_settings())
            && cluster.as_ref().is_none_or(|name| own.cluster(name).is_some())
            && let Some(section) =
                repo.as_deref().and_then(|url| context.config.find_host_repository(url))
        {
            repo = Some(section.name.clone());
            file = file.with_file(DEFAULT_FILE.as_ref());
        }
        let config = file.settings()?;
        let configured = config.iter().flat_map(|config| &config.clusters);
        let mut matching = configured.filter(|configured| match (&cluster, scope) {
            (Some(name), _) => configured.name == *name,
            (None, Scope::Endpoints { endpoints, .. } | Scope::ThisHost { endpoints, .. })
                if !endpoints.is_empty() =>
            {
                let own =
                    configured.endpoints.iter().filter_map(|url| url.parse::<Endpoint>().ok());
                own.into_iter().any(|endpoint| endpoints.contains(&endpoint))
            }
            (None, _) => true,
        });
        let cluster = match (matching.next(), matching.next(), cluster, &config) {
            (Some(only), None, ..) => only.name.clone(),
            (.., Some(name), _) if repo.is_some() => name,
            (.., Some(name), Some(config)) if is_named => {
                find_configured_cluster(config, &name)?.name.clone()
            }
            (Some(_), Some(_), ..) => return Err(ask_for_cluster()),
            _ if repo.is_some() => return Err(ask_for_cluster()),
            _ => return Ok(None),
        };
        // Backups of another cluster would make this host's etcd look as if it had lost data.
        if matches!(scope, Scope::ThisHost { endpoints, .. } if endpoints.is_empty())
            && config.as_ref().is_none_or(|config| config.cluster(&cluster).is_none())
            && let Some((repo, own)) = repo.as_ref().zip(context.config.host_settings())
            && own.cluster(&cluster).is_none()
            && own.repositories.iter().any(|it| it.name == *repo || is_at(it, repo))
        {
            let message = format!("this host is not set up for the cluster {cluster}");
            let help = format!("run this on a host of {cluster}, or pass its --endpoints");
            return Err(Failure::new(Exit::Usage, message, help));
        }
        let context = CommandContext { config: file.clone(), ..context.with_repo(repo) };
        if context.repos.has_flag() {
            // Cures repeat the URL, so one with a password must be rejected first.
            context.repository()?;
        }
        Ok(Some(Self { context, cluster }))
    }

    fn config(&self) -> Option<&Settings> {
        self.context.config.usable_settings()
    }

    /// The cluster's section in the config file.
    pub(super) fn settings(&self) -> Option<&ClusterSettings> {
        self.config()?.cluster(&self.cluster)
    }

    /// The repository and the cluster, for another command.
    pub(super) fn selection(&self) -> Selection {
        let selection = Selection::default().with("repo", self.context.repos.first());
        selection.with("cluster", [self.cluster.as_str()])
    }

    /// Whether the repository, too, comes from the config file.
    pub(super) fn is_configured(&self) -> bool {
        let named = self.config().zip(self.context.repos.first());
        self.context.repos.first().is_none()
            || self
                .settings()
                .and(named)
                .is_some_and(|(config, name)| config.repository(name).is_some())
    }

    pub(super) async fn read_status(&self) -> Result<StatusReport, Failure> {
        let sources = match (self.config(), self.settings()) {
            (Some(config), Some(cluster)) if self.context.repos.first().is_none() => {
                let named = cluster.repositories.iter().filter_map(|name| config.repository(name));
                let open = |each| StatusSource::configured(config, each, report_waiting());
                named.map(open).map(StatusSource::without_etcd).collect()
            }
            _ => {
                let place = self.context.repository()?;
                let keys = place.tag_keys()?;
                vec![StatusSource::unconfigured(place.store).with_keys(keys)]
            }
        };
        let options = StatusOptions { clusters: vec![self.cluster.clone()], stale_after: None };
        Ok(read_status(sources, &options).await)
    }

    /// Backs up the examined cluster. One repository that has the backup is enough.
    pub(super) async fn take(
        &self,
        context: &CommandContext,
        examination: &Examination,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let Some((id, endpoints)) = examination.serving_cluster() else { return Ok(()) };
        let source = || {
            if let Some(cluster) = self.settings() {
                let (connector, endpoints) = context.connect_as_configured(cluster)?;
                return Ok(Source::Live { connector, endpoints });
            }
            let connector = match examination.connector() {
                Some(connector) => connector.clone(),
                None => Connector::new(context.connection.connect_options()?)?,
            };
            let endpoints = endpoints.iter().filter_map(|url| url.parse().ok()).collect();
            Ok(Source::Live { connector, endpoints })
        };
        let job = BackupArgs::default_job(&self.context, &self.cluster, None, source)?;
        // The config file, or a loopback URL of a cluster file, may lead to another cluster.
        if let Source::Live { connector, endpoints } = &job.source {
            let found = choose(connector, endpoints).await?.candidates[0].status.header.cluster_id;
            if found != id {
                let message =
                    format!("{} has cluster ID {found}, but {id} was examined", self.cluster);
                return Err(Failure::new(Exit::Refused, message, "pass the right --cluster"));
            }
        }
        let names: Vec<_> = job.targets.iter().map(|target| target.name.clone()).collect();
        let show = Show::new(job.cluster.as_str(), names);
        let report = show.run_backup(&job, &show.watcher(), interrupt.wait()).await?;
        let mut errors = Vec::new();
        for target in &report.results {
            match &target.result {
                Ok(manifest) => info_line!("backed up to {} as {}", target.name, manifest.id),
                Err(error) => {
                    errors.push(format!("no backup in {}: {}", target.name, one_line(error)));
                }
            }
        }
        match report.failure() {
            Some(kind) if errors.len() == report.results.len() => Err(Failure::new(
                kind.into(),
                errors.join("; "),
                suggest("take a backup with `lifeboat backup`"),
            )),
            _ => {
                errors.iter().for_each(|error| warning!("{error}"));
                Ok(())
            }
        }
    }
}

fn ask_for_cluster() -> Failure {
    Failure::new(
        Exit::Usage,
        "the cluster's name in the repository is unknown",
        "pass --cluster NAME",
    )
}
