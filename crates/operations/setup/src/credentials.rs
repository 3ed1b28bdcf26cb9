//! Hands the caller's store credentials to the service, which has its own user and environment.
//!
//! Access keys go into files, because the daemon rereads those after a rotation. Other variables
//! go into the unit's environment file.

mod plan;

pub(crate) use plan::CredentialPlan;

use crate::{
    Change, FileContent, SetupError, SetupWarning,
    sheet::{OPTION_VARIABLES, options_from_profile},
};
use settings::{ENVIRONMENT_FILE, RepositorySettings, split_store_url};
use std::{collections::BTreeMap, fs, io::ErrorKind, os::unix::fs::MetadataExt, path::Path};

/// The entries of `credential-files`.
pub(crate) const FILE_NAMES: [&str; 3] = ["access-key-id", "secret-access-key", "session-token"];

/// The variables that correspond to [`FILE_NAMES`], for each provider.
const KEY_VARIABLES: [[&str; 3]; 3] = [
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
    ["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN"],
    [
        "ALIBABA_CLOUD_ACCESS_KEY_ID",
        "ALIBABA_CLOUD_ACCESS_KEY_SECRET",
        "ALIBABA_CLOUD_SECURITY_TOKEN",
    ],
];

/// Files that providers look for in the home directory, and the variables that name them instead.
const HOME_FILES: [(&str, &str); 3] = [
    ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
    ("AWS_CONFIG_FILE", ".aws/config"),
    ("GOOGLE_APPLICATION_CREDENTIALS", ".config/gcloud/application_default_credentials.json"),
];

/// Returns each entry of `credential-files` with its variable, for the store at `url`.
pub(crate) fn key_variables(url: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let names = stores::credential_variables(url);
    let provider = KEY_VARIABLES.into_iter().find(|provider| names.contains(&provider[0]));
    FILE_NAMES.into_iter().zip(provider.into_iter().flatten())
}

/// Returns the variables with which `init` on another host reaches the store as this process does.
/// That host's config file may rely on variables for options that are in `url`.
pub fn list_store_variables(
    url: &str,
    configured: Option<&RepositorySettings>,
) -> BTreeMap<String, String> {
    let names = stores::portable_credential_variables(url).iter();
    let mut variables: Vec<_> = names.map(|name| (*name, std::env::var(name).ok())).collect();
    for (file, name) in key_variables(url) {
        let text =
            configured.and_then(|it| userfile::read_text(it.credential_files.get(file)?).ok());
        variables.push((name, text.map(|text| text.trim().to_owned())));
    }
    let (_, mut options) = split_store_url(url, &BTreeMap::new());
    // That host has no copy of the AWS profile.
    let own = |name: &str| std::env::var(name).ok();
    options.extend(match configured {
        Some(repository) => options_from_profile(repository, &own),
        None => stores::options_from_profile(url, false, &own),
    });
    let of_scheme =
        OPTION_VARIABLES.iter().filter(|(scheme, ..)| url.starts_with(&format!("{scheme}:")));
    variables.extend(of_scheme.map(|(_, option, names)| (names[0], options.get(*option).cloned())));
    variables.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// Returns the variables that the service will have once `changes` are made.
pub(crate) fn service_variables(changes: &[Change]) -> BTreeMap<String, String> {
    let path = Path::new(ENVIRONMENT_FILE);
    let planned = changes.iter().find_map(|change| match change {
        Change::Write(file) if file.path == path => Some(file.text.clone()),
        _ => None,
    });
    let text = planned.or_else(|| userfile::read_text(path).ok()).unwrap_or_default();
    etcd_launch::parse_environment_file(&text).into_iter().collect()
}

/// How the caller accesses a store.
struct StoreCredentials {
    /// Values by their name in `credential-files`.
    keys: BTreeMap<&'static str, String>,
    variables: BTreeMap<&'static str, String>,
}

impl StoreCredentials {
    /// Reads the caller's environment. If there is a `file`, the keys are from there instead.
    fn supplied(url: &str, file: Option<&Path>) -> Result<Self, SetupError> {
        let Some(path) = file else { return Ok(Self::read(url, |name| std::env::var(name).ok())) };
        let text = userfile::read_text(path)
            .map_err(|source| SetupError::Read { path: path.to_owned(), source })?;
        let keys = BTreeMap::from_iter(etcd_launch::parse_environment_file(&text));
        let names: Vec<_> = key_variables(url).map(|(_, name)| name).collect();
        let supplied = Self::read(url, |name| match names.contains(&name) {
            true => keys.get(name).cloned(),
            false => std::env::var(name).ok(),
        });
        // An empty file stands for a bucket that needs no keys.
        if !text.trim().is_empty() && (supplied.keys.is_empty() || supplied.keys.len() < keys.len())
        {
            return Err(SetupError::CredentialsInvalid { path: path.to_owned(), names });
        }
        Ok(supplied)
    }

    /// Reads the variables of the store at `url` from an environment.
    fn read(url: &str, environment: impl Fn(&str) -> Option<String> + Sync) -> Self {
        let names = stores::credential_variables(url);
        let value = |name: &str| environment(name).filter(|value| !value.is_empty());
        let mut variables: BTreeMap<_, _> =
            names.iter().filter_map(|name| Some((*name, value(name)?))).collect();
        let mut keys = BTreeMap::new();
        for provider in KEY_VARIABLES {
            if provider[..2].iter().all(|name| variables.contains_key(name)) {
                let pairs = FILE_NAMES.into_iter().zip(provider);
                keys.extend(pairs.filter_map(|(file, name)| Some((file, variables.remove(name)?))));
            }
        }
        // An Azure store needs its account name to find its endpoint.
        if let Some(account) = value(KEY_VARIABLES[1][0]).filter(|_| url.starts_with("azblob")) {
            variables.insert(KEY_VARIABLES[1][0], account);
        }
        // With keys of its own, the service needs the files only for a region or an endpoint.
        let needs_files =
            keys.is_empty() || !stores::options_from_profile(url, true, &value).is_empty();
        for (name, file) in HOME_FILES.into_iter().filter(|(name, _)| names.contains(name)) {
            let given = variables.get(name).and_then(|path| std::path::absolute(path).ok());
            let default = || Some(Path::new(&value("HOME")?).join(file));
            let default = || default().filter(|path| needs_files && path.is_file());
            if let Some(path) = given.or_else(default) {
                variables.insert(name, path.display().to_string());
            }
        }
        Self { keys, variables }
    }

    fn list_warnings(&self) -> Vec<SetupWarning> {
        let files = HOME_FILES.iter().filter_map(|(name, _)| self.variables.get(name));
        let of_users = files.filter(|file| fs::metadata(file).is_ok_and(|found| found.uid() != 0));
        let of_users = of_users.map(|file| SetupWarning::CredentialsOfUser(file.into()));
        let is_temporary = self.keys.contains_key(FILE_NAMES[2]);
        of_users.chain(is_temporary.then_some(SetupWarning::TemporaryCredentials)).collect()
    }
}

/// Returns the environment file with the `variables`. Those that it already sets are changed only
/// if `replaces` is set. Fails if the file cannot be read, because its variables would be lost.
fn environment_file(
    path: &Path,
    variables: &BTreeMap<&'static str, String>,
    replaces: bool,
) -> Result<FileContent, SetupError> {
    let existing = match userfile::read_text(path) {
        Ok(text) => text.to_string(),
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        Err(source) => return Err(SetupError::Read { path: path.to_owned(), source }),
    };
    Ok(FileContent::secret(path, &set_variables(existing, variables, replaces)?))
}

fn set_variables(
    mut text: String,
    variables: &BTreeMap<&'static str, String>,
    replaces: bool,
) -> Result<String, SetupError> {
    let existing = BTreeMap::from_iter(etcd_launch::parse_environment_file(&text));
    for (name, value) in variables {
        if let Some(old) = existing.get(*name) {
            if old == value || !replaces {
                continue;
            }
            let mut locating = OPTION_VARIABLES.iter().filter(|(_, option, _)| *option != "region");
            if locating.any(|(.., names)| names.contains(name)) {
                return Err(SetupError::ServerDiffers(name));
            }
            let is_other = |line: &&str| line.split('=').next().map(str::trim) != Some(name);
            text = text.split_inclusive('\n').filter(is_other).collect();
        }
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        text += &format!("{name}=\"{}\"\n", value.replace('\\', "\\\\").replace('"', "\\\""));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str, variables: &[(&str, &str)]) -> StoreCredentials {
        let variables = BTreeMap::from_iter(variables.iter().copied());
        StoreCredentials::read(url, |name| variables.get(name).map(|value| (*value).to_owned()))
    }

    #[test]
    fn keys_go_into_files_and_other_variables_into_the_environment() {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_REGION", "eu-1"),
            ("AWS_PROFILE", "a\"b"),
            ("AZURE_STORAGE_KEY", "unrelated"),
        ];
        let credentials = read("s3://bucket", &variables);
        assert_eq!(Vec::from_iter(credentials.keys.keys().copied()), FILE_NAMES[..2]);
        let set = |text: &str, replaces| {
            set_variables(text.to_owned(), &credentials.variables, replaces).unwrap()
        };
        let text = set("AWS_REGION=edited", false);
        assert_eq!(text, "AWS_REGION=edited\nAWS_PROFILE=\"a\\\"b\"\n");
        assert_eq!(set(&text, false), text);
        assert_eq!(set(&text, true), "AWS_PROFILE=\"a\\\"b\"\nAWS_REGION=\"eu-1\"\n");
        assert_eq!(key_variables("s3://b").next(), Some(("access-key-id", "AWS_ACCESS_KEY_ID")));
        assert_eq!(key_variables("gcs://b").next(), None);
        assert!(read("/srv/backups", &variables).keys.is_empty());
    }

    #[test]
    fn variable_does_not_move_the_repository() {
        let variables = read("s3://b", &[("AWS_ENDPOINT_URL", "http://new")]).variables;
        let set = set_variables("AWS_ENDPOINT_URL=http://old".to_owned(), &variables, true);
        assert!(matches!(set, Err(SetupError::ServerDiffers("AWS_ENDPOINT_URL"))));
    }

    #[test]
    fn credentials_file_has_both_keys_and_nothing_else() {
        let pair = "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY='hunter2'\n";
        for (text, keys) in [
            (pair, Some(2)),
            (&format!("# site A\n{pair}AWS_SESSION_TOKEN=t"), Some(3)),
            ("\n", Some(0)),
            ("AWS_SECRET_ACCESS_KEY=hunter2", None),
            (&format!("{pair}AWS_REGION=r"), None),
            ("[default]\naws_secret_access_key = hunter2", None),
            ("hunter2", None),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, text).unwrap();
            let supplied = StoreCredentials::supplied("s3://b", Some(file.path()));
            assert_eq!(supplied.as_ref().ok().map(|found| found.keys.len()), keys, "{text}");
            assert!(!supplied.is_err_and(|error| error.to_string().contains("hunter2")));
        }
    }

    #[test]
    fn service_with_keys_gets_the_aws_config_only_if_it_locates_the_store() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(home.path().join(".aws/config"), "[default]\nendpoint_url=http://a").unwrap();
        let variables = [
            ("HOME", home.path().to_str().unwrap()),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        assert!(read("s3://b", &variables).variables.contains_key("AWS_CONFIG_FILE"));
        assert!(read("s3://b?endpoint=http://b", &variables).variables.is_empty());
    }

    #[test]
    fn environment_file_that_is_not_utf8_is_not_replaced() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, b"HTTPS_PROXY=http://a\n# M\xfcller\n").unwrap();
        let planned = environment_file(file.path(), &BTreeMap::new(), false);
        assert!(matches!(planned, Err(SetupError::Read { .. })));
    }

    #[test]
    fn the_service_is_pointed_to_the_callers_aws_files() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(home.path().join(".aws/credentials"), "").unwrap();
        let home = home.path().to_str().unwrap();
        let variables = read("s3://bucket", &[("HOME", home)]).variables;
        let text = set_variables(String::new(), &variables, false).unwrap();
        assert_eq!(text, format!("AWS_SHARED_CREDENTIALS_FILE=\"{home}/.aws/credentials\"\n"));
    }
}
