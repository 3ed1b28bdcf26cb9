//! Describes this host's member for a `recover replace` without a cluster file.

use super::discover::DiscoverArgs;
use crate::{
    context::{CommandContext, block_on},
    report::{Exit, Failure},
};
use etcd_live::ConnectOptions;
use hosts::{
    platform::{Platform, replace_advice},
    spec::{ClusterName, ClusterSpec},
};
use recover::{DiscoveredCluster, DiscoveryError, DiscoveryRequest, PeerHints, RunState, RunStore};
use settings::{ClusterSettings, Settings};
use std::time::Duration;

/// The backups only help to find and check the cluster, so a slow store is not waited for.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct LocalMember {
    pub(super) name: String,
    pub(super) found: DiscoveredCluster,
    /// Selects the repository that a recovery of its cluster uses.
    context: CommandContext,
}

impl LocalMember {
    pub(super) fn find(
        context: &CommandContext,

        discover: &DiscoverArgs,
        runs: &RunStore,
    ) -> Result<Self, Failure> {
        let config = context.config.settings()?;

        let cluster = match context.cluster_name() {
            Err(_) if config.is_none() && !context.clusters.has_flag() => "etcd".parse()?,
            cluster => cluster?,
        };
        let configured = config.and_then(|config| config.cluster(&cluster));
        // An earlier replacement may have moved the manifests, so that discovery cannot see them.
        let earlier = runs.find_run(discover.cluster.as_deref()).ok();
        let earlier = earlier.and_then(|(plan, journal)| {
            let found =
                DiscoveredCluster { spec: plan.spec, setups: plan.setups, ..Default::default() };
            Some((journal.run_state().ok()?, plan.replace?.member, found))
        });
        let (name, mut found) = match earlier {
            Some((RunState::Unfinished | RunState::RollingBack, name, found)) => (name, found),
            Some((RunState::RolledBack, name, found)) if found.spec.hosts.len() == 1 => {
                discover_member(cluster.as_str(), config).unwrap_or((name, found))
            }
            _ => discover_member(cluster.as_str(), config)?,
        };
        let options = context.connection.connect_options()?;
        if found.spec.hosts.len() == 1 {
            apply_credentials(&mut found.spec, configured, &options);
        }
        let repo =
            configured.and_then(ClusterSettings::recovery_repository).map(|it| it.to_string());
        let context = context.with_repo(context.repos.flags().first().cloned().or(repo));
        Ok(Self { name, found, context })
    }

    pub(super) async fn read_hints(&self) -> Result<PeerHints, Failure> {
        let context = &self.context;
        let mut hints = PeerHints::default();
        if context.connection.names_endpoints() {
            hints.endpoints.extend(context.connection.endpoints()?.iter().map(ToString::to_string));
        }
        if context.has_repository() {
            let listing = async {
                let repository = context.repository().ok()?.open().await.ok()?;
                let cluster = self.found.spec.cluster.parse().ok()?;
                let both =
                    futures::try_join!(repository.backups(&cluster), repository.history(&cluster));
                both.ok()
            };
            if let Ok(Some((listing, catalog))) = tokio::time::timeout(STORE_TIMEOUT, listing).await
            {
                (hints.listing, hints.catalog) = (Some(listing), catalog);
            } else {
                warning!("cannot read the backups, so the cluster is not compared with them");
            }
        }
        Ok(hints)
    }
}

pub(super) fn to_login(options: &ConnectOptions) -> Option<(String, String)> {
    options.credentials.as_ref().map(|it| (it.user.clone(), it.password.reveal().to_owned()))
}

fn discover_member(
    cluster: &str,
    config: Option<&Settings>,
) -> Result<(String, DiscoveredCluster), Failure> {
    let invalid = |error| Failure::new(Exit::Usage, format!("{error}"), "pass --cluster");
    let request =
        DiscoveryRequest::of_this_host(cluster.parse::<ClusterName>().map_err(invalid)?, config);
    let refuse = |platform: Platform| {
        let message = format!("{} manages the members of this etcd", platform.name());
        Failure::new(Exit::Refused, message, replace_advice(platform))
    };
    let found = block_on(async { Ok(request.discover().await) })?.map_err(|error| match error {
        DiscoveryError::Procedure(platform) => refuse(platform),
        DiscoveryError::Incomplete { .. } => {
            let help = "if this is the member's host, and it has lost etcd's files, first run \
                        `sh recovery-sheet.txt files` as root\nhelp: otherwise, name a cluster \
                        file and a member; see docs/recover/replace-a-member.md";
            Failure { help: Some(help.to_owned()), ..error.into() }
        }
        DiscoveryError::Unreachable { .. } => {
            Failure { help: Some("run the command as root".to_owned()), ..error.into() }
        }
        error => error.into(),
    })?;
    match found.platform() {
        Some(platform) => Err(refuse(platform)),
        None if found.spec.hosts.len() > 1 => match &found.stopped[..] {
            [only] => Ok((only.clone(), found)),
            _ => Err(Failure::new(
                Exit::Refused,
                "this host has several members",
                "stop only the container of the member to replace, and try again",
            )),
        },
        None => Ok((found.spec.resolve_hosts().remove(0).label, found)),
    }
}

/// Flags take precedence over the config file, and that over the discovered certificates.
fn apply_credentials(
    spec: &mut ClusterSpec,
    config: Option<&ClusterSettings>,
    flags: &ConnectOptions,
) {
    let mut tls = spec.resolve_hosts().remove(0).certificates;
    let etcd = &mut spec.hosts[0].etcd;
    if let Some(it) = config.filter(|it| it.password_file.as_ref().is_some_and(|it| it.exists())) {
        (etcd.user, etcd.password_file) = (it.user.clone(), it.password_file.clone());
    }
    let configured =
        config.map(|it| (it.tls.ca.clone(), it.tls.cert.clone().zip(it.tls.key.clone())));
    let given = (flags.tls.ca.clone(), flags.tls.identity.clone().map(|it| (it.cert, it.key)));
    let absolute = |path| std::path::absolute(path).ok();
    for (ca, identity) in configured.into_iter().chain([given]) {
        tls.ca = ca.and_then(absolute).or(tls.ca);
        if let Some((cert, key)) = identity {
            (tls.cert, tls.key) = (absolute(cert), absolute(key));
        }
    }
    etcd.certificates = Some(tls);
}
