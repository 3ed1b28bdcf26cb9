//! Flags that all commands of the repository share.

#[cfg(feature = "operator")]
use super::backup_store::BackupStoreUrl;
use super::encoding::usage;
use crate::{
    default_config,
    permissions::find_denied_path,
    report::{self, Exit, Failure},
    selection::suggest,
};
use codec::{Identities, SecretString, TagKeys, TagPolicy};
use jiff::Timestamp;
use repository::{ClusterName, Manifest, Repository, listing::Target};
use settings::{DEFAULT_FILE, RepositoryAccess, RepositorySettings, Settings, SettingsError};
use std::{
    io::{self, IsTerminal},
    ops::Range,
    path::{Path, PathBuf},
    sync::OnceLock,
};
use stores::{Store, StoreOptions, WhileWaiting};
use units::Moment;

/// Set on each argument, as a heading of the whole struct would go on to the arguments after it.
const HEADING: &str = "Repository";

/// Where backups lie, and the keys to them
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct RepositoryArgs {
    /// Repository: a directory, a URL, or a name from the config file [env: LIFEBOAT_REPO]
    ///
    /// file:///PATH, s3://BUCKET/PREFIX, gcs://BUCKET/PREFIX, azblob://CONTAINER/PREFIX or
    /// oss://BUCKET/PREFIX. Options go in the query string, as in
    /// `s3://backups/etcd?endpoint=https://s3.example.com&region=eu-1`; see
    /// docs/backup/storage-backends.md. Credentials come from the provider's standard locations,
    /// never from the URL.
    ///
    /// k8s://NAMESPACE/NAME uses the location, credentials and key of that BackupStore, through
    /// your kubeconfig.
    #[arg(long, help_heading = HEADING, value_name = "URL")]
    pub(crate) repo: Option<String>,

    /// Config file that defines clusters and repositories [env: LIFEBOAT_CONFIG]
    ///
    /// Without a repository URL or path, the default is /etc/lifeboat/lifeboat.yaml.
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

/// The keys that read encrypted backups
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct IdentityArgs {
    /// Private key file (age) for encrypted backups [env: LIFEBOAT_IDENTITY]
    ///
    /// It also authenticates them. Without recipients, new backups and history are encrypted to it.
    /// If the file has a passphrase, it is read from --passphrase-file, LIFEBOAT_PASSPHRASE or a
    /// terminal prompt.
    #[arg(long = "identity", help_heading = HEADING, value_name = "FILE")]
    pub(crate) identities: Vec<PathBuf>,

    /// Passphrase file for --identity [env: LIFEBOAT_PASSPHRASE_FILE]
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,

    /// Use backups and history that are not authenticated
    #[arg(long, help_heading = HEADING)]
    pub(crate) allow_unauthenticated: bool,

    /// A file may be a pipe or have a passphrase, so it is read only once.
    #[arg(skip)]
    cached: OnceLock<Identities>,
}

/// Which backups are meant
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BackupFilter {
    /// Cluster name; repeatable [default: all] [env: LIFEBOAT_CLUSTER]
    #[arg(long = "cluster", value_name = "NAME")]
    pub(crate) clusters: Vec<ClusterName>,

    /// Only backups started at or after TIME, such as 2026-11-22, 'yesterday 14:00' or 7d
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Moment>,

    /// Only backups started before TIME
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<Moment>,
}

/// A repository, and what messages call it.
pub(crate) struct ChosenRepository {
    pub(crate) name: String,
    pub(crate) store: Store,
    /// What the config file or its BackupStore says of it.
    pub(crate) settings: Option<RepositoryAccess>,
    keys: Option<KeySource>,
}

/// What names a repository's identities. They are read only when needed.
enum KeySource {
    Config(Box<RepositorySettings>),
    #[cfg(feature = "operator")]
    BackupStore(BackupStoreUrl),
}

impl RepositoryArgs {
    /// Whether a flag or a variable names a repository, or there is a config file.
    pub(crate) fn is_given(&self) -> bool {
        find_settings_file(self.config.as_deref()).is_some()
            || setting(self.repo.as_deref(), "LIFEBOAT_REPO").is_some()
    }

    /// The repository that is meant.
    pub(crate) fn place(&self) -> Result<ChosenRepository, Failure> {
        self.place_of(setting(self.repo.as_deref(), "LIFEBOAT_REPO").as_deref())
    }

    /// The same, as a repository that is there already.
    pub(crate) async fn open(&self) -> Result<Repository, Failure> {
        self.place()?.open(&IdentityArgs::default()).await
    }

    /// The repository of a URL, or of a name in the config file; the file's only one if nothing is said.
    pub(crate) fn place_of(&self, repo: Option<&str>) -> Result<ChosenRepository, Failure> {
        let config = load_settings(self.config.as_deref())?;
        let named = match (&config, repo) {
            (Some(config), Some(repo)) => {
                let named = config.repository(repo);
                // A plain word is a name that was mistyped, not a folder that is to be made here.
                if named.is_none() && !repo.contains(['/', '.']) {
                    return Err(unknown_repository(repo, &config.repositories));
                }
                named
            }
            (Some(config), None) => match config.repositories.as_slice() {
                [only] => Some(only),
                several => return Err(ask_which_repository(several)),
            },
            (None, _) => None,
        };
        match (named, repo) {
            (Some(named), _) => open_configured(named),
            (None, Some(repo)) => {
                let mut sections = config.iter().flat_map(|config| &config.repositories);
                let section = sections.find(|it| default_config::is_at(it, repo));
                section.and_then(open_with_keys).map_or_else(|| place(repo), Ok)
            }
            (None, None) => Err(usage(
                "no repository specified",
                "pass --repo DIR|URL or set LIFEBOAT_REPO; on an etcd host, `lifeboat init` sets a default",
            )),
        }
    }
}

impl ChosenRepository {
    /// Opens the repository, with the keys that authenticate its data.
    pub(crate) async fn open(&self, args: &IdentityArgs) -> Result<Repository, Failure> {
        let keys = self.tag_keys(args)?;
        Ok(Repository::open(self.store.clone()).await?.with_keys(&keys))
    }

    /// The keys that tag and authenticate its data. Listing and writing need no private key, so
    /// only one that the user has named must be readable.
    pub(crate) fn tag_keys(&self, args: &IdentityArgs) -> Result<TagKeys, Failure> {
        let mut keys =
            self.settings.as_ref().map(|it| it.encoding.tag_keys.clone()).unwrap_or_default();
        match self.configured_identities(args) {
            Err(failure) if !args.identities.is_empty() => return Err(failure),
            identities => keys.extend(&TagKeys::of(&identities.unwrap_or_default())),
        }
        if let Some(KeySource::Config(section)) = &self.keys {
            keys.extend(&section.read_tag_keys(&keys)?);
        }
        if let Some(file) = setting(None, "LIFEBOAT_WRITER_KEY") {
            keys.extend(&TagKeys::read_file(file.as_ref())?);
        }
        Ok(keys)
    }

    /// What decrypts that backup: what the flags name, else what the config file does. Nothing is read, and no
    /// passphrase asked for, if it is not encrypted.
    pub(crate) fn identities(
        &self,
        args: &IdentityArgs,
        manifest: &Manifest,
    ) -> Result<Identities, Failure> {
        match manifest.encryption {
            Some(_) => self.configured_identities(args),
            None => Ok(Identities::none()),
        }
    }

    /// What decrypts any of its backups.
    pub(crate) fn configured_identities(&self, args: &IdentityArgs) -> Result<Identities, Failure> {
        let mut identities = args.read()?;
        identities.extend(&self.read_own_identities(identities.is_empty())?);
        Ok(identities)
    }

    fn read_own_identities(&self, are_needed: bool) -> Result<Identities, Failure> {
        match self.keys.as_ref().filter(|_| are_needed) {
            #[cfg(feature = "operator")]
            Some(KeySource::BackupStore(store)) => store.read_identities(),
            Some(KeySource::Config(section)) => {
                settings::read_identities(section).map_err(|error| {
                    let message = format!("cannot read the identities of repository {}", self.name);
                    let help = "pass the private key with --identity FILE, or correct \
                                `identities` in the config file";
                    Failure::caused(Exit::Usage, message, &error, help)
                })
            }
            None => Ok(Identities::none()),
        }
    }

    /// The same for several: what decrypts the first that is encrypted decrypts all.
    pub(crate) fn identities_of<'m>(
        &self,
        args: &IdentityArgs,
        manifests: impl IntoIterator<Item = &'m Manifest>,
    ) -> Result<Identities, Failure> {
        let encrypted = manifests.into_iter().find(|manifest| manifest.encryption.is_some());
        encrypted.map_or_else(|| Ok(Identities::none()), |manifest| self.identities(args, manifest))
    }
}

/// The path of the config file: from the flag, else from its variable, else the host's default.
pub(crate) fn find_settings_file(flag: Option<&Path>) -> Option<PathBuf> {
    let variable = || setting(None, "LIFEBOAT_CONFIG").map(PathBuf::from);
    flag.map(Path::to_owned).or_else(variable).or_else(default_config::fallback)
}

/// The config file, if there is one. None of the files that it names is read.
pub(crate) fn load_settings(flag: Option<&Path>) -> Result<Option<Settings>, Failure> {
    let Some(file) = find_settings_file(flag) else { return Ok(None) };
    Settings::load(&file).map(Some).map_err(|error| match error {
        SettingsError::Read { .. } => error.into(),
        // The user may not know that the default file is read.
        _ => {
            let message = format!("cannot use {}", file.display());
            Failure::caused(Exit::Usage, message, &error, report::help(&error))
        }
    })
}

/// The default config file, if the command falls back to it.
pub(super) fn load_fallback_settings() -> Result<Option<Settings>, Failure> {
    default_config::fallback().map_or(Ok(None), |file| load_settings(Some(&file)))
}

/// A repository of the config file.
pub(crate) fn open_configured(
    repository: &RepositorySettings,
) -> Result<ChosenRepository, Failure> {
    let opened = RepositoryAccess::open_without_identities(repository, report_waiting());
    let opened = opened.map_err(|error| {
        let message = format!("cannot use repository {} from the config file", repository.name);
        Failure::caused(
            Exit::Usage,
            message,
            &error,
            "correct its settings, or use sudo if its files are not readable",
        )
    })?;
    suggest_sudo(repository);
    Ok(ChosenRepository {
        name: repository.name.clone(),
        store: opened.store.clone(),
        settings: Some(opened),
        keys: Some(KeySource::Config(repository.clone().into())),
    })
}

/// Warns a user who can read the service's config file, but not its backups or its credentials.
fn suggest_sudo(repository: &RepositorySettings) {
    if let Some(path) = find_denied_path(&repository.url, Some(repository)) {
        stderr_line!("note: no permission to read {}; run the command with sudo", path.display());
    }
}

fn ask_which_repository(several: &[RepositorySettings]) -> Failure {
    let names: Vec<_> = several.iter().map(|repository| repository.name.as_str()).collect();
    usage(
        format!("the config file defines several repositories: {}", names.join(", ")),
        "select one with --repo",
    )
}

fn unknown_repository(repo: &str, known: &[RepositorySettings]) -> Failure {
    let known: Vec<_> = known.iter().map(|repository| repository.name.as_str()).collect();
    usage(
        format!("the config file has no repository {repo}; it has: {}", known.join(", ")),
        format!("correct the name, or write ./{repo} for a local directory"),
    )
}

/// Opens a configured repository that was named by its URL. It keeps the credentials and the keys
/// that this user can read, but no other setting.
fn open_with_keys(section: &RepositorySettings) -> Option<ChosenRepository> {
    let store = RepositoryAccess::open_without_identities(section, report_waiting()).ok()?.store;
    let has_keys = section.identities.iter().all(|file| std::fs::File::open(file).is_ok());
    let keys = has_keys.then(|| KeySource::Config(section.clone().into()));
    Some(ChosenRepository { name: store.url().to_owned(), store, settings: None, keys })
}

/// The repository of a URL.
pub(crate) fn place(repo: &str) -> Result<ChosenRepository, Failure> {
    #[cfg(feature = "operator")]
    if repo.starts_with(crate::selection::BACKUP_STORE_SCHEME) {
        let url = BackupStoreUrl::parse(repo)?;
        let access = url.open()?;
        return Ok(ChosenRepository {
            name: access.store.url().to_owned(),
            store: access.store.clone(),
            settings: Some(access),
            keys: Some(KeySource::BackupStore(url)),
        });
    }
    if let Some(chosen) = default_config::find_by_url(repo).as_ref().and_then(open_with_keys) {
        return Ok(chosen);
    }
    let options = StoreOptions { while_waiting: report_waiting(), ..StoreOptions::default() };
    let store = Store::open(repo, &options)?;
    Ok(ChosenRepository { name: store.url().to_owned(), store, settings: None, keys: None })
}

/// Says that a store is waited for.
pub(crate) fn report_waiting() -> WhileWaiting {
    WhileWaiting::tell(|waiting| stderr_line!("{waiting}"))
}

/// A setting from its flag, else from its variable; an empty variable counts as unset.
pub(crate) fn setting(flag: Option<&str>, variable: &str) -> Option<String> {
    flag.map(str::to_owned)
        .or_else(|| std::env::var(variable).ok().filter(|value| !value.is_empty()))
}

/// Where temporary files go. The configured spool is a preference: it may be gone, or belong to the
/// service.
pub(crate) fn spool_dir(
    flag: Option<&PathBuf>,
    repository: &RepositoryArgs,
) -> Result<PathBuf, Failure> {
    let config = match load_settings(repository.config.as_deref()) {
        // A command that needs the default file reports its errors when it opens the repository.
        Err(_) if default_config::fallback().is_some() => None,
        config => config?,
    };
    let is_usable = |spool: &PathBuf| tempfile::tempfile_in(spool).is_ok();
    let config = config.filter(|config| config.spool.as_ref().is_some_and(is_usable));
    Ok(flag.cloned().unwrap_or_else(|| settings::spool_folder(config.as_ref())))
}

impl IdentityArgs {
    /// One key file, with the passphrase from the environment or the terminal.
    pub(crate) fn of_file(file: PathBuf) -> Self {
        Self { identities: vec![file], ..Self::default() }
    }

    /// Hides the flag that [`Self::require_check`] rejects.
    pub(crate) fn hide_for_writer(flag: clap::Arg) -> clap::Arg {
        if flag.get_id() == "allow_unauthenticated" { flag.hide(true) } else { flag }
    }

    /// Rejects `--allow-unauthenticated`, with which a command would write data without tags.
    pub(crate) fn require_check(&self) -> Result<(), Failure> {
        if !self.allow_unauthenticated {
            return Ok(());
        }
        let message = "--allow-unauthenticated cannot be used with a command that writes backups";
        let help = "omit it; `lifeboat confirm --unauthenticated` accepts such data permanently";
        Err(Failure::new(Exit::Usage, message, help))
    }

    /// Reads the identities; may ask for a passphrase on the terminal.
    pub(crate) fn read(&self) -> Result<Identities, Failure> {
        if let Some(identities) = self.cached.get() {
            return Ok(identities.clone());
        }
        let mut files = self.identities.clone();
        if files.is_empty() {
            files.extend(setting(None, "LIFEBOAT_IDENTITY").map(PathBuf::from));
        }
        let mut identities = Identities::none();
        for file in files {
            identities.add_file(&file, |path| self.passphrase(path))?;
        }
        if self.allow_unauthenticated {
            identities.set_tag_policy(TagPolicy::Ignore);
        } else if setting(None, "LIFEBOAT_REQUIRE_AUTHENTICATION").is_some() {
            identities.set_tag_policy(TagPolicy::Require);
        }
        Ok(self.cached.get_or_init(|| identities).clone())
    }

    fn passphrase(&self, identity: &Path) -> io::Result<SecretString> {
        let file = self.passphrase_file.clone();
        if let Some(file) =
            file.or_else(|| setting(None, "LIFEBOAT_PASSPHRASE_FILE").map(PathBuf::from))
        {
            return Ok(userfile::Secret::read(&file)?.into());
        }
        if let Some(passphrase) = setting(None, "LIFEBOAT_PASSPHRASE") {
            return Ok(passphrase.into());
        }
        if !io::stdin().is_terminal() {
            return Err(io::Error::other("no terminal is available for a passphrase prompt"));
        }
        rpassword::prompt_password(format!("Passphrase for {}: ", identity.display()))
            .map(SecretString::from)
    }
}

impl BackupFilter {
    /// The clusters that were named, else those of the default config file, else all.
    pub(crate) async fn clusters(
        &self,
        repository: &Repository,
    ) -> Result<Vec<ClusterName>, Failure> {
        let stored = self.named_or_stored_clusters(repository).await?;
        if self.names_clusters() {
            return Ok(stored);
        }
        let own = select_own_clusters(repository, &stored)?;
        for other in stored.iter().filter(|name| !own.contains(name)) {
            note_skipped(other, "it is not");
        }
        Ok(own)
    }

    /// Whether a flag or the variable names a cluster.
    pub(super) fn names_clusters(&self) -> bool {
        !self.clusters.is_empty() || setting(None, "LIFEBOAT_CLUSTER").is_some()
    }

    /// The clusters that were named, else all in the repository.
    pub(super) async fn named_or_stored_clusters(
        &self,
        repository: &Repository,
    ) -> Result<Vec<ClusterName>, Failure> {
        let known = repository.clusters().await?;
        let mut named = self.clusters.clone();
        if named.is_empty() {
            named.extend(read_cluster_setting()?);
        }
        if named.is_empty() {
            if known.is_empty() {
                warn_if_hidden(repository, None).await;
            }
            return Ok(known);
        }
        match named.iter().find(|name| !known.contains(name)) {
            Some(unknown) => Err(no_such_cluster(repository, unknown, &known).await),
            None => Ok(named),
        }
    }

    /// Whether a backup of that time is meant.
    pub(crate) fn covers(&self, started: Timestamp) -> bool {
        self.period().is_none_or(|period| period.contains(&started))
    }

    /// The period that the flags specify, if any does.
    pub(super) fn period(&self) -> Option<Range<Timestamp>> {
        self.since.or(self.until)?;
        Some(
            self.since.map_or(Timestamp::MIN, |it| it.0)
                ..self.until.map_or(Timestamp::MAX, |it| it.0),
        )
    }
}

/// Selects the stored clusters that a command may use without `--cluster`. A repository can be
/// shared, so under the default config file these are only the clusters that it defines.
fn select_own_clusters(
    repository: &Repository,
    stored: &[ClusterName],
) -> Result<Vec<ClusterName>, Failure> {
    let Some(config) = load_fallback_settings()? else { return Ok(stored.to_vec()) };
    let own: Vec<_> =
        stored.iter().filter(|name| config.cluster(name).is_some()).cloned().collect();
    if own.is_empty() && !stored.is_empty() {
        let (url, stored) = (repository.store().url(), join_names(stored));
        return Err(Failure::new(
            Exit::Failed,
            format!("{url} has no backups of a cluster in {DEFAULT_FILE}; it has: {stored}"),
            suggest("create one with `lifeboat backup`, or select another cluster with --cluster"),
        ));
    }
    Ok(own)
}

/// Reports a cluster that the default config file excludes.
pub(super) fn note_skipped(cluster: &ClusterName, reason: &str) {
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

/// The cluster that the environment names.
pub(crate) fn read_cluster_setting() -> Result<Option<ClusterName>, Failure> {
    Ok(setting(None, "LIFEBOAT_CLUSTER").map(|name| name.parse()).transpose()?)
}

/// The name under which a cluster is written, by its flag or the environment, or as the only
/// cluster of the config file.
pub(crate) fn require_cluster_name(
    flag: Option<&ClusterName>,
    config: Option<&Settings>,
) -> Result<ClusterName, Failure> {
    let only = config.and_then(|config| match config.clusters.as_slice() {
        [only] => Some(only.name.clone()),
        _ => None,
    });
    let name = flag.map_or_else(read_cluster_setting, |name| Ok(Some(name.clone())))?;
    name.or(only).ok_or_else(|| {
        usage("no cluster name specified", "pass --cluster NAME, the name in the repository")
    })
}

/// Explains missing or damaged backups, if a versioned bucket has deleted or overwritten objects.
pub(super) async fn warn_if_hidden(repository: &Repository, cluster: Option<&ClusterName>) {
    if let Some(view) = repository.find_hidden(cluster).await {
        stderr_line!(
            "note: {} has deleted or overwritten objects whose earlier versions still exist (pruning also leaves such objects); if backups are missing, {}",
            repository.store().url(),
            repository::advise_view(&view).text(|_| None)
        );
    }
}

async fn no_such_cluster(
    repository: &Repository,
    unknown: &ClusterName,
    known: &[ClusterName],
) -> Failure {
    warn_if_hidden(repository, Some(unknown)).await;
    let (url, known) = (repository.store().url(), join_names(known));
    Failure::new(
        Exit::Failed,
        format!("{url} has no backups of cluster {unknown}; it has: {known}"),
        "check the cluster name and the repository URL",
    )
}

/// The cluster that is named, or the only one that [`select_own_clusters`] finds.
pub(crate) async fn one_cluster(
    repository: &Repository,
    named: Option<&ClusterName>,
) -> Result<ClusterName, Failure> {
    let clusters = repository.clusters().await?;
    if let Some(cluster) =
        named.cloned().map_or_else(read_cluster_setting, |named| Ok(Some(named)))?
    {
        return match clusters.contains(&cluster) {
            true => Ok(cluster),
            false => Err(no_such_cluster(repository, &cluster, &clusters).await),
        };
    }
    if clusters.is_empty() {
        warn_if_hidden(repository, None).await;
    }
    match select_own_clusters(repository, &clusters)?.as_slice() {
        [cluster] => Ok(cluster.clone()),
        [] => Err(Failure::new(
            Exit::Failed,
            format!("{} has no backups", repository.store().url()),
            suggest("create one with `lifeboat backup`"),
        )),
        several => Err(Failure::new(
            Exit::Usage,
            format!(
                "{} has backups of several clusters: {}",
                repository.store().url(),
                join_names(several)
            ),
            "select one with --cluster",
        )),
    }
}

/// Warns about each `time:` in the future.
pub(super) fn warn_future_targets<'t>(targets: impl IntoIterator<Item = &'t Target>) {
    for target in targets {
        if let Target::Time(time) = target
            && let Some(warning) = units::describe_future_time(*time, Timestamp::now())
        {
            warning!("{warning}");
        }
    }
}
