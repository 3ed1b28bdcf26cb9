//! What objects may use of the operator's own environment: its cloud identity, its files, its variables.
//!
//! | an object asks for | allowed |
//! | --- | --- |
//! | store options that name files or variables of the operator | never; Secrets are for that |
//! | a store of `file://` | below a folder given with `--file-stores` |
//! | a store without credentials | unless `--no-ambient-credentials` is given |

use crate::{
    api::BackupStoreSpec,
    failure::{ConditionReason, Failure},
};
use std::path::{Path, PathBuf};

/// What the operator's flags allow objects to use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectLimits {
    /// Refuse stores without credentials.
    pub no_ambient_credentials: bool,
    /// The folders below which stores of `file://` are allowed.
    pub file_stores: Vec<PathBuf>,
}

/// Store options that name something of the operator, with what to use instead.
const OPERATOR_OPTIONS: [(&str, &str); 4] = [
    ("ca", "store the certificate in a Secret and reference it in spec.ca"),
    ("credential-file", "store the file in a Secret and reference it in spec.credentials"),
    ("sse-key-file", "remove the option; use spec.encryption to encrypt with your own keys"),
    ("sse-key-env", "remove the option; use spec.encryption to encrypt with your own keys"),
];

impl ObjectLimits {
    /// Refuses a store that asks for more than is allowed.
    pub fn check_store(&self, spec: &BackupStoreSpec) -> Result<(), Failure> {
        if let Some((option, instead)) =
            OPERATOR_OPTIONS.iter().find(|(option, _)| spec.options.contains_key(*option))
        {
            let text = format!(
                "spec.options.{option} is not allowed: it refers to a file or environment variable of the operator"
            );
            return Err(not_allowed(text, *instead));
        }
        if spec.url.starts_with("file:") {
            return self.check_folder(&spec.url);
        }
        let is_anonymous = spec.options.get("anonymous").is_some_and(|value| value == "true");
        self.check_identity(spec.credentials.is_some() || is_anonymous)
    }

    /// Refuses the operator's own cloud identity if it would be needed but is not allowed.
    pub fn check_identity(&self, has_credentials: bool) -> Result<(), Failure> {
        match has_credentials || !self.no_ambient_credentials {
            true => Ok(()),
            false => Err(not_allowed(
                "the store has no credentials, and this operator does not allow use of its own cloud identity (--no-ambient-credentials)",
                "reference a Secret in spec.credentials",
            )),
        }
    }

    fn check_folder(&self, url: &str) -> Result<(), Failure> {
        let path = url.strip_prefix("file://").map(Path::new).filter(|path| is_plain(path));
        let is_within =
            |path: &Path| self.file_stores.iter().any(|folder| path.starts_with(folder));
        match path.is_some_and(is_within) {
            true => Ok(()),
            false => Err(not_allowed(
                format!("{url} is not in a directory that this operator allows for stores"),
                "use a bucket, or mount the directory in the operator and pass it with --file-stores",
            )),
        }
    }
}

/// Whether a path is absolute and has no `..` or escapes.
fn is_plain(path: &Path) -> bool {
    let text = path.to_string_lossy();
    path.is_absolute() && !text.contains('%') && !text.split('/').any(|part| part == "..")
}

fn not_allowed(text: impl Into<String>, remedy: impl Into<String>) -> Failure {
    Failure { reason: ConditionReason::NotAllowed, ..Failure::settings(text, remedy) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn spec(url: &str, more: serde_json::Value) -> BackupStoreSpec {
        let mut spec = json!({ "url": url });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn folders_of_the_operator_are_for_stores_only_where_it_was_told_so() {
        let limits =
            ObjectLimits { file_stores: vec!["/backups".into()], ..ObjectLimits::default() };
        let is_allowed = |url: &str| limits.check_store(&spec(url, json!({}))).is_ok();
        assert!(is_allowed("file:///backups/prod") && is_allowed("file:///backups"));
        for url in [
            "file:///spool",
            "file:///backups/../spool",
            "file:///backups-2",
            "file:///backups/%2e%2e/spool",
        ] {
            assert!(!is_allowed(url), "{url}");
        }
        assert!(ObjectLimits::default().check_store(&spec("file:///backups", json!({}))).is_err());
    }

    #[test]
    fn the_operators_identity_is_lent_unless_that_is_forbidden() {
        let limits = ObjectLimits { no_ambient_credentials: true, ..ObjectLimits::default() };
        let own = spec("s3://b", json!({}));
        assert!(ObjectLimits::default().check_store(&own).is_ok());
        assert!(limits.check_store(&own).unwrap_err().text().contains("spec.credentials"));
        let given = json!({ "credentials": { "secretName": "s" } });
        assert!(limits.check_store(&spec("s3://b", given)).is_ok());
        assert!(
            limits
                .check_store(&spec("s3://b", json!({ "options": { "anonymous": "true" } })))
                .is_ok()
        );
    }

    #[test]
    fn no_object_names_files_and_variables_of_the_operator() {
        for option in ["ca", "credential-file", "sse-key-file", "sse-key-env"] {
            let spec = spec("s3://b", json!({ "options": { option: "/var/run/x" } }));
            let failure = ObjectLimits::default().check_store(&spec).unwrap_err();
            assert!(failure.message.contains(option), "{failure:?}");
        }
    }
}
