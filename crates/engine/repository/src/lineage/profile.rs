//! Evidence of descent from the data itself, without any key name or value.
//!
//! If a later state descends from one at revision R, each of its keys that was created at or before
//! R exists in the earlier state. It is unchanged, or its version rose by at most one for each
//! revision since R. A sample can disprove descent in this way, but cannot confirm it.
//!
//! A key is identified by its create revision and the length of its name. A hash of the name would
//! let a reader test guesses. The sample is selected by create revision, so two backups select the
//! same keys independently.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt};
use units::Revision;

/// An emptied etcd reuses the lowest revisions first.
const OLDEST_KEYS: usize = 16;

/// A rollback can affect keys of any age.
const SPREAD_KEYS: usize = 48;

/// What a manifest records of the keys, to compare them with those of other backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataProfile {
    /// The number of keys with a lease.
    pub leased_keys: u64,
    /// The last restore by Lifeboat that the data has been through.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreOrigin>,
    /// Whether that restore is known to replace the original cluster, instead of being a copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaces_original: bool,
    /// Whether it was meant to have all writes, but not all hosts were asked for their backups.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumes_latest: bool,
    /// The raft index of the last entry that the database has applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raft_index: Option<u64>,
    /// The stamps with the lowest create revisions.
    oldest: String,
    /// The stamps with the lowest [`scatter`] of their create revision, in that order.
    spread: String,
    /// One hex digit for each stamp of `oldest`, and then of `spread`: its value's length modulo 16.
    #[serde(skip_serializing_if = "String::is_empty")]
    lengths: String,
    /// Whether `spread` has the stamps of all keys.
    complete: bool,
}

/// What a restore records in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrigin {
    /// The revision that was restored.
    pub from: Revision,
    /// The revision that the restored cluster started at.
    pub to: Revision,
}

/// What a sample records of one key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyStamp {
    /// Its create revision.
    pub created: i64,
    /// The length of its name in bytes.
    pub name_length: usize,
    /// How often it was written.
    pub version: i64,
    /// Its mod revision.
    pub modified: i64,
    /// The length of its value in bytes. A sample keeps only the lowest four bits.
    pub value_length: usize,
}

/// Builds a [`DataProfile`] in constant memory.
#[derive(Debug, Default)]
pub struct ProfileSampler {
    oldest: BTreeSet<KeyStamp>,
    spread: BTreeSet<(u64, KeyStamp)>,
    has_dropped: bool,
    leased_keys: u64,
}

/// How many sampled keys of a later state, created up to the earlier revision, are of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Overlap {
    /// Keys that can descend from an earlier one.
    pub(super) survivors: usize,
    /// Those of them that are unchanged.
    pub(super) unchanged: usize,
    /// Keys that cannot descend from the earlier state.
    pub(super) contradictions: usize,
    /// Keys that both states have, in any version.
    pub(super) common: usize,
    /// Keys whose create revision belongs to other keys in the earlier state.
    pub(super) foreign: usize,
    /// Keys of the earlier state that no later key descends from.
    pub(super) gone: usize,
}

impl Overlap {
    /// Whether the later state can descend from the earlier one, and some key shows that.
    pub(super) fn shows_descent(&self) -> bool {
        self.survivors > 0 && self.contradictions == 0
    }
}

impl ProfileSampler {
    /// Adds a key that exists at the snapshot's revision.
    pub fn add(&mut self, mut stamp: KeyStamp, has_lease: bool) {
        // The record of a revision bump has no name, and is not a key.
        if stamp.name_length == 0 {
            return;
        }
        stamp.value_length %= 16;
        self.leased_keys += u64::from(has_lease);
        keep_lowest(&mut self.oldest, stamp, OLDEST_KEYS);
        self.has_dropped |=
            keep_lowest(&mut self.spread, (scatter(stamp.created), stamp), SPREAD_KEYS);
    }

    /// Returns the profile of the keys that were added.
    pub fn finish(self, restore: Option<RestoreOrigin>, raft_index: Option<u64>) -> DataProfile {
        let join = |stamps: Vec<String>| stamps.join(" ");
        let all = self.oldest.iter().chain(self.spread.iter().map(|(_, stamp)| stamp));
        DataProfile {
            lengths: all.map(|stamp| format!("{:x}", stamp.value_length)).collect(),
            leased_keys: self.leased_keys,
            restore,
            replaces_original: false,
            assumes_latest: false,
            raft_index,
            oldest: join(self.oldest.iter().map(ToString::to_string).collect()),
            spread: join(self.spread.iter().map(|(_, stamp)| stamp.to_string()).collect()),
            complete: !self.has_dropped,
        }
    }
}

/// Returns whether the set had no room for an item.
fn keep_lowest<T: Ord>(set: &mut BTreeSet<T>, item: T, max: usize) -> bool {
    if set.len() == max && set.last() < Some(&item) {
        return true;
    }
    set.insert(item);
    set.len() > max && set.pop_last().is_some()
}

/// Fibonacci hashing. It is part of the stored format.
fn scatter(revision: i64) -> u64 {
    revision.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl DataProfile {
    /// Compares a `later` profile with this one, which is of the state at `revision`. Returns `None`
    /// if one of them cannot be parsed.
    pub(super) fn compare(&self, revision: Revision, later: &Self) -> Option<Overlap> {
        // Earlier releases recorded no lengths.
        let has_lengths = !self.lengths.is_empty() && !later.lengths.is_empty();
        let (earlier, later) = (self.parse(has_lengths)?, later.parse(has_lengths)?);
        let mut overlap = Overlap::default();
        for stamp in later.stamps.iter().filter(|stamp| stamp.created <= revision.0) {
            let peers = || earlier.list_created_with(stamp);
            let is_common = peers().any(|peer| peer.name_length == stamp.name_length);
            let survives = peers().any(|peer| stamp.can_follow(peer, revision));
            let is_certain = earlier.has_all_created_with(stamp);
            overlap.survivors += usize::from(survives);
            overlap.unchanged += usize::from(earlier.stamps.contains(stamp));
            overlap.contradictions += usize::from(is_certain && !survives);
            overlap.common += usize::from(is_common);
            overlap.foreign += usize::from(is_certain && !is_common && peers().next().is_some());
        }
        let is_gone = |stamp: &&KeyStamp| {
            later.has_all_created_with(stamp)
                && !later.list_created_with(stamp).any(|it| it.can_follow(stamp, revision))
        };
        overlap.gone = earlier.stamps.iter().filter(is_gone).count();
        Some(overlap)
    }

    fn parse(&self, has_lengths: bool) -> Option<Sample> {
        let (oldest, spread) = (parse_stamps(&self.oldest)?, parse_stamps(&self.spread)?);
        let ends = oldest.last().zip(spread.last());
        let limits =
            ends.map_or((0, 0), |(oldest, spread)| (oldest.created, scatter(spread.created)));
        let mut digits = self.lengths.chars();
        let add_length = |stamp| {
            let length = if has_lengths { digits.next()?.to_digit(16)? } else { 0 };
            Some(KeyStamp { value_length: length as usize, ..stamp })
        };
        let stamps = oldest.into_iter().chain(spread).map(add_length).collect::<Option<_>>()?;
        Some(Sample { stamps, limits: (!self.complete).then_some(limits) })
    }
}

struct Sample {
    stamps: BTreeSet<KeyStamp>,
    /// It has all keys whose create revision, or its [`scatter`], is below these. `None`: all keys.
    limits: Option<(i64, u64)>,
}

impl Sample {
    fn list_created_with(&self, stamp: &KeyStamp) -> impl Iterator<Item = &KeyStamp> {
        self.stamps.iter().filter(move |it| it.created == stamp.created)
    }

    fn has_all_created_with(&self, &KeyStamp { created, .. }: &KeyStamp) -> bool {
        self.limits.is_none_or(|(oldest, spread)| created < oldest || scatter(created) < spread)
    }
}

impl KeyStamp {
    fn can_follow(&self, earlier: &Self, revision: Revision) -> bool {
        let writes = self.version.saturating_sub(earlier.version);
        self == earlier
            || self.name_length == earlier.name_length
                && (1..=self.modified.saturating_sub(revision.0)).contains(&writes)
    }
}

impl fmt::Display for KeyStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { created, name_length, version, modified, .. } = *self;
        write!(f, "{created}.{name_length}.{version}.{}", modified.wrapping_sub(created))
    }
}

fn parse_stamps(text: &str) -> Option<Vec<KeyStamp>> {
    let parse = |word: &str| {
        let mut numbers = word.split('.').map(|number| number.parse::<i64>().ok());
        let mut next = || numbers.next().flatten();
        let (created, name_length, version) = (next()?, next()?.try_into().ok()?, next()?);
        let modified = created.wrapping_add(next()?);
        Some(KeyStamp { created, name_length, version, modified, value_length: 0 })
    };
    // The limit bounds the cost of a comparison.
    let words = text.split_whitespace();
    (words.clone().count() <= 16 * SPREAD_KEYS).then(|| words.map(parse).collect())?
}
