//! Compares the recovery sheet that `init` saved with the config file.
//!
//! A sheet for an earlier repository or cluster name still succeeds, but restores old data.
//! A sheet from release 1.0.0 contains the recovery steps, and two kinds of them are unsafe.

use crate::{Finding, FindingKind};
use advice::advise;
use settings::{ClusterSettings, RepositorySettings, Settings, split_store_url};
use std::{collections::BTreeMap, fs, path::Path};

/// The options that select a server. The others can change without moving the repository.
const SERVER_OPTIONS: [&str; 2] = ["endpoint", "account"];

/// The start of a sheet's only command. Sheets from release 1.0.0 do not have it.
const RECOVER: &str = "\nlifeboat recover run --sheet --backup ";

/// `init` saves the sheet next to the config file that it includes. `members` is the number of
/// members in the last backup.
pub(crate) fn check(
    cluster: &ClusterSettings,
    repository: &RepositorySettings,
    members: usize,
) -> Option<Finding> {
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
        (FindingKind::SheetOutdated, find_unsafe_steps(&sheet, members)?)
    };
    Some(Finding::problem(
        kind,
        format!("the recovery sheet {file:?} {fault}"),
        advise!("run `lifeboat init`, and copy the new sheet and the key off this host"),
    ))
}

fn find_unsafe_steps(sheet: &str, members: usize) -> Option<&'static str> {
    if sheet.contains(RECOVER) {
        None
    } else if sheet.contains("\n# Restore procedure for ") {
        Some("ignores its arguments, including --dry-run and --at")
    } else if members > 1 && sheet.matches("\n# Member: ").count() == 1 {
        Some("restores a single member, which would split the cluster now that it has more")
    } else {
        None
    }
}

fn has_cluster(config: &Path, name: &str) -> Option<bool> {
    let settings = Settings::parse(&userfile::read_text(config).ok()?).ok()?;
    Some(settings.clusters.iter().any(|cluster| cluster.name.as_str() == name))
}

/// If the command's URL has options from the service's environment, a comment has the configured
/// URL. A sheet from release 1.0.0 has it in its final `init` command.
fn names_other_repository(sheet: &str, repository: &RepositorySettings) -> bool {
    let markers = ["\n# Configured as: ", RECOVER, "lifeboat init --yes --repo "];
    let command = markers.into_iter().find_map(|marker| sheet.rsplit_once(marker));
    command.and_then(|(_, words)| shlex::Shlex::new(words).next()).is_some_and(|url| {
        locate(&url, &BTreeMap::new()) != locate(&repository.url, &repository.options)
    })
}

fn locate<'u>(url: &'u str, options: &BTreeMap<String, String>) -> (&'u str, [Option<String>; 2]) {
    let (path, mut options) = split_store_url(url, options);
    (path.trim_end_matches('/'), SERVER_OPTIONS.map(|name| options.remove(name)))
}
