//! `backup`: one verified backup into one repository or several.

mod made;

use super::{encoding::EncodingArgs, known};
use crate::context::flags;
use crate::{
    context::{CommandContext, Setting, ask_for_repository, block_on, find_configured_cluster},
    interrupt::Interrupt,
    loss::on_loss,
    member_data::{RepositoryBackups, StateArgs, refuse_unread_wal},
    report::Failure,
};
use advice::OnLoss;
use backup::{HashKvPolicy, Job, Options, Source, Target};
use codec::{Identities, Recipients};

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
#[command(verbatim_doc_comment)]
#[command(args(selection_flags()), args(flags::keys_of_writer()))]
pub(crate) struct BackupArgs {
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
    state: StateArgs,
}

fn selection_flags() -> [clap::Arg; 3] {
    let repo = flags::repo().action(clap::ArgAction::Append);
    let config =
        flags::config().help("Back up the clusters in this config file [env: LIFEBOAT_CONFIG]");
    [
        flags::with_details(
            repo.help("Repository directory or URL; repeatable [env: LIFEBOAT_REPO]"),
            "If one repository fails, the others still get the backup and the exit code is not 0.",
        ),
        flags::with_details(
            config,
            "With --repo NAME, only to that repository of the file. Without a repository URL or \
             path, the default is /etc/lifeboat/lifeboat.yaml.",
        ),
        flags::clusters().help("Cluster name in the repository [default with a config file: all] [env: LIFEBOAT_CLUSTER]"),
    ]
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
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let jobs = match context.config.settings()? {
            Some(config) if self.is_by_config() => self.configured_jobs(context, config)?,
            config => vec![self.job(context, config)?],
        };
        let interrupt = Interrupt::watch()?;
        block_on(made::make_backups(context, &jobs, &interrupt))
    }

    /// The backup that another command takes first. `encoding` and `source` are used unless the config
    /// file has the cluster and the repository.
    pub(crate) fn default_job(
        context: &CommandContext,
        cluster: &ClusterName,
        encoding: Option<&EncodingArgs>,
        source: impl FnOnce() -> Result<Source, Failure>,
    ) -> Result<Job, Failure> {
        use clap::{Args, FromArgMatches};
        // A scheduled backup may be running.
        let defaults =
            Self::augment_args(clap::Command::new("")).get_matches_from(["", "--wait=300s"]);
        let args = Self::from_arg_matches(&defaults).expect("the arguments are valid");
        let config = context.config.settings()?;
        let repos = context.repos.flags();
        if let Some(config) = config
            && let Some(configured) = config.cluster(cluster)
            && repos.iter().all(|repo| configured.repositories.contains(repo))
        {
            return args.configured_job(context, config, configured, repos, false);
        }
        let targets = vec![
            encoding.unwrap_or(&args.encoding).make_target(context.only_repository()?, false)?,
        ];
        let options = Options { spool_dir: settings::spool_folder(config), ..Options::default() };
        let options = args.options(options, &targets);
        Ok(Job { cluster: cluster.clone(), source: source()?, targets, options })
    }

    /// The backup that the flags describe.
    ///
    /// A file of settings, if there is one, still says what its names of repositories mean.
    fn job(&self, context: &CommandContext, config: Option<&Settings>) -> Result<Job, Failure> {
        let cluster = match context.clusters.all() {
            [] | [_] => context.cluster_name()?,
            _ => {
                return Err(Failure::usage(
                    "backing up multiple clusters requires a config file",
                    "run the command once per cluster, or pass --config FILE",
                ));
            }
        };
        let configured = config.and_then(|config| config.cluster(&cluster));
        let repos = match (context.repos.all(), configured) {
            ([], Some(configured)) => &configured.repositories,
            (named, _) => named,
        };
        if repos.is_empty() {
            return Err(ask_for_repository());
        }
        let places = repos.iter().map(|repo| context.find_repository(Some(repo)));
        let mut places: Vec<_> = places.collect::<Result<_, _>>()?;
        let mut seen = BTreeSet::new();
        places.retain(|place| seen.insert(place.name.clone()));
        let targets: Vec<_> = places
            .into_iter()
            .map(|place| self.encoding.make_target(place, self.unencrypted))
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
        if config.is_watching() {
            return Err(Failure::usage(
                "the config file has no `clusters`, so this host takes no backups",
                "run the command on one of the cluster's hosts",
            ));
        }
        if self.encoding.is_given() || context.connection.names_endpoints() {
            return Err(Failure::usage(
                "endpoint and storage flags cannot be combined with a config file",
                "omit --endpoints, --recipient, --level and --bandwidth-limit, or pass --repo URL without --config (LIFEBOAT_CONFIG)",
            ));
        }
        if let Some(flag) = context.connection.find_option_flag() {
            warning!("{flag} is ignored: the config file sets how to connect");
        }
        let names = select(context, &context.clusters).iter().map(|name| name.parse());
        let clusters: Vec<ClusterName> = names.collect::<Result<_, _>>()?;
        for name in &clusters {
            find_configured_cluster(config, name)?;
        }
        if clusters.is_empty()
            && let Some(name) = context.clusters.first()
            && config.clusters.iter().any(|cluster| cluster.name.as_str() != name)
        {
            warning!("LIFEBOAT_CLUSTER is ignored with --config; pass --cluster");
        }
        let repos = select(context, &context.repos);
        let meant = |c: &&ClusterSettings| clusters.is_empty() || clusters.contains(&c.name);
        config
            .clusters
            .iter()
            .filter(meant)
            .map(|cluster| self.configured_job(context, config, cluster, repos, true))
            .collect()
    }

    fn configured_job(
        &self,
        context: &CommandContext,
        config: &Settings,
        cluster: &ClusterSettings,
        repos: &[String],
        may_read_volume: bool,
    ) -> Result<Job, Failure> {
        let meant = |name: &&String| repos.is_empty() || repos.contains(name);
        let mut targets = Vec::new();
        for name in cluster.repositories.iter().filter(meant) {
            let named = config.repository(name).expect("the config file was checked");
            let place = context.configured_repository(named)?;
            let mut encoding =
                place.settings.as_ref().map(|it| it.encoding.clone()).unwrap_or_default();
            if self.unencrypted && config.omits_recipients(named) {
                encoding.recipients = Recipients::none();
            }
            targets.push(place.into_target(encoding, self.unencrypted)?);
        }
        if targets.is_empty() {
            let message =
                format!("cluster {} has no such repository in the config file", cluster.name);
            return Err(Failure::usage(
                message,
                "pass one of the cluster's repositories with --repo, or omit --repo",
            ));
        }
        let (connector, endpoints) = context.connect_as_configured(cluster)?;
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
                identities: read_identities_for(context, path)?,
            });
        }
        if let Some(data_dir) = &self.from_data_dir {
            let mut member = self.state.choose_state(data_dir, self.wal_dir.clone())?;
            let first = context.with_repo(first_repo.cloned()).with_cluster(Some(cluster));
            member.backups = RepositoryBackups::if_named(&first, spool);
            let member = self.state.bases.add_to(member, &context.keys, spool)?;
            return Ok(Source::DataDir { member, on_loss: crate::loss::on_loss() });
        }
        let (connector, endpoints) = context.connect_by_flags()?;
        Ok(Source::Live { connector, endpoints })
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
}

/// With a config file that the user has named, only flags narrow the backups down.
fn select<'a>(context: &CommandContext, setting: &'a Setting<String>) -> &'a [String] {
    if context.config.is_fallback() { setting.all() } else { setting.flags() }
}

/// What decrypts the file; no passphrase is asked for if age has not encrypted it.
fn read_identities_for(context: &CommandContext, path: &Path) -> Result<Identities, Failure> {
    let mut head = Vec::new();
    // The import reports a file that cannot be read.
    let _ =
        std::fs::File::open(path).and_then(|file| file.take(AGE_HEAD_BYTES).read_to_end(&mut head));
    let is_age = head.starts_with(b"age-encryption.org/") || head.starts_with(b"-----BEGIN AGE");
    if is_age { context.keys.read() } else { Ok(Identities::none()) }
}
