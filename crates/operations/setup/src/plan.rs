//! Works out what `init` must change on this host, without changing anything.

use crate::{
    CONFIG_FILE, Change, KEY_FILE, SetupError, SetupRequest, SetupWarning, Step,
    change::Effects,
    credentials::service_variables,
    draft::Draft,
    first_backup::ServiceMonitor,
    import::{SnapshotFiles, SnapshotImport},
    join::ClusterPlace,
    local_repository,
    policy::BackupPolicy,
    repositories::{check_path, is_among},
    service, service_user, sheet,
};
use advice::KnownLoss;
use repository::ClusterName;
use settings::{ENVIRONMENT_FILE, RepositorySettings};
use std::{collections::BTreeMap, io, path::Path};
use userfile::read_text;

/// What `init` found, and what it will do.
pub struct SetupPlan {
    /// The cluster's name in the repository.
    pub cluster: ClusterName,
    /// One line about the etcd that was found.
    pub found: String,
    /// The text of the config file.
    pub config: String,
    /// The schedule and the retention in that file.
    pub policy: BackupPolicy,
    /// The snapshots to import before the service starts.
    pub import: Option<SnapshotImport>,
    /// Empty if the host is already set up.
    pub changes: Vec<Change>,
    /// The changes and the import in words, in their order.
    pub steps: Vec<Step>,
    /// The losses that the request has accepted.
    pub losses: Vec<KnownLoss>,
    /// Risks to point out.
    pub warnings: Vec<SetupWarning>,
    /// Instructions for a recovery, to keep off the machine. They contain no secret.
    pub sheet: String,
    pub(crate) monitor: Option<ServiceMonitor>,
    /// None if the config file already existed.
    pub(crate) place: Option<ClusterPlace>,
    /// The public keys that this host encrypts to.
    pub(crate) recipients: Vec<String>,
    /// The repositories of the cluster.
    pub repositories: Vec<RepositorySettings>,
}

impl SetupPlan {
    /// Examines this host, its etcd and the repository.
    pub async fn new(request: &SetupRequest) -> Result<Self, SetupError> {
        if !rustix::process::geteuid().is_root() {
            return Err(SetupError::NotRoot);
        }
        if request.with_service && !service::has_systemd() {
            return Err(SetupError::NoSystemd);
        }
        // Listed before etcd is queried, so that no snapshot is ahead of its response.
        let files = request.import.as_deref().map(SnapshotFiles::list).transpose()?;
        let mut draft = match read_text(Path::new(CONFIG_FILE)) {
            Ok(config) => Draft::from_existing(request, &config).await?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Draft::create(request, files.as_ref()).await?
            }
            Err(source) => return Err(SetupError::Read { path: CONFIG_FILE.into(), source }),
        };
        let policy = BackupPolicy::configured(&draft.settings, &draft.cluster);
        let import = match files {
            Some(files) => Some(draft.plan_import(files, &policy).await?),
            None => None,
        };
        let environment = service_variables(&draft.effects.changes);
        draft.check_servers(&environment)?;
        draft.check_locations(request);
        draft.effects.warnings.extend(draft.live.has_v2_keys.then_some(SetupWarning::V2Keys));
        let monitor = request.with_service.then(|| draft.plan_service()).transpose()?;
        let Effects { mut changes, warnings, losses } = std::mem::take(&mut draft.effects);
        request.on_loss.check(&losses)?;
        changes.retain(Change::is_needed);
        let mut steps: Vec<_> = changes.iter().map(Change::describe).collect();
        steps
            .extend(import.iter().map(|files| Step { text: files.to_string(), ..Step::default() }));
        if let Some(monitor) = &monitor
            && (!changes.is_empty() || !service::is_current()? || monitor.reports_error().await)
        {
            changes.push(Change::StartService);
            steps.push(Change::StartService.describe());
        }
        let Draft { settings, cluster, etcd, .. } = &draft;
        Ok(Self {
            found: draft.describe_etcd(),
            recipients: draft.repositories().flat_map(|it| it.recipients.clone()).collect(),
            repositories: draft.repositories().cloned().collect(),
            sheet: sheet::render(settings, cluster, &etcd.manager, &environment),
            cluster: draft.cluster.name,
            config: draft.config,
            policy,
            import,
            changes,
            steps,
            losses,
            // Each repository may have given the same one.
            warnings: warnings.into_iter().fold(Vec::new(), |mut unique, warning| {
                if !unique.contains(&warning) {
                    unique.push(warning);
                }
                unique
            }),
            monitor,
            place: draft.place,
        })
    }

    /// Whether the host has no config file yet.
    pub fn is_first(&self) -> bool {
        self.place.is_some()
    }
}

impl Draft {
    /// The snapshots go into the first repository.
    async fn plan_import(
        &mut self,
        files: SnapshotFiles,
        policy: &BackupPolicy,
    ) -> Result<SnapshotImport, SetupError> {
        let expired = files.count_expired(&policy.retention);
        if policy.prune && expired > 0 {
            let files = files.list_snapshots().count();
            self.effects.warnings.push(SetupWarning::ImportsExpire { expired, files });
        }
        let repository = self.repositories().next().expect("the settings were checked").clone();
        let directory = local_repository::directory_of(&repository.url);
        if directory.is_some_and(|directory| directory.starts_with(&files.directory)) {
            self.effects.warnings.push(SetupWarning::RepositoryInImport(files.directory.clone()));
        }
        SnapshotImport::plan(files, &self.settings, &self.cluster.name, &repository, &self.live)
            .await
    }

    /// A recovered host has only the config file, and the location that it was recovered from. So
    /// when a second repository is added, each URL must name its server.
    fn check_servers(&self, environment: &BTreeMap<String, String>) -> Result<(), SetupError> {
        let is_unchanged = self.repositories().all(|own| is_among(own, &self.earlier));
        if is_unchanged || self.cluster.repositories.len() == 1 {
            return Ok(());
        }
        for repository in self.repositories() {
            if let Some(url) = sheet::complete_url(repository, environment) {
                return Err(SetupError::LocationNotInUrl(repository.url.clone(), url));
            }
        }
        Ok(())
    }

    fn check_locations(&mut self, request: &SetupRequest) {
        let data_dir = self.etcd.data_dir.as_deref();
        let check = |repository: &RepositorySettings| {
            let directory = local_repository::directory_of(&repository.url)?;
            local_repository::check_location(&directory, data_dir)
        };
        // One repository in a safe place is enough.
        let risks: Option<Vec<_>> = self.repositories().map(check).collect();
        let has_one_key = self.repositories().all(|repository| {
            repository.recipients.len() == 1 && repository.identities == [Path::new(KEY_FILE)]
        });
        self.effects.warnings.extend(risks.unwrap_or_default());
        if has_one_key && request.identity.as_deref().is_none_or(|file| file == Path::new(KEY_FILE))
        {
            self.effects.warnings.push(SetupWarning::KeyOnHost);
        }
        if self.etcd.title.is_empty() {
            self.effects.warnings.push(SetupWarning::RemoteEtcd);
        }
    }

    fn plan_service(&mut self) -> Result<ServiceMonitor, SetupError> {
        let list_directories = |repositories: &[RepositorySettings]| {
            let found =
                repositories.iter().filter_map(|own| local_repository::directory_of(&own.url));
            Vec::from_iter(found.filter(|directory| !directory.starts_with(service::STATE_DIR)))
        };
        let mut directories = list_directories(&self.settings.repositories);
        let in_use =
            if service::is_active()? { list_directories(&self.earlier) } else { Vec::new() };
        self.effects.changes.extend(service_user::plan(&directories, &in_use)?);
        let spool = self.settings.spool.clone();
        directories.extend(spool.filter(|spool| !spool.starts_with(service::STATE_DIR)));
        for directory in &directories {
            check_path(directory)?;
        }
        let planned = self.effects.changes.iter().find_map(|change| match change {
            Change::Write(file) if file.path == Path::new(ENVIRONMENT_FILE) => Some(&file.text),
            _ => None,
        });
        let environment = planned.cloned().or_else(|| read_text(Path::new(ENVIRONMENT_FILE)).ok());
        let configuration = format!("{}\n{}", self.config, *environment.unwrap_or_default());
        self.effects.changes.extend(service::plan_files(&directories, &configuration)?);
        ServiceMonitor::new(&self.settings, &self.cluster, self.unproven.clone())
    }

    fn describe_etcd(&self) -> String {
        let members = match self.live.members.len() {
            0 => "behind a gRPC proxy".to_owned(),
            1 => "1 member".to_owned(),
            several => format!("{several} members"),
        };
        let place = if self.etcd.title.is_empty() { "another host" } else { &self.etcd.title };
        format!("etcd {} at {} ({place}), {members}", self.live.version, self.live.endpoints[0])
    }
}
