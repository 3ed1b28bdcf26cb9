//! Compares the recovery sheet that `init` saved with the config file.
//!
//! A sheet for an earlier repository or cluster name still succeeds, but restores old data.

use crate::{Finding, FindingKind};
use advice::advise;
use settings::{ClusterSettings, RepositorySettings, Settings, split_store_url};
use std::{collections::BTreeMap, fs, path::Path};

/// The options that select a server. The others can change without moving the repository.
const SERVER_OPTIONS: [&str; 2] = ["endpoint", "account"];

/// `init` saves the sheet next to the config file that it includes.
pub(crate) fn check(cluster: &ClusterSettings, repository: &RepositorySettings) -> Option<Finding> {
    if cluster.recovery_repository() != Some(&repository.name) {
        return None;
    }
    let config = cluster.include.iter().find(|path| path.ends_with("lifeboat/lifeboat.yaml"))?;
    let file = config.with_file_name("recovery-sheet.txt");
    let sheet = fs::read_to_string(&file).ok()?;
    let name = sheet.lines().next()?.split_once(" cluster ")?.1.split_once(". ")?.0;
    let keys = &repository.recipients;
    let (kind, fault) = if name != cluster.name.as_str() {
        if has_cluster(config, name)? {
            return None;
        }
        (FindingKind::SheetOutdated, "restores a cluster name that is no longer configured")
    } else if names_other_repository(&sheet, repository) {
        (FindingKind::SheetOutdated, "restores from another repository than the configured one")
    } else if !keys.is_empty() && !keys.iter().any(|key| sheet.contains(key)) {
        (FindingKind::KeyMismatch, "names none of the configured recipients")
    } else {
        return None;
    };
    Some(Finding::problem(
        kind,
        format!("the recovery sheet {file:?} {fault}"),
        advise!("run `lifeboat init`, and copy the new sheet and the key off this host"),
    ))
}

fn has_cluster(config: &Path, name: &str) -> Option<bool> {
    let settings = Settings::parse(&fs::read_to_string(config).ok()?).ok()?;
    Some(settings.clusters.iter().any(|cluster| cluster.name.as_str() == name))
}

/// The sheet ends with an `init` command, which has the URL and options of the config file.
fn names_other_repository(sheet: &str, repository: &RepositorySettings) -> bool {
    let command = sheet.rsplit_once("lifeboat init --yes --repo ");
    command.and_then(|(_, words)| shlex::Shlex::new(words).next()).is_some_and(|url| {
        locate(&url, &BTreeMap::new()) != locate(&repository.url, &repository.options)
    })
}

fn locate<'u>(url: &'u str, options: &BTreeMap<String, String>) -> (&'u str, [Option<String>; 2]) {
    let (path, mut options) = split_store_url(url, options);
    (path.trim_end_matches('/'), SERVER_OPTIONS.map(|name| options.remove(name)))
}
