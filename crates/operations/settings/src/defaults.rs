//! The `defaults` section: cluster settings that apply to every cluster that does not have its own.
//!
//! A cluster's own setting replaces the default as a whole. Sections are not merged, because a
//! merged retention policy or certificate pair would be one that nobody wrote.

use crate::{ClusterSettings, Problem, Settings};
use serde::{
    Deserialize, Deserializer,
    de::{
        DeserializeSeed, IgnoredAny, IntoDeserializer, MapAccess, Visitor,
        value::{MapAccessDeserializer, UnitDeserializer},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// These identify a cluster and its data. A cluster that inherited them would get another's
/// backups.
const NOT_INHERITED: [&str; 3] = ["name", "endpoints", "volume-snapshot"];

/// Every cluster needs these, from itself or from `defaults`.
const REQUIRED: [&str; 2] = ["repositories", "schedule"];

/// The settings that apply to the clusters that an admin host finds.
const WATCHED: [&str; 7] = [
    "verify",
    "drill",
    "retention",
    "prune",
    "stale-after",
    "heartbeat-file",
    "keys-kept-elsewhere",
];

type Keys = BTreeMap<String, IgnoredAny>;

/// Which settings a file spells out. `history: false` and an absent `history` differ only here.
#[derive(Deserialize)]
pub(super) struct WrittenKeys {
    defaults: Option<Keys>,
    #[serde(default, deserialize_with = "deserialize_present")]
    clusters: Option<Vec<Keys>>,
}

/// An emptied `clusters:` is a mistake, which must not turn a backup host into an admin host.
fn deserialize_present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<Keys>>, D::Error> {
    crate::emptied::or_default(from).map(Some)
}

/// For each setting in `defaults`, the names of the clusters that inherit it.
#[derive(Clone, Debug, Default)]
pub(super) struct Inheritance(BTreeMap<String, BTreeSet<String>>);

impl WrittenKeys {
    pub(super) fn find_misplaced(&self) -> Vec<Problem> {
        let misplaced = NOT_INHERITED.into_iter().filter(|key| self.is_default(key));
        misplaced
            .map(|key| problem(format!("defaults.{key}"), "must be set in each cluster instead"))
            .collect()
    }

    /// Completes each cluster from `defaults`, and returns the required settings that are missing.
    pub(super) fn apply_defaults(&self, settings: &mut Settings) -> Vec<Problem> {
        if self.clusters.is_none() {
            settings.start_watching();
            let written = self.defaults.iter().flat_map(Keys::keys);
            let unused = written.filter(|key| !WATCHED.contains(&key.as_str()));
            let what = "applies only to backups, but the file has no `clusters`";
            return unused.map(|key| problem(format!("defaults.{key}"), what)).collect();
        }
        let mut missing = Vec::new();
        for (cluster, own) in settings.clusters.iter_mut().zip(self.clusters.iter().flatten()) {
            let name = cluster.name.to_string();
            for key in REQUIRED.iter().filter(|it| !own.contains_key(**it) && !self.is_default(it))
            {
                let what = "is missing: set it in the cluster or in `defaults`";
                missing.push(problem(format!("clusters.{name}.{key}"), what));
            }
            let Some(defaults) = &settings.defaults else { continue };
            copy_settings(defaults, cluster, |key| {
                let inherits = self.is_default(key) && !own.contains_key(key);
                if inherits {
                    settings.inheritance.0.entry(key.to_owned()).or_default().insert(name.clone());
                }
                inherits
            });
        }
        missing
    }

    fn is_default(&self, key: &str) -> bool {
        self.defaults.as_ref().is_some_and(|keys| keys.contains_key(key))
    }
}

fn problem(at: String, what: &str) -> Problem {
    Problem { at, what: what.to_owned(), line: None }
}

fn copy_settings(
    from: &ClusterSettings,
    to: &mut ClusterSettings,
    mut is_inherited: impl FnMut(&str) -> bool,
) {
    macro_rules! copy {
        ($($field:ident),*) => {
            // Without `..`, so that a new setting cannot be forgotten here.
            let ClusterSettings { name: _, endpoints: _, volume_snapshot: _, $($field),* } = from;
            $(if is_inherited(&stringify!($field).replace('_', "-")) {
                to.$field.clone_from($field);
            })*
        };
    }
    copy! {
        tls, user, password_file, repositories, schedule, history, verify, drill, defragment,
        retention, prune, include, include_unencrypted, discover_files, keys_kept_elsewhere,
        hash_mismatch, stale_after, heartbeat_file
    }
}

impl Inheritance {
    /// Reports a problem once, under `defaults`, if every cluster that inherits the setting has it.
    pub(super) fn attribute(&self, problems: Vec<Problem>) -> Vec<Problem> {
        let mut counts = BTreeMap::<_, usize>::new();
        for problem in &problems {
            if let Some((at, _)) = self.find_origin(&problem.at) {
                *counts.entry((at, problem.what.clone())).or_default() += 1;
            }
        }
        let mut reported = BTreeSet::new();
        let attribute = |problem: Problem| {
            let Some((at, clusters)) = self.find_origin(&problem.at) else { return Some(problem) };
            let shared = (at.clone(), problem.what.clone());
            if counts[&shared] < clusters {
                return Some(problem);
            }
            reported.insert(shared).then_some(Problem { at, ..problem })
        };
        problems.into_iter().filter_map(attribute).collect()
    }

    /// The path in `defaults` of a cluster's inherited setting, and how many clusters inherit it.
    fn find_origin(&self, at: &str) -> Option<(String, usize)> {
        let at = at.strip_prefix("clusters.")?;
        // Cluster names may contain dots.
        at.match_indices('.').find_map(|(dot, _)| {
            let (name, path) = (&at[..dot], &at[dot + 1..]);
            let clusters = self.0.get(path.split(['.', '[']).next()?)?;
            clusters.contains(name).then(|| (format!("defaults.{path}"), clusters.len()))
        })
    }
}

/// Reads `defaults` as a cluster, so that it has the same syntax and the same error messages.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<ClusterSettings>, D::Error> {
    from.deserialize_any(Section)
}

struct Section;

impl<'de> Visitor<'de> for Section {
    type Value = Option<ClusterSettings>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a section with cluster settings")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        let map = WithPlaceholders { pending: &NOT_INHERITED, map };
        ClusterSettings::deserialize(MapAccessDeserializer::new(map)).map(Some)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_none<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }
}

/// A map, preceded by placeholders for the settings that only a cluster has.
struct WithPlaceholders<A> {
    pending: &'static [&'static str],
    map: A,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WithPlaceholders<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        match self.pending.first() {
            Some(key) => seed.deserialize(key.into_deserializer()).map(Some),
            None => self.map.next_key_seed(seed),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        match self.pending.split_off_first() {
            Some(&"name") => seed.deserialize("defaults".into_deserializer()),
            Some(_) => seed.deserialize(UnitDeserializer::new()),
            None => self.map.next_value_seed(seed),
        }
    }
}
