//! Tries the included Kubernetes encryption keys on the values of a snapshot.
//!
//! A key's name does not identify it: its secret can be replaced.

use etcd_schema::KeyValue;
use kube_encryption::{KeyName, KeySamples, Keyring};
use std::collections::BTreeMap;

/// Bounds the memory for samples.
const GROUPS_MAX: usize = 128;

/// Keeps the first and the last value of each local key, apart for Secrets, as [`KeySamples`] does.
#[derive(Default)]
pub(crate) struct Sampler<'a>(BTreeMap<(KeyName, bool), [KeyValue<'a>; 2]>);

impl<'a> Sampler<'a> {
    /// Values must be added in revision order.
    pub(crate) fn add(&mut self, kv: KeyValue<'a>) {
        let name = KeyName::of(kv.value).filter(|name| !name.provider.starts_with("kms"));
        let Some(name) = name else { return };
        let group = (name, kv.key.split(|it| *it == b'/').any(|it| it == b"secrets"));
        if self.0.len() < GROUPS_MAX || self.0.contains_key(&group) {
            self.0.entry(group).or_insert([kv; 2])[1] = kv;
        }
    }

    pub(crate) fn finish(self) -> SampledValues {
        let groups = self.0.into_iter().map(|((key, _), ends)| {
            let samples: KeySamples = ends.iter().map(|kv| (kv.key, kv.value)).collect();
            (format!("{}:{}", key.provider, key.name), samples)
        });
        SampledValues(groups.collect())
    }
}

/// Encrypted values, with their key as `provider:name`.
#[derive(Clone, Debug)]
pub(crate) struct SampledValues(Vec<(String, KeySamples)>);

impl SampledValues {
    /// Returns the keys that the keyring has by name, but that do not decrypt their values.
    pub(crate) fn list_wrong_keys(&self, keyring: &Keyring) -> Vec<String> {
        let mut names = keyring.list_key_names();
        names.retain(|name| {
            self.0.iter().any(|(key, samples)| key == name && samples.need_more_than(keyring))
        });
        names
    }
}
