//! Reads the hooks from a Helm record, because a hook's own object does not name its release.

use super::ObjectName;
use base64::{Engine, prelude::BASE64_STANDARD};
use serde::Deserialize;
use serde_json::Value;
use std::io::{BufReader, Read};

/// The most that is decompressed of a record.
const RECORD_BYTES_MAX: u64 = 64 << 20;

/// The manifest may be that of a Secret.
#[derive(Clone, Deserialize)]
pub(super) struct Hook {
    name: String,
    manifest: String,
}

#[derive(Deserialize)]
struct Record {
    hooks: Vec<Hook>,
}

impl Hook {
    pub(super) fn read_all(record: &Value) -> Option<Vec<Self>> {
        let mut bytes = BASE64_STANDARD.decode(record["data"]["release"].as_str()?).ok()?;
        if record["kind"] == "Secret" {
            bytes = BASE64_STANDARD.decode(bytes).ok()?;
        }
        let json = flate2::read::GzDecoder::new(&bytes[..]).take(RECORD_BYTES_MAX);
        serde_json::from_reader(BufReader::new(json)).ok().map(|it: Record| it.hooks)
    }

    /// Whether it creates an object, if its release is in the namespace `default`.
    pub(super) fn creates(&self, object: &ObjectName, default: &str) -> bool {
        let words = || {
            self.manifest
                .split(|it: char| !it.is_alphanumeric() && it != '-')
                .filter(|it| !it.is_empty())
        };
        let is_named =
            |name: &str| words().zip(words().skip(1)).any(|it| it == ("namespace", name));
        self.name == object.name
            && object.namespace.as_deref().is_none_or(|it| it == default || is_named(it))
    }
}
