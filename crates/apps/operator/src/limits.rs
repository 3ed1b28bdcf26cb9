//! What objects may use of the operator's own environment: its cloud identity, its files, its variables.
//!
//! | an object asks for | allowed |
//! | --- | --- |
//! | a store option | if listed here; none names a file or variable of the operator |
//! | a store of `file://` | below a folder given with `--file-stores` |
//! | a store without credentials | as `fleet::access` decides, and never with `--no-ambient-credentials` |
//! | the operator's default region and endpoint, or its Unix sockets | likewise |

use crate::failure::{ConditionReason, Failure};
use etcd_live::ConnectOptions;
use std::{
    collections::BTreeMap,
    path::{Component, PathBuf},
};
use stores::AmbientAccess;

/// What the operator's flags allow objects to use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectLimits {
    /// Build stores only from their spec and Secrets.
    pub no_ambient_credentials: bool,
    /// The folders below which stores of `file://` are allowed.
    pub file_stores: Vec<PathBuf>,
}

/// The store options that an object may set.
const STORE_OPTIONS: [&str; 16] = [
    "account",
    "anonymous",
    "as-of",
    "checksum",
    "endpoint",
    "external-id",
    "path-style",
    "profile",
    "region",
    "retries",
    "role-arn",
    "show-deleted",
    "sse",
    "sse-kms-key",
    "storage-class",
    "timeout",
];

impl ObjectLimits {
    /// Returns what a store may take from the operator's environment, or rejects the store.
    pub(crate) fn check_store(
        &self,
        url: &str,
        options: &BTreeMap<String, String>,
        has_secret: bool,
    ) -> Result<AmbientAccess, Failure> {
        if url.contains('?') {
            return Err(not_allowed(
                "the store URL has a query",
                "move the options to spec.options",
            ));
        }
        if let Some(option) = options.keys().find(|name| !STORE_OPTIONS.contains(&name.as_str())) {
            return Err(reject_option(option));
        }
        if !matches!(url.split_once("://"), Some(("s3" | "gcs" | "azblob" | "oss", _))) {
            return self.check_folder(url).map(|()| AmbientAccess::Nothing);
        }
        let is_anonymous = options.get("anonymous").is_some_and(|value| value == "true");
        match (has_secret || is_anonymous, self.no_ambient_credentials) {
            (true, true) => Ok(AmbientAccess::Nothing),
            (true, false) => Ok(AmbientAccess::Location),
            (false, false) => Ok(AmbientAccess::Credentials),
            (false, true) => Err(not_allowed(
                "the store has no credentials, and may not use the operator's cloud identity",
                "reference a Secret in spec.credentials",
            )),
        }
    }

    /// The options for connections from the operator's process to an object's etcd.
    pub(crate) fn connect_options(&self) -> ConnectOptions {
        ConnectOptions {
            allow_unix_sockets: !self.no_ambient_credentials,
            ..ConnectOptions::unattended()
        }
    }

    /// Checks the parsed path, because a URL has many ways to spell `..`.
    fn check_folder(&self, url: &str) -> Result<(), Failure> {
        let is_within = |path: PathBuf| {
            path.components().all(|part| part != Component::ParentDir)
                && self.file_stores.iter().any(|folder| path.starts_with(folder))
        };
        match stores::directory_of(url).is_some_and(is_within) {
            true => Ok(()),
            false => Err(not_allowed(
                format!("{url} is not in a directory that this operator allows for stores"),
                "use a bucket, or mount the directory in the operator and pass it with --file-stores",
            )),
        }
    }
}

fn reject_option(option: &str) -> Failure {
    let remedy = match option {
        "ca" => "store the certificate in a Secret and reference it in spec.ca",
        "credential-file" => "store the file in a Secret and reference it in spec.credentials",
        "sse-key-file" | "sse-key-env" => {
            "remove the option; use spec.encryption to encrypt with your own keys"
        }
        _ => {
            let remedy = format!("use one of {}", STORE_OPTIONS.join(", "));
            return Failure::settings(
                format!("spec.options has the unknown option {option:?}"),
                remedy,
            );
        }
    };
    let reason = "it refers to a file or environment variable of the operator";
    not_allowed(format!("spec.options.{option} is not allowed: {reason}"), remedy)
}

pub(crate) fn not_allowed(text: impl Into<String>, remedy: impl Into<String>) -> Failure {
    Failure { reason: ConditionReason::NotAllowed, ..Failure::settings(text, remedy) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_OPTIONS: &BTreeMap<String, String> = &BTreeMap::new();

    #[test]
    fn folders_of_the_operator_are_for_stores_only_where_it_was_told_so() {
        let limits =
            ObjectLimits { file_stores: vec!["/backups".into()], ..ObjectLimits::default() };
        let is_allowed = |url: &str| limits.check_store(url, NO_OPTIONS, false).is_ok();
        assert!(is_allowed("file:///backups/prod") && is_allowed("file:///backups"));
        for url in [
            "file:///spool",
            "file:///backups/../spool",
            "file:///backups-2",
            "file:///backups/%2e%2e/spool",
            "file:///backups/..%2fspool",
            "file:///backups/.\t./spool",
            "file:///backups/..\\spool",
            "file:///backups/.. ",
            "FILE:///spool",
            "/spool",
        ] {
            assert!(!is_allowed(url), "{url}");
        }
        assert!(ObjectLimits::default().check_store("file:///backups", NO_OPTIONS, false).is_err());
    }

    #[test]
    fn the_operators_identity_is_lent_unless_that_is_forbidden() {
        let limits = ObjectLimits { no_ambient_credentials: true, ..ObjectLimits::default() };
        let check = |limits: &ObjectLimits, has_secret| {
            limits.check_store("s3://b", NO_OPTIONS, has_secret)
        };
        assert_eq!(check(&ObjectLimits::default(), false), Ok(AmbientAccess::Credentials));
        assert_eq!(check(&ObjectLimits::default(), true), Ok(AmbientAccess::Location));
        assert!(check(&limits, false).unwrap_err().text().contains("spec.credentials"));
        assert_eq!(check(&limits, true), Ok(AmbientAccess::Nothing));
        let anonymous = [("anonymous".to_owned(), "true".to_owned())].into();
        assert_eq!(limits.check_store("s3://b", &anonymous, false), Ok(AmbientAccess::Nothing));
    }

    #[test]
    fn no_object_names_files_and_variables_of_the_operator() {
        let limits = ObjectLimits::default();
        for option in ["ca", "credential-file", "sse-key-file", "sse-key-env", "unlisted"] {
            let options = [(option.to_owned(), "/x".to_owned())].into();
            let failure = limits.check_store("s3://b", &options, true).unwrap_err();
            assert!(failure.message.contains(option), "{failure:?}");
            assert!(limits.check_store(&format!("s3://b?{option}=/x"), NO_OPTIONS, true).is_err());
        }
    }
}
