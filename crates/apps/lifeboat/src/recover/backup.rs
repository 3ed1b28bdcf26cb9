//! Which backup a cluster is brought back from, and how it is read.

use super::{
    args::ClusterArgs,
    next_commands::NextCommands,
    point::resolve_point,
    rescue::{RescueArgs, offer_member_data},
};
use crate::context::flags;
use crate::{
    backups::Show,
    commands::findings::print_finding,
    context::{CommandContext, block_on, join_names},
    encryption_at_rest::EncryptionArgs,
    loss::{on_loss, print_accepted},
    member_data::{FileBackup, RepositoryBackups, refuse_unread_wal},
    report::{Exit, Failure},
    source_args::{
        OpenedSource, PointArg, PointUse, describe_keys, print_notices, refuse_point_operand,
    },
};
use ::backup::{fetch::FetchError, import};
use data_dir::BackupSupply;
use history::RestorePoint;
use hosts::{discover::KnownMembers, spec::ClusterSpec};
use recover::{
    BackupLocation, BackupReader, BackupSource, ChosenBackup, Goal, Original, PlanError,
    PlanRequest, PullSettings, RecoveryOptions, RecoveryPlan, RescueSource, is_snapshot_file,
    select_cluster, select_point,
};
use repository::{ClusterName, Repository, RepositoryError};
use snapshot::{DigestRule, Snapshot, SnapshotError};
use source::{LineChoice, LiveState, RequestedBump, to_unnamed_point};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

mod export_source;
mod repositories;
mod request;
mod secrets;

/// The ways to name a backup.
const WAYS: &str = "pass --backup FILE or --backup REPO (a directory, or a URL such as \
                    s3://backups/etcd), or set `backup: {repo: REPO}` or `backup: {file: FILE}` \
                    in the cluster file; --repo, LIFEBOAT_REPO and --config also select a \
                    repository";

/// The error of a recovery that has no source.
pub(super) fn ask_for_backup() -> Failure {
    Failure::new(Exit::Usage, PlanError::NoSource.to_string(), WAYS)
}

/// Which backup, and how it is read.
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
#[derive(Clone, Debug, clap::Args)]
#[command(args(flags::repository()), args(flags::keys()))]
pub(super) struct BackupArgs {
    /// Snapshot file or repository [default: from the cluster file]
    ///
    /// Repeat it for a cluster with several repositories. Of those that can be read, the one with
    /// the most data is used.
    #[arg(id = "backup", long = "backup", value_name = "FILE|REPO", conflicts_with = "repo")]
    backups: Vec<String>,

    /// The one that is used.
    #[arg(skip)]
    backup: Option<String>,

    /// Point in time: latest, revision:N, time:TIME, mark:NAME, before-delete:KEY,
    /// before:KEY@REVISION or a backup name
    ///
    /// With --from-member: revision:N, time:TIME, before-delete:KEY or before:KEY@REVISION.
    #[arg(long, value_name = "POINT")]
    at: Option<PointArg>,

    /// Cluster name in the repository [default: from the cluster file]
    #[arg(long, value_name = "NAME")]
    backup_cluster: Option<ClusterName>,

    /// Accept a file without a checksum, such as a copied `db`
    #[arg(long)]
    skip_hash_check: bool,

    /// Temporary directory [default: the run's directory]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    /// Add N to the latest known revision; 0 disables it [default: auto]
    #[arg(long, value_name = "N|auto")]
    bump_revision: Option<String>,

    /// Have each host download the backup and build its own data
    ///
    /// The backup is still downloaded and built here, to verify it before anything is stopped and
    /// to compare the result.
    #[arg(long)]
    pull: bool,

    /// File on the hosts with the store's credentials as variables [default: forward the local
    /// ones, without storing them]
    #[arg(long, value_name = "FILE", requires = "pull")]
    pull_env: Option<PathBuf>,

    /// Private key file (age) on the hosts, for --pull
    #[arg(long, value_name = "FILE", requires = "pull")]
    pull_identity: Option<PathBuf>,

    /// Do not start backups on the recovered hosts, as in a rehearsal
    #[arg(long)]
    no_backups: bool,

    /// Start backups on new hosts: this is no rehearsal [default: ask]
    #[arg(long, conflicts_with = "no_backups")]
    original_is_lost: bool,

    /// Left-out hosts that are lost, or whose etcd stays stopped
    #[arg(long, value_name = "HOST,…", value_delimiter = ',')]
    lost_hosts: Vec<String>,

    /// Former members' addresses that another cluster now uses
    #[arg(long, value_name = "HOST,…", value_delimiter = ',')]
    unrelated_hosts: Vec<String>,

    #[command(flatten)]
    encryption: EncryptionArgs,

    #[command(flatten)]
    pub(super) rescue: RescueArgs,
}

/// Finds and reads the backup that the flags and the context select.
#[derive(Clone)]
pub(super) struct BackupSelector {
    pub(super) flags: BackupArgs,
    context: CommandContext,

    /// Set if the backup's keys are not restored by a new run.
    pub(super) usage: Option<PointUse>,

    /// The running cluster, which a run compares the repository with.
    pub(super) live: Option<LiveState>,

    /// Whether the repository was chosen among those of the cluster.
    is_repo_chosen: bool,

    /// Those of several `--backup` that have failed, and are not waited for again.
    unreadable: Vec<String>,
}

/// Adds the member lists of all backups and history.
fn read_member_lists(source: &mut BackupSource) -> Result<(), Failure> {
    let Some(point) = source.point.in_repository() else { return Ok(()) };
    let lists = source.chosen.member_lists.get_or_insert_default();
    if let Err(error) = block_on(async { Ok(lists.read(point).await) })? {
        warning!("cannot search all backups and history for members: {error}");
    }
    Ok(())
}

impl BackupSelector {
    pub(super) fn new(context: &CommandContext, mut flags: BackupArgs) -> Self {
        // A sheet already lists its repositories, so naming one again selects it.
        if let Some((last, earlier)) = flags.backups.split_last()
            && earlier.contains(last)
        {
            flags.backups = vec![last.clone()];
        }
        flags.backup = flags.backups.first().cloned();
        // `--cluster` names the cluster in its file. The repository may have another name for it.
        let context = context.with_cluster(None);
        Self {
            flags,
            context,
            usage: None,
            live: None,
            is_repo_chosen: false,
            unreadable: Vec::new(),
        }
    }

    /// Takes a snapshot file that is in the place of the cluster file, as if --backup named it.
    pub(super) fn take_operand(&mut self, cluster: &mut ClusterArgs) -> Result<(), Failure> {
        self.check_listed()?;
        cluster.spec.iter().try_for_each(|spec| refuse_point_operand(&spec.to_string_lossy()))?;
        let Some(file) = cluster.spec.take_if(|file| is_snapshot_file(file)) else { return Ok(()) };
        if self.is_named() {
            return Err(Failure::new(
                Exit::Usage,
                format!("{} is a snapshot, but --backup or --repo also names one", file.display()),
                "omit one of them",
            ));
        }
        self.flags.backup = Some(file.to_string_lossy().into_owned());
        Ok(())
    }

    pub(super) fn to_reader(&self) -> BackupReader {
        BackupReader {
            spool_dir: self.flags.spool_dir.clone(),
            on_loss: on_loss(),
            notices: print_notices(),
            watch: |bytes| Show::reading(bytes).watcher(),
            on_finding: print_finding,
            on_accepted: print_accepted,
            describe_keys,
        }
    }

    /// The options that these flags set.
    pub(super) fn to_options(&self, cluster: &str) -> RecoveryOptions {
        RecoveryOptions {
            cluster: cluster.to_owned(),
            has_point: self.has_point(),
            has_member: self.flags.rescue.is_requested(),
            original: match (self.flags.original_is_lost, self.flags.no_backups) {
                (true, _) => Some(Original::Lost),
                (_, true) => Some(Original::InService),
                _ => None,
            },
            lost_hosts: self.flags.lost_hosts.clone(),
            unrelated_hosts: self.flags.unrelated_hosts.clone(),
            ..RecoveryOptions::default()
        }
    }

    /// Selects the cluster of a command without a cluster file. The repository is opened only if
    /// nothing else names one, so that a run can resume while the store is down.
    pub(super) fn name_cluster(&mut self, given: Option<&str>) -> Result<String, Failure> {
        let configured = || match &self.context.config.usable_settings()?.clusters[..] {
            [only] if self.flags.backup.is_none() => Some(only.name.to_string()),
            _ => None,
        };
        let given = given.or(self.flags.backup_cluster.as_ref().map(ClusterName::as_str));
        let given = given.or(self.context.clusters.first().map(String::as_str));
        if let Some(name) = given.map(str::to_owned).or_else(configured) {
            self.flags.backup_cluster.get_or_insert(name.parse()?);
            return Ok(name);
        }
        let place = match self.locate_backup(&ClusterSpec::default()) {
            BackupLocation::Repo(repo) => self.context.repository_at(&repo)?,
            BackupLocation::Configured if self.context.has_repository() => {
                self.context.repository()?
            }
            _ => return Ok("etcd".to_owned()),
        };
        let known = block_on(async { Ok(Repository::open(place.store).await?.clusters().await?) })?;
        match &known[..] {
            [only] => Ok(only.to_string()),
            _ => Err(Failure::new(
                Exit::Usage,
                format!("the repository has {} clusters: {}", known.len(), join_names(&known)),
                "select one with --cluster",
            )),
        }
    }

    /// Finds the backup without fetching it.
    pub(super) fn find_backup(&self, spec: &ClusterSpec) -> Result<BackupSource, Failure> {
        match self.locate_backup(spec) {
            BackupLocation::File(file) => match self.repository_point() {
                None | Some(RestorePoint::Latest) => self.open_file(&file),
                Some(at) => Err(Failure::new(
                    Exit::Usage,
                    format!("--at {at} requires a repository, but {} is a file", file.display()),
                    "pass a repository to --backup, or omit --at",
                )),
            },
            BackupLocation::Repo(repo) => self.open_repository(spec, Some(&repo)),
            BackupLocation::Configured => match self.open_repository(spec, None) {
                Err(_) if !self.context.has_repository() => Err(ask_for_backup()),
                opened => opened,
            },
        }
    }

    /// The backups that the log of a member may continue.
    pub(super) fn supply_bases(
        &self,
        plan: &RecoveryPlan,
        folder: &Path,
    ) -> Option<Arc<dyn BackupSupply>> {
        let spool = self.flags.spool_dir.clone().unwrap_or_else(|| folder.to_owned());
        let selected = match self.locate_backup(&plan.spec) {
            BackupLocation::File(file) => {
                return Some(Arc::new(FileBackup {
                    file,
                    identities: self.context.keys.clone(),
                    spool,
                }));
            }
            BackupLocation::Repo(repo) => self.context.with_repo(Some(repo)),
            BackupLocation::Configured => self.context.clone(),
        };
        let cluster =
            plan.other_backup.as_ref().and_then(|backup| backup.cluster.as_ref()?.parse().ok());
        // The host's default repository is not searched unless it holds backups of this cluster.
        if cluster.is_none() && self.context.config.is_fallback() {
            return None;
        }
        RepositoryBackups::if_named(&selected.with_cluster(cluster.as_ref()), &spool)
    }

    /// Which point of the repository the flags ask for.
    fn repository_point(&self) -> Option<&RestorePoint> {
        self.flags.at.as_ref().map(|at| &at.point).filter(|_| !self.flags.rescue.is_requested())
    }

    /// Finds the backup. It may be missing if a member's data can be restored.
    pub(super) fn find_backup_if_needed(
        &mut self,
        spec: &ClusterSpec,
    ) -> Result<Option<BackupSource>, Failure> {
        self.choose_listed(spec)?;
        if self.wants_most_data(spec) {
            if self.locate_backup(spec) == BackupLocation::Configured
                && !self.context.has_repository()
            {
                return Ok(None);
            }
            self.choose_repository(spec)?;
        }
        match (self.find_backup(spec), self.flags.rescue.is_requested()) {
            (Ok(mut source), _) => read_member_lists(&mut source).map(|()| Some(source)),
            (Err(failure), true) => {
                stderr_line!("no backup to compare with: {failure}");
                Ok(None)
            }
            (Err(failure), false) => Err(offer_member_data(failure)),
        }
    }

    /// Whether the user has named no point, no file and no member.
    pub(super) fn wants_most_data(&self, spec: &ClusterSpec) -> bool {
        !self.flags.rescue.is_requested()
            && self.usage.is_none()
            && !matches!(self.locate_backup(spec), BackupLocation::File(_))
            && select_point(self.repository_point(), spec) == Ok(RestorePoint::Latest)
    }

    /// Whether `--at` selects a point other than the latest.
    pub(super) fn has_point(&self) -> bool {
        self.flags.at.as_ref().is_some_and(|at| at.point != RestorePoint::Latest)
    }

    /// Whether a flag names the backup.
    pub(super) fn is_named(&self) -> bool {
        self.flags.backup.is_some() || self.context.repos.has_flag()
    }

    /// Finds the backup that an earlier run has chosen.
    pub(super) fn find_planned_backup(&self, plan: &RecoveryPlan) -> Result<BackupSource, Failure> {
        let as_planned = |mut source: BackupSource| {
            source.chosen = plan.backup.clone();
            source
        };
        let Some(point) = plan.backup.to_fixed_point() else {
            return self.open_file(Path::new(&plan.backup.from)).map(as_planned);
        };
        let flags = BackupArgs {
            at: Some(point.parse().map_err(explain_point)?),
            backup_cluster: plan.backup.cluster.as_deref().map(str::parse).transpose()?,
            ..self.flags.clone()
        };
        let again = Self { flags, usage: self.usage.or(Some(PointUse::Resume)), ..self.clone() };
        let open = |repo: Option<&str>| again.open_repository(&plan.spec, repo).map(as_planned);
        // The repository is opened as it is named now, with its options, or else by the plan's URL.
        // The default config file counts only for a run that was started with a config file.
        let may_use_config = !self.context.config.is_fallback()
            || plan.request.as_ref().is_some_and(|request| request.config.is_some());
        match (self.shared_repository(&plan.spec), self.locate_backup(&plan.spec)) {
            (Some(repo), _) => open(Some(&repo)),
            (None, BackupLocation::Configured) if may_use_config => {
                open(None).or_else(|_| open(Some(plan.repository_url())))
            }
            (None, _) => open(Some(plan.repository_url())),
        }
    }

    /// The backup that the flags name, in the form of the cluster's file.
    pub(super) fn to_spec(&self) -> Option<hosts::spec::BackupSource> {
        let (file, repo) = match self.locate_backup(&ClusterSpec::default()) {
            BackupLocation::File(file) => (Some(file), None),
            BackupLocation::Repo(repo) => (None, Some(repo)),
            BackupLocation::Configured => {
                (None, Some(self.context.repos.flags().first().cloned()?))
            }
        };
        let cluster =
            self.flags.backup_cluster.as_ref().and_then(|name| name.as_str().parse().ok());
        Some(hosts::spec::BackupSource { repo, cluster, at: None, file })
    }

    /// Reads the members from the backup.
    pub(super) fn read_members(
        &self,
        cluster: hosts::spec::ClusterName,
    ) -> Result<KnownMembers, Failure> {
        let spec = ClusterSpec { cluster, ..ClusterSpec::default() };
        let mut source = self.find_backup(&spec)?;
        block_on(async { Ok(source.unpack(&std::env::temp_dir()).await?) })?;
        source.list_members().filter(|known| !known.members.is_empty()).ok_or_else(|| {
            let message = format!("{} has no member list", source.chosen.from);
            Failure::new(Exit::Usage, message, "list the hosts with --discover")
        })
    }

    /// The URL of the repository, if the hosts can use it too.
    fn shared_repository(&self, spec: &ClusterSpec) -> Option<String> {
        match self.locate_backup(spec) {
            BackupLocation::Repo(repo) => Some(repo),
            BackupLocation::Configured
                if !self.context.config.has_flag() && !self.context.config.is_fallback() =>
            {
                self.context.repos.flags().first().cloned()
            }
            _ => None,
        }
    }

    /// The settings with which the hosts fetch the backup by themselves, if they are to do so.
    pub(super) fn pull_settings(
        &self,
        spec: &ClusterSpec,
    ) -> Result<Option<PullSettings>, Failure> {
        if !self.flags.pull {
            return Ok(None);
        }
        let (env_file, identity) = (self.flags.pull_env.clone(), self.flags.pull_identity.clone());
        match self.shared_repository(spec).filter(|repo| repo.contains("://")) {
            Some(repo) => {
                // The hosts have no copy of the AWS profile.
                let lookup = |name: &str| self.context.variables.text(name);
                let repo =
                    setup::add_options(&repo, &stores::options_from_profile(&repo, false, &lookup));
                let known = stores::portable_credential_variables(&repo).iter();
                let set = known.filter(|name| {
                    env_file.is_none() && self.context.variables.get(name).is_some()
                });
                let variables = set.map(|name| (*name).to_owned()).collect();
                Ok(Some(PullSettings { repo, env_file, variables, identity }))
            }
            None => Err(Failure::new(
                Exit::Usage,
                "--pull requires a repository that the hosts can reach",
                "specify the repository by URL: --backup s3://BUCKET/PREFIX",
            )),
        }
    }

    fn locate_backup(&self, spec: &ClusterSpec) -> BackupLocation {
        let has_settings = self.context.repos.has_flag() || self.context.config.has_flag();
        BackupLocation::select(self.flags.backup.as_deref(), has_settings, spec)
    }

    fn open_file(&self, file: &Path) -> Result<BackupSource, Failure> {
        let absolute = std::path::absolute(file)?;
        let found = std::fs::metadata(&absolute).map_err(|error| {
            let help = "pass a snapshot file or a repository to --backup";
            Failure::new(Exit::Failed, format!("cannot read {}: {error}", file.display()), help)
        })?;
        if !found.is_file() {
            let what = if found.is_dir() { "is a directory" } else { "is a special file" };
            return Err(Failure::new(
                Exit::Failed,
                format!("{} {what}, not a snapshot", file.display()),
                "if the directory is a repository, pass it to --backup or set `backup.repo` in the cluster file",
            ));
        }
        refuse_unread_wal(file)?;
        let is_wrapped = import::is_wrapped(&absolute).map_err(FetchError::from)?;
        let chosen = ChosenBackup::of_file(&absolute, &found, is_wrapped)?;
        let rule = if self.flags.skip_hash_check { DigestRule::Skip } else { DigestRule::Required };
        // A dry run does not verify the file, but must not accept one that the run rejects at once.
        let lacks_digest =
            || Snapshot::open(&absolute).is_ok_and(|file| file.stored_digest().is_none());
        if !is_wrapped && !self.flags.skip_hash_check && lacks_digest() {
            return Err(SnapshotError::NoDigest { path: absolute }.into());
        }
        Ok(BackupSource::of_file(
            chosen,
            absolute,
            self.context.keys.read()?,
            rule,
            self.to_reader(),
        ))
    }

    fn open_repository(
        &self,
        spec: &ClusterSpec,
        repo: Option<&str>,
    ) -> Result<BackupSource, Failure> {
        let place = match repo {
            Some(repo) => self.context.repository_at(repo)?,
            None => self.context.repository()?,
        };
        let at = select_point(self.repository_point(), spec).map_err(explain_point)?;
        let cluster = block_on(async {
            let repository = match Repository::open(place.store.clone()).await {
                Err(RepositoryError::NotARepository { url, view: None }) => {
                    return Err(Failure::new(
                        Exit::Failed,
                        format!("{url} is not a repository: lifeboat.json was not found"),
                        "pass a snapshot file, or the directory or URL of a repository, to --backup",
                    ));
                }
                opened => opened?,
            };
            let known = repository.clusters().await?;
            let name = select_cluster(self.flags.backup_cluster.as_ref(), spec, &known)?;
            // Nobody chose this repository, so its only cluster may be unrelated.
            let is_named = spec.cluster != hosts::spec::ClusterName::default();
            if name.is_none() && is_named && self.context.config.is_fallback() {
                return Err(Failure::new(
                    Exit::Usage,
                    format!(
                        "{}, this host's repository, has no backups of cluster {}; it has: {}",
                        repository.store().url(),
                        spec.cluster,
                        join_names(&known)
                    ),
                    "pass --backup FILE or --backup REPO, or --backup-cluster NAME if the \
                     cluster has another name in this repository",
                ));
            }
            Ok(name)
        })?;
        let selected = self.context.with_cluster(cluster.as_ref());
        // The run's folder does not exist yet, and nothing is unpacked to choose a point.
        let mut source = OpenedSource::repository(&selected, place, at, std::env::temp_dir())?;
        (source.lines, source.usage) = match self.flags.rescue.is_requested() {
            true => (LineChoice::Current, PointUse::Consult),
            false => (LineChoice::BeforeOutage, self.usage.unwrap_or(PointUse::Compare)),
        };
        if source.usage == PointUse::Compare {
            source.live.clone_from(&self.live);
            source.elsewhere = self.find_other_places(cluster.as_ref());
        }
        let point = block_on(resolve_point(source.with_keyring(self.flags.encryption.load()?)))?;
        Ok(BackupSource::of_point(point, self.to_reader()))
    }

    /// The margin by which the revision is raised.
    fn bump_margin(&self) -> Result<u64, Failure> {
        let text = self.flags.bump_revision.as_deref().unwrap_or("auto");
        text.parse().map(RequestedBump::amount).map_err(|_| {
            let message = format!("--bump-revision: {text:?} is neither a number nor `auto`");
            Failure::new(Exit::Usage, message, "pass a number; 0 keeps the revision unchanged")
        })
    }

    /// What the flags ask the planner for.
    pub(super) fn to_plan_request(&self, spec: &ClusterSpec) -> Result<PlanRequest, Failure> {
        // A faulty file must be reported before etcd is stopped.
        self.flags.encryption.load()?;
        let config = self.flags.encryption.encryption_config.as_ref();
        let goal = match self.flags.rescue.from_member.clone() {
            None if self.wants_most_data(spec) => Goal::MostData,
            None => Goal::Backup,
            Some(member) => Goal::MemberData(
                member,
                RescueSource {
                    db_only: self.flags.rescue.db_only,
                    at: self
                        .flags
                        .at
                        .as_ref()
                        .map_or(Ok(None), |at| to_unnamed_point(&at.point))?,
                    salvage: self.flags.rescue.salvage,
                    encryption_config: config.and_then(|path| std::path::absolute(path).ok()),
                    ..RescueSource::default()
                },
            ),
        };
        Ok(PlanRequest {
            on_loss: on_loss(),
            goal,
            margin: self.bump_margin()?,
            pull: self.pull_settings(spec)?,
            source: Some(self.to_request(spec)),
            ..PlanRequest::default()
        })
    }

    /// Refuses to continue a run with another backup, or other data, than it was begun with.
    pub(super) fn check_same_source(
        &self,
        plan: &RecoveryPlan,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        self.flags.rescue.check_same_source(plan, next)?;
        self.check_same_request(plan, next)?;
        if !self.is_named() || self.flags.rescue.is_requested() {
            return Ok(());
        }
        // No point is looked for: its mark may be gone by now, and `latest` has moved.
        let from = match self.locate_backup(&plan.spec) {
            BackupLocation::File(file) => match self.open_file(&file)?.chosen {
                now if plan.is_file_replaced(&now) => "the file that has replaced it".to_owned(),
                now => now.from,
            },
            BackupLocation::Repo(repo) => self.context.repository_at(&repo)?.store.url().to_owned(),
            BackupLocation::Configured => self.context.repository()?.store.url().to_owned(),
        };
        if from == plan.backup.from || plan.is_source_chosen() && from == plan.stored_backup().from
        {
            return Ok(());
        }
        Err(Failure::new(
            Exit::Refused,
            format!("run {} was started with {}, not {from}", plan.run, plan.backup.from),
            format!(
                "to use a different backup, roll the run back first: {}",
                next.rollback(&plan.run)
            ),
        ))
    }
}

fn explain_point(error: units::InvalidPoint) -> Failure {
    let help = "correct backup.at in the cluster file, or pass --at";
    Failure::new(Exit::Usage, error.to_string(), help)
}
