//! Opens the store of any object, in the operator or in a pod.
//!
//! Only the Secret keys listed here are read. A store with a Secret never falls back to the
//! identity of the process.

use super::{SecretContent, store_as_file};
use crate::{
    failure::Failure,
    files::SecretFiles,
    limits::{ObjectLimits, not_allowed},
};
use serde_json::Value;
use std::collections::BTreeMap;
use stores::{
    AmbientAccess, AwsFile, AwsSection, Credentials, GoogleKey, Secret, Store, StoreOptions,
    WhileWaiting,
};

/// Keys of a Secret that can hold an access key id, or the name of a storage account.
const ACCESS_KEY_ID: [&str; 6] = [
    "access-key-id",
    "AWS_ACCESS_KEY_ID",
    "AZURE_STORAGE_ACCOUNT",
    "storage-account",
    "accessKeyID",
    "accessKeyId",
];

/// Keys of a Secret that can hold the secret access key, or the key of a storage account.
const SECRET_ACCESS_KEY: [&str; 6] = [
    "secret-access-key",
    "AWS_SECRET_ACCESS_KEY",
    "AZURE_STORAGE_KEY",
    "storage-key",
    "accessKeySecret",
    "secretAccessKey",
];

/// Keys of a Secret that can hold a session token.
const SESSION_TOKEN: [&str; 3] = ["session-token", "AWS_SESSION_TOKEN", "AZURE_STORAGE_SAS_TOKEN"];

/// Keys of a Secret that can hold the JSON file of a service account.
const SERVICE_ACCOUNT: [&str; 4] =
    ["credentials.json", "service-account.json", "key.json", "credential-file"];

/// The URL, options and credentials of a store that is about to be opened.
pub(crate) struct StoreBuilder<'a> {
    url: &'a str,
    options: StoreOptions,
    is_in_pod: bool,
}

impl<'a> StoreBuilder<'a> {
    /// For the operator's process, which all namespaces share, and for a user's command line.
    pub(crate) fn in_operator(
        limits: &ObjectLimits,
        url: &'a str,
        settings: &BTreeMap<String, String>,
        has_secret: bool,
    ) -> Result<Self, Failure> {
        let ambient = limits.check_store(url, settings, has_secret)?;
        let options =
            StoreOptions { settings: settings.clone(), ambient, ..StoreOptions::default() };
        Ok(Self { url, options, is_in_pod: false })
    }

    /// For a pod in the object's namespace, whose files and identity belong to that namespace.
    pub(crate) fn in_pod(
        url: &'a str,
        settings: &BTreeMap<String, String>,
        has_secret: bool,
    ) -> Self {
        let ambient = if has_secret { AmbientAccess::Location } else { AmbientAccess::Credentials };
        let options =
            StoreOptions { settings: settings.clone(), ambient, ..StoreOptions::default() };
        Self { url, options, is_in_pod: true }
    }

    fn option(&self, name: &str) -> Option<&str> {
        self.options.settings.get(name).map(String::as_str)
    }

    /// Sets an option that the operator chooses, without checking the limits.
    pub(crate) fn set_option(&mut self, name: &'static str, value: String) {
        self.options.settings.insert(name.to_owned(), value);
    }

    /// Sets who is told while the store does not respond.
    pub(crate) fn set_while_waiting(&mut self, while_waiting: WhileWaiting) {
        self.options.while_waiting = while_waiting;
    }

    /// Whether the region of an S3 bucket can be determined.
    pub(crate) fn has_region(&self) -> bool {
        let is_set = |name| std::env::var(name).is_ok_and(|value| !value.is_empty());
        let has_default = self.options.ambient != AmbientAccess::Nothing
            && (is_set("AWS_REGION") || is_set("AWS_DEFAULT_REGION"));
        has_default || self.option("region").is_some() || self.option("endpoint").is_some()
    }

    /// Adds the credentials in a Secret, which must fit the storage backend.
    pub(crate) fn add_credentials(
        &mut self,
        files: &SecretFiles,
        secret: &SecretContent,
    ) -> Result<(), Failure> {
        match self.url.split_once("://") {
            Some(("gcs", _)) if self.option("anonymous") == Some("true") => Ok(()),
            Some(("gcs", _)) => self.add_google_key(files, secret),
            _ => self.add_access_key(secret),
        }
    }

    fn add_google_key(
        &mut self,
        files: &SecretFiles,
        secret: &SecretContent,
    ) -> Result<(), Failure> {
        let name = &secret.name;
        let remedy = "store a service account key as `credentials.json`; for workload identity, \
            see docs/kubernetes/stores.md";
        let Some(text) = secret.text(&SERVICE_ACCOUNT)? else {
            return Err(Failure::settings(
                format!("Secret {name:?} has no credentials for gcs://"),
                remedy,
            ));
        };
        let subject = format!("the Google credentials in Secret {name:?}");
        let json: Value = serde_json::from_str(&text)
            .map_err(|_| Failure::settings(format!("{subject} are not valid JSON"), remedy))?;
        if let Some(key) = GoogleKey::from_json(&json) {
            self.options.google_key = Some(key);
        } else if self.is_in_pod
            && is_federated_with_google(&json)
            && let Some(path) = store_as_file(files, secret, &SERVICE_ACCOUNT)?
        {
            self.set_option("credential-file", path);
            self.options.ambient = AmbientAccess::Credentials;
        } else {
            let types = GoogleKey::TYPES.join(", ");
            return Err(not_allowed(
                format!("{subject} must have one of the types {types}"),
                remedy,
            ));
        }
        Ok(())
    }

    fn add_access_key(&mut self, secret: &SecretContent) -> Result<(), Failure> {
        let profile = self.option("profile").unwrap_or("default").to_owned();
        if let Some(config) = read_aws_profile(secret, "config", &profile)?
            && let Some(region) = config.get("region")
        {
            self.options.settings.entry("region".to_owned()).or_insert(region.to_owned());
        }
        let [id, key, token] = match read_aws_profile(secret, "credentials", &profile)? {
            Some(section) => {
                // The profile is applied here. The store reads no such file.
                self.options.settings.remove("profile");
                ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"]
                    .map(|key| section.get(key).map(str::to_owned))
            }
            None => [
                secret.text(&ACCESS_KEY_ID)?,
                secret.text(&SECRET_ACCESS_KEY)?,
                secret.text(&SESSION_TOKEN)?,
            ],
        };
        // Azure accepts a SAS token in place of the account's key.
        let has_sas_token = token.is_some() && self.url.starts_with("azblob:");
        let Some(access_key_id) = id.filter(|_| key.is_some() || has_sas_token) else {
            return Err(Failure::settings(
                format!("Secret {:?} has no store credentials", secret.name),
                "add `access-key-id` and `secret-access-key`, or a `credentials` file as in ~/.aws",
            ));
        };
        self.options.credentials = Some(Credentials {
            access_key_id,
            secret_access_key: Secret::new(key.unwrap_or_default()),
            session_token: token.map(Secret::new),
        });
        Ok(())
    }

    /// Opens the store without connecting to it.
    pub(crate) fn open(&self) -> Result<Store, Failure> {
        Store::open(self.url, &self.options).map_err(|error| Failure::caused_by(&error))
    }
}

/// Whether this configures workload identity federation through Google's own token service.
fn is_federated_with_google(json: &Value) -> bool {
    let url = json["token_url"].as_str().and_then(|url| url.strip_prefix("https://sts"));
    let region = url.and_then(|url| url.strip_suffix(".googleapis.com/v1/token"));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    json["type"] == "external_account" && region.is_some_and(|region| region.chars().all(is_plain))
}

/// Reads `[NAME]` or `[profile NAME]` from an AWS file in a Secret. Returns `None` if the Secret
/// lacks the file, and an empty section if the file lacks the profile.
fn read_aws_profile(
    secret: &SecretContent,
    key: &str,
    name: &str,
) -> Result<Option<AwsSection>, Failure> {
    let Some(text) = secret.text(&[key])? else { return Ok(None) };
    let file = AwsFile::parse(&text).map_err(|error| {
        Failure::settings(
            format!("cannot parse {key:?} in Secret {:?}: {error}", secret.name),
            "correct that line; the syntax is that of the files in ~/.aws",
        )
    })?;
    let section = file.section(name).or_else(|| file.section_of_kind("profile", name));
    Ok(Some(section.cloned().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_profile_is_found_in_both_of_the_files_that_aws_has() {
        let credentials = "[default]\naws_access_key_id = A\n\n[prod] # new\nAWS_ACCESS_KEY_ID=B\n";
        let config = "[default]\nregion = r1\n[profile prod]\nregion = r2\ns3 =\n  region = r3\n";
        let data = [("credentials", credentials), ("config", config), ("broken", "[a]\nhunter2")];
        let data = data.map(|(key, text)| (key.to_owned(), text.into())).into();
        let secret = SecretContent { name: "s".to_owned(), data };
        let read = |key, name| read_aws_profile(&secret, key, name).unwrap().unwrap();
        assert_eq!(read("credentials", "default").get("aws_access_key_id"), Some("A"));
        assert_eq!(read("credentials", "prod").get("aws_access_key_id"), Some("B"));
        assert_eq!(read("config", "prod").get("region"), Some("r2"));
        assert_eq!(read("config", "other").get("region"), None);
        let error = format!("{:?}", read_aws_profile(&secret, "broken", "a").err().unwrap());
        assert!(error.contains("line 2") && !error.contains("hunter2"), "{error}");
    }

    /// The ambient access of a store with this Secret, in the operator and in a pod.
    fn access(url: &str, data: &[(&str, &str)]) -> [Option<AmbientAccess>; 2] {
        let data = data.iter().map(|&(key, value)| (key.to_owned(), value.into())).collect();
        let (secret, options) = (SecretContent { name: "s".to_owned(), data }, BTreeMap::new());
        let in_operator = StoreBuilder::in_operator(&ObjectLimits::default(), url, &options, true);
        [in_operator.unwrap(), StoreBuilder::in_pod(url, &options, true)].map(|mut store| {
            store.add_credentials(&SecretFiles::default(), &secret).ok()?;
            Some(store.options.ambient)
        })
    }

    #[test]
    fn a_secret_must_hold_complete_credentials_for_its_backend() {
        for (url, key, value, is_accepted) in [
            ("s3://b", "secret-access-key", "key", true),
            ("gcs://b", "secret-access-key", "key", false),
            ("azblob://b", "storage-key", "\n", false),
            ("azblob://b", "session-token", "sig=x", true),
            ("oss://b", "session-token", "token", false),
            ("s3://b", "credentials", "[default]\ncredential_process = true", false),
            ("s3://b", "credentials.json", r#"{"type": "service_account"}"#, false),
            ("gcs://b", "credentials.json", "{", false),
        ] {
            let expected = [is_accepted.then_some(AmbientAccess::Location); 2];
            assert_eq!(
                access(url, &[("access-key-id", "id"), (key, value)]),
                expected,
                "{url} {key}"
            );
        }
    }

    #[test]
    fn google_credentials_are_accepted_by_type() {
        let (accepted, rejected) = ([Some(AmbientAccess::Location); 2], [None; 2]);
        let only_in_pod = [None, Some(AmbientAccess::Credentials)];
        let external = |url: &str| json!({ "type": "external_account", "token_url": url });
        let from = |source: &str| {
            let source = json!({ "type": source });
            json!({ "type": "impersonated_service_account", "source_credentials": source })
        };
        for (json, expected) in [
            (json!({ "type": "service_account" }), accepted),
            (from("authorized_user"), accepted),
            (from("external_account"), rejected),
            (json!({ "type": "unknown" }), rejected),
            (json!(["external_account"]), rejected),
            (external("https://sts.googleapis.com/v1/token"), only_in_pod),
            (external("https://sts.example/.googleapis.com/v1/token"), rejected),
        ] {
            assert_eq!(access("gcs://b", &[("key.json", &json.to_string())]), expected, "{json}");
        }
    }
}
