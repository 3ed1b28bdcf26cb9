//! Findings about included files, and about the Kubernetes encryption keys that should be in them.

use crate::{Evidence, Expectations, Finding, FindingKind};
use advice::advise;
use repository::{
    Manifest,
    listing::{ListedBackup, Listing},
    manifest::NeededKey,
};
use std::{
    cmp::Reverse,
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The backup whose files stand for this host's: its own latest one, or else any host's.
/// A history base without files stands for its predecessor's, as in a restore.
pub(crate) fn find_own<'l>(
    listing: &'l Listing,
    last: &ListedBackup,
    expected: &Expectations,
) -> Option<&'l Manifest> {
    let usable =
        listing.backups.iter().filter(|it| it.id() == last.id() || it.unfit_reason().is_none());
    let mut backups: Vec<_> = usable.map(|backup| &backup.manifest).collect();
    backups.retain(|it| {
        it.finished <= last.manifest.finished && (it.include.is_some() || !it.is_history_base())
    });
    backups.sort_by_key(|it| Reverse(it.finished));
    if expected.host.is_some()
        && backups.iter().any(|it| it.files_host() == expected.host.as_deref())
    {
        backups.retain(|it| it.host == expected.host);
    }
    // Another config file shows in a path that this one neither lists nor discovers.
    let is_of_other_config = |backup: &Manifest| {
        let mut stored = backup.include.iter().flat_map(|include| &include.paths);
        !expected.discovers_files
            && stored.any(|path| expected.include.iter().all(|own| own != Path::new(path)))
            && !list_missing(Some(backup), &expected.include).is_empty()
    };
    backups.iter().find(|it| !is_of_other_config(it)).or(backups.first()).copied()
}

pub(crate) fn list_missing<'p>(
    backup: Option<&Manifest>,
    paths: &'p [PathBuf],
) -> Vec<&'p PathBuf> {
    let include = backup.and_then(|backup| backup.include.as_ref());
    paths.iter().filter(|path| include.is_none_or(|stored| !stored.covers(path))).collect()
}

/// A backup skips a missing path, and retention eventually deletes the backups that had it.
pub(crate) fn check_includes(missing: &[&PathBuf]) -> Option<Finding> {
    (!missing.is_empty()).then(|| {
        Finding::problem(
            FindingKind::IncludeMissing,
            format!("the last backup lacks included paths: {}", quote(missing)),
            advise!(
                "check that the paths exist and that `include` is correct, then reload the daemon and run `lifeboat backup`"
            ),
        )
    })
}

pub(crate) fn quote(paths: &[&PathBuf]) -> String {
    Vec::from_iter(paths.iter().map(|path| format!("{path:?}"))).join(", ")
}

/// The Kubernetes encryption keys in the latest files of any host.
pub(crate) struct StoredKeys<'l> {
    pub(crate) names: BTreeSet<&'l str>,
    has_files: bool,
    /// False if an earlier release stored some of the files.
    pub(crate) is_known: bool,
}

impl<'l> StoredKeys<'l> {
    pub(crate) fn new(listing: &'l Listing) -> Self {
        let with_files = listing
            .backups
            .iter()
            .filter(|it| it.manifest.include.is_some() && it.unfit_reason().is_none());
        let latest = with_files.max_by_key(|backup| backup.manifest.finished);
        let backups = listing.list_host_files().into_iter().chain(latest);
        let lists: Vec<_> =
            backups.filter_map(|it| Some(&it.manifest.include.as_ref()?.encryption_keys)).collect();
        Self {
            names: lists.iter().copied().flatten().flatten().map(String::as_str).collect(),
            has_files: latest.is_some(),
            is_known: lists.iter().all(|list| list.is_some()),
        }
    }
}

impl Evidence {
    /// Compares the keys that the last backup's values need with those in the included files.
    pub(crate) fn check_secret_keys(
        &mut self,
        listing: &Listing,
        last: &Manifest,
        expected: &Expectations,
    ) {
        let stored = StoredKeys::new(listing);
        let (external, local): (Vec<_>, Vec<_>) = last
            .etcd
            .encryption_keys
            .iter()
            .flatten()
            .partition(|key| key.provider.starts_with("kms"));
        if !external.is_empty() {
            self.notes
                .push(format!("a recovery depends on the KMS keys of {}", describe(&external)));
        }
        let is_missing =
            |key: &&NeededKey| !stored.names.contains(&*format!("{}:{}", key.provider, key.name));
        let missing: Vec<_> = local.into_iter().filter(is_missing).collect();
        if missing.is_empty() {
            return;
        }
        let keys = describe(&missing);
        if expected.keys_kept_elsewhere {
            return self.notes.push(format!("a recovery depends on the Kubernetes encryption keys that are kept outside the backups: {keys}"));
        }
        if !stored.is_known {
            return self.notes.push(format!("not checked until the next backup: whether the included files have the Kubernetes encryption keys {keys}"));
        }
        let message =
            format!("values are encrypted at rest with keys that the included files lack: {keys}");
        // Only a config file can declare that the key is elsewhere.
        let is_expected = stored.has_files && expected.host.is_some();
        let report = if is_expected { Finding::problem } else { Finding::warning };
        self.findings.push(report(
            FindingKind::EncryptionKeyMissing,
            message,
            advise!(
                "include an encryption configuration that has these keys, and run `lifeboat backup`; if you keep it elsewhere, set `keys-kept-elsewhere: true`"
            ),
        ));
    }
}

fn describe(keys: &[&NeededKey]) -> String {
    let name =
        |key: &&NeededKey| format!("{}:{}", key.provider, key.name).escape_debug().to_string();
    Vec::from_iter(BTreeSet::from_iter(keys.iter().map(name))).join(", ")
}
