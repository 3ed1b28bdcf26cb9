//! Compares the repository with this host: its private keys, its files and its disks.
//!
//! This, `daemon`, `recovery`, `runs` and `sheet` are the only parts of the judgement that read local files.

use crate::{
    CheckKind, ClusterFacts, Evidence, Expectations, Finding, FindingKind, backups,
    checks::Observation, files, keys, sheet,
};
use advice::{Explain, advise};
use backup::include::{FileSelection, FilesState, discover_files, list_hidden_files};
use codec::SealError;
use etcd_live::one_line;
use jiff::{SignedDuration, Timestamp};
use repository::{
    listing::{ListedBackup, Listing},
    manifest::IncludedFiles,
};
use settings::{ClusterSettings, RepositorySettings};
use std::{
    collections::BTreeMap,
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    io::ErrorKind,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};
use stores::Store;

/// A host stores its files again well before retention stops keeping them.
const FILES_RENEWED_AFTER: SignedDuration = SignedDuration::from_hours(20 * 24);

impl Evidence {
    /// Like [`Evidence::new`], for a cluster in this host's config file. It reads local files, so
    /// it can block.
    pub fn on_this_host(
        facts: &ClusterFacts,
        cluster: &ClusterSettings,
        (repository, store): (&RepositorySettings, &Store),
        expected: &Expectations,
        now: Timestamp,
    ) -> Self {
        let (mut evidence, url) = (Self::new(facts, expected, now), store.url());
        if let Err(error) = store.check_writable() {
            let message = format!("no backup is possible: {}", one_line(&error));
            let blocked = Finding::problem(FindingKind::BackupBlocked, message, error.advice());
            evidence.findings.push(blocked);
        }
        evidence.findings.extend(crate::recovery::check(&cluster.name));
        if let Some(last) = backups::find_last(&facts.listing, now) {
            evidence.check_identities((&facts.listing, last), repository, expected, now);
            evidence.check_files(&facts.listing, last, expected, now);
            evidence.check_other_hosts(&facts.listing, last, cluster, url);
            evidence.findings.extend(check_disk(cluster, url));
            let members = last.manifest.etcd.members.len();
            evidence.findings.extend(sheet::check(cluster, repository, members));
        }
        evidence
    }

    fn check_identities(
        &mut self,
        (listing, last): (&Listing, &ListedBackup),
        repository: &RepositorySettings,
        expected: &Expectations,
        now: Timestamp,
    ) {
        if repository.identities.is_empty()
            || (expected.recipients.is_empty() && last.manifest.encryption.is_none())
        {
            return;
        }
        let message = match read_public_keys(repository) {
            Err(error) if is_denied(&error) => {
                return self
                    .notes
                    .push(format!("the private key was not checked: {}", one_line(&error)));
            }
            Err(error) => format!("the private key is unusable: {}", one_line(&error)),
            Ok(own)
                if !expected.recipients.is_empty()
                    && !expected.recipients.iter().any(|key| own.contains(key)) =>
            {
                "the configured identities match none of the configured recipients".to_owned()
            }
            Ok(own) if !keys::needs_other_key(&last.manifest, &own) => {
                // A restore can be given a key that is kept elsewhere.
                self.notes.extend(keys::describe_sealed(listing, &own));
                return self.observe_fitting_key(last, now);
            }
            Ok(_) if self.has(FindingKind::KeyMismatch) => return,
            Ok(_) => format!("the configured identities cannot decrypt backup {}", last.id()),
        };
        let help = advise!(
            "put your copy of the key back; if it is lost, create a new one, replace `recipients`, reload the daemons, and then run `lifeboat backup`; on a host without a private key, remove `identities`"
        );
        self.findings.push(Finding::problem(FindingKind::KeyMissing, message, help));
    }

    /// Notes the members' hosts whose files the repository lacks.
    fn check_other_hosts(
        &mut self,
        listing: &Listing,
        last: &ListedBackup,
        cluster: &ClusterSettings,
        url: &str,
    ) {
        let hosts = files::list_current(listing, last).len();
        let members = last.manifest.etcd.members.len();
        // The members of a Compose project share this host.
        let is_here =
            |url: &&String| url.contains("127.0.0.1:") || url.contains(etcd_live::CONTAINER_SUFFIX);
        if !cluster.discovers_files()
            || !(1..members).contains(&hosts)
            || cluster.endpoints.iter().filter(is_here).count() >= members
        {
            return;
        }
        // With the files of a second host, the directory is shared in some way.
        let is_local = hosts == 1
            && settings::local_directory(url)
                .is_some_and(|path| !settings::is_network_share(&path));
        if is_local && cluster.repositories.len() > 1 {
            // The note about the other repositories applies.
            return;
        }
        self.notes.push(if is_local {
            "this repository is on this host's disk, and has only this host's certificates and configuration; if a host is lost, so are its backups and its files, and a recovery does not see the other hosts' later backups; use one bucket or network share on all hosts".to_owned()
        } else {
            format!(
                "the backups have the certificates and configuration of {hosts} of {members} members' hosts; run `lifeboat init` on the others"
            )
        });
    }

    fn check_files(
        &mut self,
        listing: &Listing,
        last: &ListedBackup,
        expected: &Expectations,
        now: Timestamp,
    ) {
        let own = files::find_own(listing, last, expected);
        let paths = list_host_paths(&expected.include, expected.discovery_root.as_deref());
        let missing = files::list_missing(own, &paths);
        let host = expected.host.as_deref().unwrap_or_default();
        let is_this_hosts = own.is_some_and(|own| own.has_files_of(host));
        let is_old = own.is_some_and(|own| {
            last.manifest.finished.duration_since(own.finished) > FILES_RENEWED_AFTER
                || keys::needs_other_key(own, &expected.recipients)
        });
        self.lacks_host_files =
            !paths.is_empty() && (!missing.is_empty() || !is_this_hosts || is_old);
        let is_reported = self.has(FindingKind::IncludeMissing);
        if let Some((found, own)) = listing.find_files(&last.manifest, host).zip(own)
            && !paths.is_empty()
        {
            self.check_extracted(found, own);
        }
        if let Some(stored) = own.and_then(|own| own.include.as_ref()).filter(|_| is_this_hosts) {
            self.check_links(stored, &paths);
        }
        if expected.discovery_root.is_none() || is_reported {
            return;
        }
        let help = advise!(
            "run `lifeboat backup`; the daemon does that by itself up to six times an hour, but cannot see every file, so add missing paths to `include`"
        );
        let problem = |kind, message| Finding::problem(kind, message, help.clone());
        let hidden = expected.discovery_root.as_deref().map(list_hidden_files).unwrap_or_default();
        let missing = [missing, files::list_missing(own, &hidden)].concat();
        if !missing.is_empty() {
            self.missing_includes = missing.len();
            let message = format!(
                "the control plane needs files that this host's last backup lacks: {}",
                files::quote(&missing)
            );
            return self.findings.push(problem(FindingKind::IncludeMissing, message));
        }
        // Earlier releases did not record the host.
        if !is_this_hosts && own.is_some_and(|own| own.host.is_some()) {
            let message = "no backup has this host's files".to_owned();
            return self.findings.push(problem(FindingKind::IncludeMissing, message));
        }
        let Some(stored) = own.and_then(|own| own.include.as_ref()) else { return };
        let mut paths: Vec<_> = stored.paths.iter().map(PathBuf::from).collect();
        paths.retain(|path| !is_absent(path));
        let state = match FilesState::read(&paths) {
            Ok(state) if state.sha256 == stored.tar.sha256 => {
                if let Some(Observation::Seen(reason, time)) =
                    self.observed.get_mut(&CheckKind::Files)
                {
                    reason.push_str("; this host's are unchanged");
                    *time = now;
                }
                return;
            }
            Ok(state) => state,
            Err(error) => {
                return self.notes.push(format!(
                    "the included files were not checked for changes: {}",
                    one_line(&error)
                ));
            }
        };
        self.lacks_host_files = true;
        // History may already have values that a new key encrypts.
        let keys = listing.find_stored_keys();
        let new = state
            .encryption_keys
            .iter()
            .find(|key| keys.is_known && !keys.names.contains(key.as_str()));
        self.findings.retain(|it| new.is_none() || it.kind != FindingKind::EncryptionKeyMissing);
        self.findings.push(match new {
            Some(key) => problem(
                FindingKind::EncryptionKeyMissing,
                format!("the Kubernetes encryption key {key:?} is in no backup yet"),
            ),
            None => Finding::warning(
                FindingKind::IncludeChanged,
                "included files have changed since this host's last backup",
                help.clone(),
            ),
        });
    }

    /// A link's target may have appeared since the backup, or be hidden from the service.
    fn check_links(&mut self, stored: &IncludedFiles, paths: &[PathBuf]) {
        let mut links: Vec<_> = stored.unfollowed_links.iter().map(PathBuf::from).collect();
        links.retain(|link| !is_absent(link));
        if links.is_empty() {
            return;
        }
        let can_follow = FileSelection::new(paths)
            .is_ok_and(|now| links.iter().any(|link| !now.unfollowed_links.contains(link)));
        self.lacks_host_files |= can_follow;
        let report = if can_follow { Finding::problem } else { Finding::warning };
        self.findings.push(report(
            FindingKind::IncludeMissing,
            format!(
                "this host's last backup lacks the targets of links: {}",
                files::quote(&Vec::from_iter(&links))
            ),
            advise!(
                "add the targets to `include`, apply that with `lifeboat init` or by reloading the daemon, and run `lifeboat backup`"
            ),
        ));
    }
}

/// Returns a number that changes with the metadata of the cluster's files on this host, or with
/// these private keys.
pub fn digest_host_files(cluster: &ClusterSettings, identities: &[PathBuf]) -> u64 {
    let mut digest = DefaultHasher::new();
    if cluster.discovers_files() {
        let paths = list_host_paths(&cluster.include, Some("/".as_ref()));
        FileSelection::new(&paths).ok().hash(&mut digest);
    }
    identities.iter().for_each(|file| fs::read(file).ok().hash(&mut digest));
    digest.finish()
}

/// The paths that a backup on this host would include.
fn list_host_paths(include: &[PathBuf], discovery_root: Option<&Path>) -> Vec<PathBuf> {
    let mut paths: Vec<_> = include.iter().filter(|path| !is_absent(path)).cloned().collect();
    if let Some(root) = discovery_root {
        paths.extend(discover_files(include, root));
    }
    paths
}

fn is_absent(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

/// Whether the key may be intact, but this user cannot open it.
fn is_denied(error: &SealError) -> bool {
    match error {
        SealError::KeyFile { source, .. } => source.kind() == ErrorKind::PermissionDenied,
        SealError::NoPassphrase { .. } => true,
        _ => false,
    }
}

/// The public keys of the identities. The last result for these files is kept with a digest of
/// their content, because a passphrase takes a second to check.
fn read_public_keys(repository: &RepositorySettings) -> Result<Vec<String>, SealError> {
    type KnownKeys = BTreeMap<Vec<PathBuf>, (u64, Vec<String>)>;
    static KNOWN: Mutex<KnownKeys> = Mutex::new(BTreeMap::new());
    let files: Vec<_> =
        repository.identities.iter().chain(&repository.passphrase_file).cloned().collect();
    let mut digest = DefaultHasher::new();
    for file in &files {
        fs::read(file).ok().hash(&mut digest);
    }
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, keys)) = known.get(&files).filter(|(content, _)| *content == digest.finish()) {
        return Ok(keys.clone());
    }
    let keys = settings::read_identities(repository)?.recipients().keys();
    known.insert(files, (digest.finish(), keys.clone()));
    Ok(keys)
}

fn check_disk(cluster: &ClusterSettings, url: &str) -> Option<Finding> {
    let directory = settings::local_directory(url).filter(|_| cluster.repositories.len() == 1)?;
    let device = |path: &Path| Some(path.metadata().ok()?.dev());
    (device(&directory)? == device(cluster.local_data_dir()?)?).then(|| {
        Finding::warning(
            FindingKind::RepositoryOnEtcdDisk,
            "the only repository is on the same file system as etcd's data, and would be lost with it",
            advise!("add a repository on another host or in object storage to the config file"),
        )
    })
}
