//! Findings about included files, and about the Kubernetes encryption keys that should be in them.

use crate::{Evidence, Expectations, Finding, FindingKind};
use advice::advise;
use repository::{
    Manifest,
    listing::{FoundFiles, ListedBackup, Listing},
    manifest::NeededKey,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The backup whose files stand for this host's: normally the one that a restore would extract.
pub(crate) fn find_own<'l>(
    listing: &'l Listing,
    last: &'l ListedBackup,
    expected: &Expectations,
) -> Option<&'l Manifest> {
    let last = &last.manifest;
    // A restore would use earlier files, but this host has stopped storing any.
    if last.include.is_none() && !last.is_history_base() && last.host == expected.host {
        return None;
    }
    let found = listing.find_files(last, expected.host.as_deref().unwrap_or_default())?;
    let own = found.without_keys.unwrap_or(found.extracted);
    // Another config file shows in a path that this one neither lists nor discovers.
    let is_of_other_config = |backup: &Manifest| {
        let mut stored = backup.include.iter().flat_map(|include| &include.paths);
        expected.discovery_root.is_none()
            && stored.any(|path| expected.include.iter().all(|own| own != Path::new(path)))
            && !list_missing(Some(backup), &expected.include).is_empty()
    };
    if !is_of_other_config(own) {
        return Some(own);
    }
    let of_this_config = listing.list_with_files().into_iter().filter(|it| {
        it.host == own.host && it.files_address() == own.files_address() && !is_of_other_config(it)
    });
    Some(of_this_config.max_by_key(|it| it.finished).unwrap_or(own))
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
    /// Reports it if a restore on this host would extract other files than `own`.
    pub(crate) fn check_extracted(&mut self, found: FoundFiles<'_>, own: &Manifest) {
        let (other, own) = (found.extracted.id, own.id);
        if found.without_keys.is_some() {
            self.findings.push(Finding::problem(
                FindingKind::EncryptionKeyMissing,
                format!(
                    "this host's files lack a Kubernetes encryption key that backup {other} has, so a restore would extract another host's files"
                ),
                advise!(
                    "include the same encryption configuration on all hosts, and run `lifeboat backup`"
                ),
            ));
        } else if other != own {
            self.notes.push(format!(
                "the last backup has other paths than `include`; to extract those, restore backup {own}"
            ));
        }
    }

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
        // Another host's earlier backup says nothing about the values of today.
        let latest = listing.list_with_files().into_iter().max_by_key(|it| it.finished);
        let own = expected.host.as_deref().and_then(|host| listing.find_files(last, host));
        let tried = latest.into_iter().chain(own.map(|found| found.extracted));
        let wrong: Vec<&String> =
            tried.flat_map(|it| &it.include).flat_map(|it| &it.wrong_keys).collect();
        let name_of = |key: &NeededKey| format!("{}:{}", key.provider, key.name);
        let is_wrong = |key: &&NeededKey| wrong.contains(&&name_of(key));
        let is_missing =
            |key: &&NeededKey| !stored.names.contains(name_of(key).as_str()) || is_wrong(key);
        let missing: Vec<_> = local.into_iter().filter(is_missing).collect();
        if missing.is_empty() {
            return;
        }
        let keys = describe(&missing);
        if expected.keys_kept_elsewhere {
            return self.notes.push(format!("a recovery depends on the Kubernetes encryption keys that are kept outside the backups: {keys}"));
        }
        let is_replaced = missing.iter().any(is_wrong);
        if !stored.is_known && !is_replaced {
            return self.notes.push(format!("not checked until the next backup: whether the included files have the Kubernetes encryption keys {keys}"));
        }
        let reason =
            if is_replaced { "; a key there has the same name, but another secret" } else { "" };
        let message = format!(
            "values are encrypted at rest with keys that the included files lack: {keys}{reason}"
        );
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
