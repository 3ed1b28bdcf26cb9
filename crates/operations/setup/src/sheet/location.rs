//! Where a repository is, in a form that works without this host's config file and environment.

use crate::service::STATE_DIR;
use settings::{RepositorySettings, split_store_url};
use std::collections::BTreeMap;

/// For a URL scheme and a store option, the variables that stand in for it, by precedence.
pub(crate) const OPTION_VARIABLES: [(&str, &str, &[&str]); 5] = [
    ("s3", "endpoint", &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
    ("s3", "region", &["AWS_REGION", "AWS_DEFAULT_REGION"]),
    ("gcs", "endpoint", &["STORAGE_EMULATOR_HOST"]),
    ("gs", "endpoint", &["STORAGE_EMULATOR_HOST"]),
    ("azblob", "account", &["AZURE_STORAGE_ACCOUNT"]),
];

/// Options that name a file without which the store cannot be read.
const FILE_OPTIONS: [&str; 3] = ["ca", "credential-file", "sse-key-file"];

/// A repository's location. It contains no secret.
pub(super) struct Location {
    /// The URL with all options, including those from the environment.
    pub(super) url: String,
    /// The files that the URL names.
    pub(super) files: Vec<String>,
}

impl Location {
    /// `environment` has the variables of the service.
    pub(super) fn of(
        repository: &RepositorySettings,
        environment: &BTreeMap<String, String>,
    ) -> Self {
        let (_, mut given) = split_store_url(&repository.url, &repository.options);
        let scheme = repository.url.split_once("://").map_or("", |(scheme, _)| scheme);
        let mut options = repository.options.clone();
        let lookup = |name: &str| {
            let home = (name == "HOME").then(|| STATE_DIR.to_owned());
            environment.get(name).cloned().or(home)
        };
        options.extend(options_from_profile(repository, &lookup));
        for (of_scheme, option, names) in OPTION_VARIABLES {
            if (of_scheme, option) == ("s3", "endpoint") && stores::ignores_aws_endpoints(&lookup) {
                continue;
            }
            if !of_scheme.eq_ignore_ascii_case(scheme) || given.contains_key(option) {
                continue;
            }
            let read = |name: &&'static str| {
                Some((*name, environment.get(*name).filter(|value| !value.is_empty())?))
            };
            // The store rejects an endpoint with credentials or a query, and either may be secret.
            let found = names.iter().find_map(read).filter(|(_, it)| !it.contains(['@', '?']));
            let Some((name, value)) = found else { continue };
            let lacks_scheme = name == "STORAGE_EMULATOR_HOST" && !value.contains("://");
            let prefix = if lacks_scheme { "http://" } else { "" };
            options.insert(option.to_owned(), format!("{prefix}{value}"));
        }
        Self {
            url: add_options(&repository.url, &options),
            files: FILE_OPTIONS.iter().filter_map(|option| given.remove(*option)).collect(),
        }
    }
}

/// Returns the URL with its server, if only the `environment` names that.
pub(crate) fn complete_url(
    repository: &RepositorySettings,
    environment: &BTreeMap<String, String>,
) -> Option<String> {
    let (_, given) = split_store_url(&repository.url, &repository.options);
    let names_server = OPTION_VARIABLES.iter().any(|(_, option, _)| given.contains_key(*option));
    let url = Location::of(repository, environment).url;
    (!names_server && url != configured_url(repository)).then_some(url)
}

/// Returns the region and endpoint that the repository takes from an AWS profile.
pub(crate) fn options_from_profile(
    repository: &RepositorySettings,
    variables: stores::Variables<'_>,
) -> BTreeMap<String, String> {
    let has_credentials = !repository.credential_files.is_empty();
    stores::options_from_profile(&configured_url(repository), has_credentials, variables)
}

/// Returns the URL with the repository's `options`.
pub(crate) fn configured_url(repository: &RepositorySettings) -> String {
    add_options(&repository.url, &repository.options)
}

/// Returns the URL with these options in its query.
pub fn add_options(url: &str, options: &BTreeMap<String, String>) -> String {
    if options.is_empty() {
        return url.to_owned();
    }
    let mut query = url::form_urlencoded::Serializer::new(String::new());
    // People read the endpoint, and may have to type it.
    let query = query.extend_pairs(options).finish().replace("%3A", ":").replace("%2F", "/");
    // Of two values for an option, the later one counts, and that must be the URL's own.
    match url.split_once('?') {
        Some((base, own)) => format!("{base}?{query}&{own}"),
        None => format!("{url}?{query}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_has_the_whole_location_and_no_secret() {
        let aws = "AWS_ENDPOINT_URL=http://a:9000\nAWS_DEFAULT_REGION=r\nAWS_SECRET_ACCESS_KEY=x";
        let config = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&config, "[default]\nregion=p\nendpoint_url=http://p").unwrap();
        let profile = format!("AWS_CONFIG_FILE={}", config.path().display());
        let ignoring = format!("{aws}\nAWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true");
        for (repository, environment, expected) in [
            ("url: 's3://b'", profile.as_str(), "s3://b?endpoint=http://p&region=p"),
            ("url: 's3://b'", ignoring.as_str(), "s3://b?region=r"),
            ("url: 's3://b/p'", aws, "s3://b/p?endpoint=http://a:9000&region=r"),
            ("url: 's3://b?region=own'", aws, "s3://b?endpoint=http://a:9000&region=own"),
            (
                "url: 's3://b', options: {endpoint: 'http://o'}",
                aws,
                "s3://b?endpoint=http://o&region=r",
            ),
            (
                "url: 's3://b'",
                "AWS_ENDPOINT_URL=http://a\nAWS_ENDPOINT_URL_S3=http://s3\nAWS_REGION=",
                "s3://b?endpoint=http://s3",
            ),
            ("url: 's3://b'", "AWS_ENDPOINT_URL=http://user:secret@a", "s3://b"),
            ("url: 'gs://b'", "STORAGE_EMULATOR_HOST=a:1", "gs://b?endpoint=http://a:1"),
            (
                "url: 'azblob://c'",
                "AZURE_STORAGE_ACCOUNT=a\nAZURE_STORAGE_KEY=x",
                "azblob://c?account=a",
            ),
            ("url: /srv/backups", aws, "/srv/backups"),
        ] {
            let repository = userfile::parse_yaml(&format!("{{name: r, {repository}}}")).unwrap();
            let environment = etcd_launch::parse_environment_file(environment);
            assert_eq!(Location::of(&repository, &environment.into_iter().collect()).url, expected);
        }
    }
}
