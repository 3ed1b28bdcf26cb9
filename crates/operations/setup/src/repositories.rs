//! Turns the repositories of a request into sections of the config file.

use crate::{SetupError, local_repository, sheet::configured_url};
use settings::{RepositorySettings, Settings};
use std::path::Path;

/// Returns the cluster's repositories: the `wanted` ones, or else the `current` ones. `in_file` has
/// all sections of the config file.
///
/// A new repository takes over the section of one that is no longer wanted, so a move keeps the
/// settings that the user has added. A further one gets the first one's keys and retention.
pub(crate) fn choose(
    wanted: &[String],
    current: &[RepositorySettings],
    in_file: &[RepositorySettings],
) -> Result<Vec<RepositorySettings>, SetupError> {
    if wanted.is_empty() {
        return Ok(current.to_vec());
    }
    let is_unwanted = |section: &&RepositorySettings| !wanted.iter().any(|url| is_at(section, url));
    let mut unwanted = current.iter().filter(is_unwanted);
    let mut chosen: Vec<RepositorySettings> = Vec::new();
    for url in wanted {
        if chosen.iter().any(|section| is_at(section, url)) {
            return Err(SetupError::RepositoryRepeated);
        }
        if let Some(known) = current.iter().chain(in_file).find(|section| is_at(section, url)) {
            chosen.push(known.clone());
            continue;
        }
        let mut section = match unwanted.next() {
            Some(replaced) => replaced.clone(),
            None => new_section(find_free_name(in_file, &chosen), current.first()),
        };
        if stores::credential_variables(&section.url) != stores::credential_variables(url) {
            section.credential_files.clear();
        }
        section.options.clear();
        let directory = local_repository::directory_of(url);
        section.url = check_path(directory.as_deref().unwrap_or(Path::new(url)))?.to_owned();
        chosen.push(section);
    }
    Ok(chosen)
}

/// Whether the config file has a repository with this name or location.
pub fn has_repository(settings: &Settings, name_or_url: &str) -> bool {
    settings.repositories.iter().any(|section| is_at(section, name_or_url))
}

/// Whether one of the `current` repositories has the same location.
pub(crate) fn is_among(repository: &RepositorySettings, current: &[RepositorySettings]) -> bool {
    current.iter().any(|known| configured_url(known) == configured_url(repository))
}

/// Returns the path as text that a unit file and a terminal can take.
pub(crate) fn check_path(path: &Path) -> Result<&str, SetupError> {
    let text = path.to_str().filter(|text| !text.contains(char::is_control));
    text.ok_or_else(|| SetupError::UnusablePath(path.to_owned()))
}

fn is_at(section: &RepositorySettings, wanted: &str) -> bool {
    let directory = local_repository::directory_of(wanted);
    section.name == wanted
        || section.url == wanted
        || configured_url(section) == wanted
        || directory.is_some() && directory == local_repository::directory_of(&section.url)
}

fn find_free_name(in_file: &[RepositorySettings], chosen: &[RepositorySettings]) -> String {
    let numbered = (3..).map(|number| format!("repo{number}"));
    let mut names = ["main".to_owned(), "second".to_owned()].into_iter().chain(numbered);
    let is_free = |name: &String| in_file.iter().chain(chosen).all(|section| section.name != *name);
    names.find(is_free).expect("there are more numbers than repositories")
}

fn new_section(name: String, first: Option<&RepositorySettings>) -> RepositorySettings {
    let blank = userfile::parse_yaml("{name: '', url: ''}").expect("the rest has defaults");
    let mut section = RepositorySettings { name, ..blank };
    if let Some(first) = first {
        section.recipients.clone_from(&first.recipients);
        section.identities.clone_from(&first.identities);
        section.passphrase_file.clone_from(&first.passphrase_file);
        section.writer_keys.clone_from(&first.writer_keys);
        section.retention = first.retention.clone();
    }
    section
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose_from(current: &str, wanted: &str) -> Result<String, SetupError> {
        let current: Vec<RepositorySettings> = userfile::parse_yaml(current).unwrap();
        let wanted: Vec<_> = wanted.split_whitespace().map(str::to_owned).collect();
        let chosen = choose(&wanted, &current, &current)?;
        let describe = |section: &RepositorySettings| format!("{}={}", section.name, section.url);
        Ok(Vec::from_iter(chosen.iter().map(describe)).join(" "))
    }

    #[test]
    fn repositories_follow_the_request_and_keep_their_names() {
        let two = "[{name: main, url: /a}, {name: far, url: 's3://b', options: {region: r}}]";
        for (current, wanted, expected) in [
            ("[]", "/a s3://b /c", "main=/a second=s3://b repo3=/c"),
            (two, "", "main=/a far=s3://b"),
            (two, "s3://b?region=r file:///a/", "far=s3://b main=/a"),
            (two, "far", "far=s3://b"),
            (two, "/moved far", "main=/moved far=s3://b"),
            (two, "/a far /c", "main=/a far=s3://b second=/c"),
        ] {
            assert_eq!(choose_from(current, wanted).unwrap(), expected);
        }
        for (current, wanted) in [("[]", "/a /a/"), (two, "far s3://b")] {
            assert!(matches!(choose_from(current, wanted), Err(SetupError::RepositoryRepeated)));
        }
    }
}
