//! `backup`: one verified backup into one repository or several.

mod made;

use super::{
    args::{
        ChosenRepository, IdentityArgs, RepositoryArgs, load_settings, open_configured,
        read_cluster_setting, require_cluster_name, setting,
    },
    encoding::{EncodingArgs, usage},
    known,
};
use crate::{
    context::{CommandContext, block_on},
    default_config,
    interrupt::Interrupt,
    loss::on_loss,
    member_data::{RepositoryBackups, StateArgs, refuse_unread_wal},
    report::{Exit, Failure},
};
use advice::OnLoss;
use backup::{HashKvPolicy, Job, Options, Source, Target};
use codec::{Identities, Recipients};
use etcd_live::{Connector, Endpoint};
use repository::{ClusterName, lease::Terms};
use settings::{ClusterSettings, Settings, Span};
use snapshot::DigestRule;
use std::{
    collections::BTreeSet,
    io::Read,
    path::{Path, PathBuf},
};

/// Enough of a file to see whether age has encrypted it.
const AGE_HEAD_BYTES: u64 = 32;

/// Create a verified backup of a cluster
///
/// The backup is committed only after its SHA-256 checksum, pages and records
/// are verified. The repository is created if it does not exist. To replace one
/// that this host has used, or to give a cluster a second name, pass --accept-loss.
///
/// Example:
///   lifeboat backup --repo s3://backups/etcd --cluster prod --recipient age1… \
///       --endpoints https://10.0.0.1:2379
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_args(IdentityArgs::hide_for_writer))]
pub(crate) struct BackupArgs {
    /// Cluster name in the repository [default with a config file: all] [env: LIFEBOAT_CLUSTER]
    #[arg(long = "cluster", value_name = "NAME")]
    clusters: Vec<ClusterName>,

    /// Repository directory or URL; repeatable [env: LIFEBOAT_REPO]
    ///
    /// If one repository fails, the others still get the backup and the exit code is not 0.
    #[arg(long = "repo", value_name = "URL")]
    repos: Vec<String>,

    /// Back up the clusters in this config file [env: LIFEBOAT_CONFIG]
    ///
    /// With --repo NAME, only to that repository of the file. Without a repository URL or path, the
    /// default is /etc/lifeboat/lifeboat.yaml.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Import a snapshot file instead of a live cluster
    #[arg(long, value_name = "FILE", conflicts_with = "member_dir")]
    from_file: Option<PathBuf>,

    /// Accept a --from-file without a checksum, such as a copied `db`
    #[arg(long, requires = "from_file")]
    skip_hash_check: bool,

    /// Back up a stopped member's data directory and WAL
    ///
    /// If its database is corrupted, the first repository is searched for a backup to replay the
    /// WAL on.
    #[arg(id = "member_dir", long = "from-data-dir", value_name = "DIR")]
    from_data_dir: Option<PathBuf>,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "member_dir")]
    wal_dir: Option<PathBuf>,

    /// Also store this file or directory, such as certificates; repeatable; requires encryption
    #[arg(long = "include", value_name = "PATH")]
    include: Vec<PathBuf>,

    /// Allow included or imported files in an unencrypted backup
    #[arg(long)]
    include_unencrypted: bool,

    /// Do not encrypt, despite --identity or an earlier encrypted backup
    #[arg(long, conflicts_with_all = ["recipients", "recipients_files"])]
    unencrypted: bool,

    /// Compare the members' data: warn, full, fail or skip [default: warn]
    ///
    /// A full comparison blocks writes on each member in turn, for about a second per GB.
    /// Any comparison streams the snapshot from etcd, even if `volume-snapshot` is configured.
    #[arg(long, value_enum, value_name = "POLICY")]
    hash_kv: Option<HashKv>,

    /// Temporary directory; needs space for the database [default: $TMPDIR] [env:
    /// LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    /// How long to wait for a running backup of this cluster
    #[arg(long, value_name = "SPAN", default_value = "0s")]
    wait: Span,

    #[command(flatten)]
    encoding: EncodingArgs,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    state: StateArgs,
}

/// `--hash-kv`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum HashKv {
    /// Warn on a mismatch; above 64 MiB, compare only cached compaction hashes
    Warn,
    /// Compare in full at any size; warn on a mismatch
    Full,
    /// Compare in full at any size; create no backup on a mismatch
    Fail,
    /// Do not compare
    Skip,
}

impl From<HashKv> for HashKvPolicy {
    fn from(policy: HashKv) -> Self {
        match policy {
            HashKv::Warn => Self::Warn,
            HashKv::Full => Self::Full,
            HashKv::Fail => Self::Fail,
            HashKv::Skip => Self::Skip,
        }
    }
}

impl BackupArgs {
    pub(crate) fn run(mut self, context: &CommandContext) -> Result<(), Failure> {
        if default_config::fallback().is_some() {
            if self.clusters.is_empty() {
                self.clusters.extend(read_cluster_setting()?);
            }
            self.repos = self.choose_repos(None);
        }
        let jobs = match load_settings(self.config.as_deref())? {
            Some(config) if self.is_by_config() => self.configured_jobs(context, &config)?,
            config => vec![self.job(context, config.as_ref())?],
        };
        let interrupt = Interrupt::watch()?;
        block_on(made::make_backups(context, &jobs, &interrupt))
    }

    /// The backup that another command takes first. `source` is used unless the config file has
    /// the cluster and the repository.
    pub(crate) fn default_job(
        repository: &RepositoryArgs,
        config: Option<&Settings>,
        cluster: &ClusterName,
        source: impl FnOnce() -> Result<Source, Failure>,
    ) -> Result<Job, Failure> {
        use clap::{Args, FromArgMatches};
        // A scheduled backup may be running.
        let defaults =
            Self::augment_args(clap::Command::new("")).get_matches_from(["", "--wait=300s"]);
        let defaults = Self::from_arg_matches(&defaults).expect("the arguments are valid");
        let args = Self { repos: repository.repo.iter().cloned().collect(), ..defaults };
        let configured = config.and_then(|config| Some((config, config.cluster(cluster)?)));
        let has_repo = |(_, cluster): &(_, &ClusterSettings)| {
            args.repos.iter().all(|repo| cluster.repositories.contains(repo))
        };
        if let Some((config, cluster)) = configured.filter(has_repo) {
            return args.configured_job(config, cluster, false);
        }
        let targets =
            vec![args.encoding.make_target(repository.place()?, &args.identities, false)?];
        let options = Options { spool_dir: settings::spool_folder(config), ..Options::default() };
        let options = args.options(options, &targets);
        Ok(Job { cluster: cluster.clone(), source: source()?, targets, options })
    }

    /// The backup that the flags describe.
    ///
    /// A file of settings, if there is one, still says what its names of repositories mean.
    fn job(&self, context: &CommandContext, config: Option<&Settings>) -> Result<Job, Failure> {
        let cluster = match self.clusters.as_slice() {
            [] | [_] => require_cluster_name(self.clusters.first(), config)?,
            _ => {
                return Err(usage(
                    "backing up multiple clusters requires a config file",
                    "run the command once per cluster, or pass --config FILE",
                ));
            }
        };
        let configured = config.and_then(|config| config.cluster(&cluster));
        let repos = self.choose_repos(configured);
        let mut places = self.places(&repos)?;
        let mut seen = BTreeSet::new();
        places.retain(|place| seen.insert(place.name.clone()));
        let targets: Vec<_> = places
            .into_iter()
            .map(|place| self.encoding.make_target(place, &self.identities, self.unencrypted))
            .collect::<Result<_, _>>()?;
        let mut options =
            Options { spool_dir: settings::spool_folder(config), ..Options::default() };
        if let Some((config, cluster)) = config.zip(configured) {
            // `--repo` may name a repository that the cluster does not list.
            let names = config.repositories.iter().map(|it| &it.name);
            options.make_room = settings::cleanup_policies(config, cluster, names);
        }
        options.refuses_second_name = on_loss() == OnLoss::Refuse;
        let options = self.options(options, &targets);
        let source = self.source(context, &cluster, repos.first(), &options.spool_dir)?;
        Ok(Job { cluster, source, targets, options })
    }

    /// The backups that the config file describes.
    fn configured_jobs(
        &self,
        context: &CommandContext,
        config: &Settings,
    ) -> Result<Vec<Job>, Failure> {
        if self.encoding.is_given() || context.connection.names_endpoints() {
            return Err(usage(
                "endpoint and storage flags cannot be combined with a config file",
                "omit --endpoints, --recipient, --level and --bandwidth-limit, or pass --repo URL without --config (LIFEBOAT_CONFIG)",
            ));
        }
        if let Some(flag) = context.connection.find_option_flag() {
            warning!("{flag} is ignored: the config file sets how to connect");
        }
        for name in &self.clusters {
            find_configured_cluster(config, name)?;
        }
        if self.clusters.is_empty()
            && let Some(name) = setting(None, "LIFEBOAT_CLUSTER")
            && config.clusters.iter().any(|cluster| cluster.name.as_str() != name)
        {
            warning!("LIFEBOAT_CLUSTER is ignored with --config; pass --cluster");
        }
        let meant =
            |c: &&ClusterSettings| self.clusters.is_empty() || self.clusters.contains(&c.name);
        config
            .clusters
            .iter()
            .filter(meant)
            .map(|cluster| self.configured_job(config, cluster, true))
            .collect()
    }

    fn configured_job(
        &self,
        config: &Settings,
        cluster: &ClusterSettings,
        may_read_volume: bool,
    ) -> Result<Job, Failure> {
        let meant = |name: &&String| self.repos.is_empty() || self.repos.contains(name);
        let mut targets = Vec::new();
        for name in cluster.repositories.iter().filter(meant) {
            let named = config.repository(name).expect("the config file was checked");
            let place = open_configured(named)?;
            let mut encoding =
                place.settings.as_ref().map(|it| it.encoding.clone()).unwrap_or_default();
            if self.unencrypted && config.omits_recipients(named) {
                encoding.recipients = Recipients::none();
            }
            targets.push(place.into_target(encoding, &self.identities, self.unencrypted)?);
        }
        if targets.is_empty() {
            let message =
                format!("cluster {} has no such repository in the config file", cluster.name);
            return Err(usage(
                message,
                "pass one of the cluster's repositories with --repo, or omit --repo",
            ));
        }
        let (connector, endpoints) = connect_as_configured(cluster)?;
        // Members can be compared only with a snapshot that is streamed from etcd.
        let source = if may_read_volume && matches!(self.hash_kv, None | Some(HashKv::Skip)) {
            jobs::configured_source(cluster, connector, endpoints)
        } else {
            Source::Live { connector, endpoints }
        };
        let options = self.options(settings::backup_options(config, cluster), &targets);
        Ok(Job { cluster: cluster.name.clone(), source, targets, options })
    }

    /// Whether the config file says what is backed up; files and stopped members are only named by flags.
    fn is_by_config(&self) -> bool {
        self.from_file.is_none() && self.from_data_dir.is_none()
    }

    fn source(
        &self,
        context: &CommandContext,
        cluster: &ClusterName,
        first_repo: Option<&String>,
        spool: &Path,
    ) -> Result<Source, Failure> {
        if let Some(path) = &self.from_file {
            refuse_unread_wal(path)?;
            let digest = if self.skip_hash_check { DigestRule::Skip } else { DigestRule::Required };
            return Ok(Source::File {
                path: path.clone(),
                digest,
                identities: self.identities_for(path)?,
            });
        }
        if let Some(data_dir) = &self.from_data_dir {
            let mut member = self.state.choose_state(data_dir, self.wal_dir.clone())?;
            let first = RepositoryArgs { repo: first_repo.cloned(), config: self.config.clone() };
            member.backups =
                RepositoryBackups::if_named(&first, Some(cluster), &self.identities, spool);
            let member = self.state.bases.add_to(member, &self.identities, spool)?;
            return Ok(Source::DataDir { member, on_loss: crate::loss::on_loss() });
        }
        let connector = Connector::new(context.connection.connect_options()?)?;
        Ok(Source::Live { connector, endpoints: context.connection.endpoints()? })
    }

    /// What decrypts the file; no passphrase is asked for if age has not encrypted it.
    fn identities_for(&self, path: &Path) -> Result<Identities, Failure> {
        let mut head = Vec::new();
        // A file that cannot be read is told of by who reads all of it.
        let _ = std::fs::File::open(path)
            .and_then(|file| file.take(AGE_HEAD_BYTES).read_to_end(&mut head));
        let is_age =
            head.starts_with(b"age-encryption.org/") || head.starts_with(b"-----BEGIN AGE");
        if is_age { self.identities.read() } else { Ok(Identities::none()) }
    }

    /// Options, where flags have the last word.
    fn options(&self, base: Options, targets: &[Target]) -> Options {
        let patience = self.wait.0;
        let include =
            if self.include.is_empty() { base.include.clone() } else { self.include.clone() };
        Options {
            spool_dir: self.spool_dir.clone().unwrap_or_else(|| base.spool_dir.clone()),
            hash_kv: self.hash_kv.map_or(base.hash_kv, Into::into),
            include,
            // Other paths than the configured ones must not replace this host's files.
            discover_files: base.discover_files && self.include.is_empty(),
            include_plain: base.include_plain || self.include_unencrypted,
            known_repositories: known::find_ids(targets),
            terms: Terms { patience, ..Terms::default() },
            ..base
        }
    }

    /// The repositories from the flags, else from the variable, else those of the configured
    /// cluster.
    fn choose_repos(&self, configured: Option<&ClusterSettings>) -> Vec<String> {
        let mut repos = self.repos.clone();
        if repos.is_empty() {
            repos.extend(setting(None, "LIFEBOAT_REPO"));
        }
        match configured {
            Some(cluster) if repos.is_empty() => cluster.repositories.clone(),
            _ => repos,
        }
    }

    fn places(&self, repos: &[String]) -> Result<Vec<ChosenRepository>, Failure> {
        if repos.is_empty() {
            return Err(usage(
                "no repository specified",
                "pass --repo DIR|URL or set LIFEBOAT_REPO; on an etcd host, `lifeboat init` sets a default",
            ));
        }
        let named = RepositoryArgs { repo: None, config: self.config.clone() };
        repos.iter().map(|repo| named.place_of(Some(repo))).collect()
    }
}

pub(crate) fn find_configured_cluster<'c>(
    config: &'c Settings,
    name: &ClusterName,
) -> Result<&'c ClusterSettings, Failure> {
    config.cluster(name).ok_or_else(|| {
        usage(
            format!("the config file has no cluster {name}"),
            "correct --cluster (LIFEBOAT_CLUSTER), or add the cluster to the config file",
        )
    })
}

/// Reports variables that specify other endpoints than the config file, which takes precedence.
fn check_endpoint_variables(cluster: &ClusterSettings) -> Result<(), Failure> {
    fn address(endpoint: &str) -> String {
        let endpoint = endpoint.trim().trim_matches(['"', '\'']).trim_end_matches('/');
        endpoint.split_once("://").map_or(endpoint, |(_, address)| address).replace(['[', ']'], "")
    }
    let is_other = |given: String| {
        !given.is_empty() && cluster.endpoints.iter().all(|known| address(known) != given)
    };
    let differs = |variable: &&str| {
        setting(None, variable).is_some_and(|list| list.split(',').map(address).any(is_other))
    };
    let describe = |variable| {
        format!(
            "{variable} differs from the endpoints of cluster {} in the config file",
            cluster.name
        )
    };
    match ["LIFEBOAT_DISCOVERY_SRV", "LIFEBOAT_ENDPOINTS"].into_iter().find(differs) {
        // Following the variable could store another cluster's data under this cluster's name.
        Some(variable) if default_config::fallback().is_some() => {
            let help = format!(
                "unset {variable}, or pass --repo URL and --cluster NAME to back up another cluster"
            );
            return Err(usage(describe(variable), help));
        }
        Some(variable) => warning!("{}, and is ignored", describe(variable)),
        // Many shell profiles on etcd hosts export this one.
        None if differs(&"ETCDCTL_ENDPOINTS") => {
            info_line!("note: {}, and is ignored", describe("ETCDCTL_ENDPOINTS"));
        }
        None => {}
    }
    Ok(())
}

pub(crate) fn connect_as_configured(
    cluster: &ClusterSettings,
) -> Result<(Connector, Vec<Endpoint>), Failure> {
    check_endpoint_variables(cluster)?;
    settings::connect_to_cluster(cluster).map_err(|error| {
        let message = format!(
            "cannot connect to cluster {} with the settings in the config file",
            cluster.name
        );
        Failure::caused(Exit::Usage, message, &error, "correct the cluster's connection settings")
    })
}
