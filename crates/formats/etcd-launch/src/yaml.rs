//! YAML that other programs read: etcd's config file, manifests of pods.
//!
//! Those programs take the last of two equal keys, and ignore keys that they do not know. So does this reader.

use serde::de::DeserializeOwned;
use serde_saphyr::options::DuplicateKeyPolicy;

/// Where a file is not what it should be. It quotes nothing of the file, which may hold passwords.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unexpected content at line {line}, column {column}")]
pub struct LenientYamlError {
    line: u64,
    column: u64,
}

/// Reads a whole file. An empty one, or one of comments only, sets nothing.
pub(crate) fn parse_lenient_yaml<T: DeserializeOwned + Default>(
    text: &str,
) -> Result<T, LenientYamlError> {
    let is_blank = |line: &str| line.trim().is_empty() || line.trim_start().starts_with('#');
    if text.lines().all(is_blank) {
        return Ok(T::default());
    }
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        coerce_quoted_scalars: true,
        with_snippet: false,
    };
    serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let location = error.location();
        LenientYamlError {
            line: location.map_or(1, |location| location.line()),
            column: location.map_or(1, |location| location.column()),
        }
    })
}
