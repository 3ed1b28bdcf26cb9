//! What was read back, when, and what came of it.
//!
//! ```text
//!   <cluster>/checks/20261122T020000Z-3of7.json       a share of all backups
//!   <cluster>/checks/20261122T093000Z-named.json      backups that someone named
//!   <cluster>/checks/20261122T043000Z-keyless-3of7.json   the same kinds, by checksums only
//!   <cluster>/snapshots/<id>/damaged.json             this one was found damaged: it never counts again
//! ```
//!
//! * The share that a backup belongs to is a hash of its name, the same for every version and machine. So a round of
//!   shares covers every backup that was there when it began, whatever comes and goes meanwhile.
//! * Which share is due follows from the newest record of the same division; nothing is kept in between.
//! * Checks without the key have their own rotation and records, so they displace no full check.
//! * Damage is noted before the record of the check, so that a check cut short has not hidden it.

use crate::{
    BackupId, ClusterName,
    history::ChecksummedRange,
    layout::backup_folder,
    repository::{FORMAT, Repository, RepositoryError, accept_existing, create_json, read_json},
};
use futures::stream::{self, StreamExt};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, fmt, num::NonZeroU32, ops::Not, str::FromStr};
use stores::{REQUESTS_PARALLEL, StoreError};

/// The name of the note of damage in a backup's folder.
pub const DAMAGED: &str = "damaged.json";

/// Records that stay of every share: the newest, and the one before it should that one tell of less.
const RECORDS_KEPT: usize = 2;

/// Records of named backups that stay.
const NAMED_RECORDS_KEPT: usize = 32;

/// How many seconds on a record is put when another has its name.
const NAMES_TRIED_MAX: u32 = 60;

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// One of so many equal shares of all backups: `3of7`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct CheckShare {
    index: u32,
    of: NonZeroU32,
}

impl CheckShare {
    /// The one share that is all backups.
    pub const ALL: Self = Self { index: 1, of: NonZeroU32::MIN };

    /// The `index`-th, from 1, of so many; none if there are not so many.
    pub fn new(index: u32, of: NonZeroU32) -> Option<Self> {
        (1..=of.get()).contains(&index).then_some(Self { index, of })
    }

    /// The one that follows the newest check of the same division; the first if there was none.
    pub fn due(of: NonZeroU32, keyless: bool, checks: &[CheckRecord]) -> Self {
        let same = checks.iter().filter(|check| check.keyless == keyless);
        let same = same.filter_map(|check| Some((check.at, check.share?)));
        let newest = same.filter(|(_, share)| share.of == of).max();
        let index = newest.map_or(1, |(_, share)| share.index % of + 1);
        Self { index, of }
    }

    /// This share and all others, each once, in the order in which they are due.
    pub fn all_from_here(self) -> impl Iterator<Item = Self> {
        let of = self.of.get();
        (0..of).map(move |next| Self { index: (self.index - 1 + next) % of + 1, of: self.of })
    }

    /// Whether the backup belongs to it.
    pub fn covers(self, id: BackupId) -> bool {
        let hash = Sha256::digest(id.to_string());
        let head = hash[..8].try_into().expect("a SHA-256 has 32 bytes");
        u64::from_be_bytes(head) % u64::from(self.of.get()) == u64::from(self.index - 1)
    }
}

impl fmt::Display for CheckShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}of{}", self.index, self.of))
    }
}

/// Why something names no share.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid sample {0:?}: expected a value such as 3of7")]
pub struct ShareError(String);

impl FromStr for CheckShare {
    type Err = ShareError;

    fn from_str(text: &str) -> Result<Self, ShareError> {
        let parsed = || {
            let (index, of) = text.split_once("of")?;
            Self::new(index.parse().ok()?, of.parse().ok()?)
        };
        parsed().ok_or_else(|| ShareError(text.to_owned()))
    }
}

impl From<CheckShare> for String {
    fn from(share: CheckShare) -> Self {
        share.to_string()
    }
}

impl TryFrom<String> for CheckShare {
    type Error = ShareError;

    fn try_from(text: String) -> Result<Self, ShareError> {
        text.parse()
    }
}

/// The record of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckRecord {
    format: u32,
    /// When the check began.
    pub at: Timestamp,
    /// Which share it covered; none if backups were named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<CheckShare>,
    /// Backups that were read back whole and proved.
    pub verified: Vec<BackupId>,
    /// Encrypted backups whose stored sizes and checksums are correct. They were not decrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checksummed: Vec<BackupId>,
    /// Backups that were found damaged.
    #[serde(default)]
    pub damaged: Vec<BackupId>,
    /// Whether the check had no key for encrypted data.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub keyless: bool,
    /// Whether a backup or the history could not be checked.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub incomplete: bool,
    /// Whether the check found history that is not authenticated.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub history_unauthenticated: bool,
    /// Whether the check found damaged history.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub history_damaged: bool,
    /// The history whose checksums this check or an earlier one has read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history_checksummed: Vec<ChecksummedRange>,
}

impl CheckRecord {
    /// A check that has found that.
    pub fn new(
        at: Timestamp,
        share: Option<CheckShare>,
        verified: Vec<BackupId>,
        damaged: Vec<BackupId>,
    ) -> Self {
        Self {
            format: FORMAT,
            at,
            share,
            verified,
            checksummed: Vec::new(),
            damaged,
            keyless: false,
            incomplete: false,
            history_unauthenticated: false,
            history_damaged: false,
            history_checksummed: Vec::new(),
        }
    }

    /// Whether it was complete, read at least one backup, with or without a key, and found no
    /// damage.
    pub fn is_success(&self) -> bool {
        let has_read = !self.verified.is_empty() || !self.checksummed.is_empty();
        has_read && self.damaged.is_empty() && !self.incomplete && !self.history_damaged
    }

    /// Where it belongs among others: a share, or the named ones.
    fn kind(&self) -> String {
        let kind = self.share.map_or_else(|| "named".to_owned(), |share| share.to_string());
        if self.keyless { format!("keyless-{kind}") } else { kind }
    }
}

/// A note that a backup is damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamageNote {
    format: u32,
    /// When it was found.
    pub at: Timestamp,
    /// What was found, a line each.
    pub findings: Vec<String>,
}

impl DamageNote {
    /// Damage found at that time.
    pub fn new(at: Timestamp, findings: Vec<String>) -> Self {
        Self { format: FORMAT, at, findings }
    }
}

/// When the latest successful check started.
pub fn find_last_success(checks: &[CheckRecord]) -> Option<Timestamp> {
    checks.iter().filter(|check| check.is_success()).map(|check| check.at).max()
}

/// When each backup was last read back whole.
pub fn last_verified(checks: &[CheckRecord]) -> BTreeMap<BackupId, Timestamp> {
    let mut last = BTreeMap::new();
    for check in checks {
        for id in &check.verified {
            let at = last.entry(*id).or_insert(check.at);
            *at = check.at.max(*at);
        }
    }
    last
}

impl Repository {
    /// Notes for good that a backup is damaged. What was noted first stays.
    pub async fn mark_damaged(
        &self,
        cluster: &ClusterName,
        id: BackupId,
        damage: &DamageNote,
    ) -> Result<(), RepositoryError> {
        let path = format!("{}{DAMAGED}", backup_folder(cluster, id));
        Ok(create_json(self.store(), &path, damage).await.or_else(accept_existing)?)
    }

    /// What was noted of the damage of a backup.
    pub async fn damage(
        &self,
        cluster: &ClusterName,
        id: BackupId,
    ) -> Result<Option<DamageNote>, RepositoryError> {
        match read_json(self.store(), &format!("{}{DAMAGED}", backup_folder(cluster, id))).await {
            Ok(damage) => Ok(Some(damage)),
            Err(RepositoryError::Store(StoreError::NotFound { .. })) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Records a check, then forgets records that newer ones have made needless.
    pub async fn record_check(
        &self,
        cluster: &ClusterName,
        check: &CheckRecord,
    ) -> Result<(), RepositoryError> {
        self.create_record(cluster, check).await?;
        // Only tidiness: a record that cannot be deleted now is deleted by a later check.
        let Ok(records) = self.read_records(cluster).await else { return Ok(()) };
        for path in find_needless(&records) {
            let _ = self.store().delete(path).await;
        }
        Ok(())
    }

    async fn create_record(
        &self,
        cluster: &ClusterName,
        check: &CheckRecord,
    ) -> Result<(), RepositoryError> {
        let mut taken = None;
        for second in 0..NAMES_TRIED_MAX {
            let later = SignedDuration::from_secs(second.into());
            let time = check.at.saturating_add(later).unwrap_or(check.at).strftime(TIME_FORMAT);
            let path = format!("{cluster}/checks/{time}-{}.json", check.kind());
            match create_json(self.store(), &path, check).await {
                Ok(()) => return Ok(()),
                Err(error @ StoreError::Exists { .. }) => taken = Some(error),
                Err(error) => return Err(error.into()),
            }
        }
        Err(taken.expect("one name at least was tried").into())
    }

    /// All records of checks, the oldest first. One that cannot be read is left out: it only tells of the past.
    pub async fn read_checks(
        &self,
        cluster: &ClusterName,
    ) -> Result<Vec<CheckRecord>, RepositoryError> {
        let records = self.read_records(cluster).await?;
        Ok(records.into_iter().map(|(_, check)| check).collect())
    }

    async fn read_records(
        &self,
        cluster: &ClusterName,
    ) -> Result<Vec<(String, CheckRecord)>, RepositoryError> {
        let entries = self.store().list(&format!("{cluster}/checks/")).await?;
        let reads = entries.into_iter().map(|entry| async move {
            let check = read_json::<CheckRecord>(self.store(), &entry.path).await;
            (entry.path, check)
        });
        let mut reads = stream::iter(reads).buffered(REQUESTS_PARALLEL);
        let mut records = Vec::new();
        while let Some((path, check)) = reads.next().await {
            match check {
                Ok(check) => records.push((path, check)),
                Err(error) if error.is_unreachable() => return Err(error),
                Err(_) => {}
            }
        }
        records.sort_by(|a, b| (a.1.at, &a.0).cmp(&(b.1.at, &b.0)));
        Ok(records)
    }
}

/// Paths of records that newer ones of the same kind have made needless. Records are sorted, the oldest first.
/// The latest success stays, however many failures follow it.
fn find_needless(records: &[(String, CheckRecord)]) -> Vec<&str> {
    let success = records.iter().rfind(|(_, check)| check.is_success()).map(|(path, _)| path);
    let mut seen = BTreeMap::new();
    let needless = records.iter().rev().filter(|(path, check)| {
        let seen = seen.entry(check.kind()).or_insert(0);
        *seen += 1;
        let kept = if check.share.is_some() { RECORDS_KEPT } else { NAMED_RECORDS_KEPT };
        *seen > kept && Some(path) != success
    });
    needless.map(|(path, _)| path.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use stores::Store;

    fn seconds(n: i64) -> Timestamp {
        Timestamp::from_second(1_790_000_000 + n).unwrap()
    }

    fn share(text: &str) -> CheckShare {
        text.parse().unwrap()
    }

    #[test]
    fn every_backup_belongs_to_exactly_one_share_and_always_the_same() {
        let ids: Vec<_> = (0..700).map(|n| BackupId::new(1000, seconds(n))).collect();
        let seven = NonZeroU32::new(7).unwrap();
        let shares: Vec<_> = (1..=7).map(|index| CheckShare::new(index, seven).unwrap()).collect();
        for id in &ids {
            assert_eq!(shares.iter().filter(|share| share.covers(*id)).count(), 1);
            assert!(CheckShare::ALL.covers(*id));
        }
        for share in shares {
            let covered = ids.iter().filter(|id| share.covers(**id)).count();
            assert!((60..140).contains(&covered), "{share} of 700 covers {covered}");
        }
        // As the first version computed it; another answer would let backups slip between two shares.
        let id = "00000000000000012345-20261122T164424Z".parse().unwrap();
        assert!(share("2of7").covers(id));
    }

    #[test]
    fn shares_follow_one_another_and_begin_again() {
        let seven = NonZeroU32::new(7).unwrap();
        let check = |n, text| CheckRecord::new(seconds(n), Some(share(text)), vec![], vec![]);
        assert_eq!(CheckShare::due(seven, false, &[]), share("1of7"));
        let named = CheckRecord::new(seconds(9), None, vec![], vec![]);
        let checks = [check(2, "3of7"), check(1, "6of7"), check(3, "1of4"), named];
        assert_eq!(CheckShare::due(seven, false, &checks), share("4of7"));
        assert_eq!(CheckShare::due(seven, false, &[check(1, "7of7")]), share("1of7"));
        let round: Vec<_> = share("2of3").all_from_here().map(|share| share.to_string()).collect();
        assert_eq!(round, ["2of3", "3of3", "1of3"]);
    }

    #[test]
    fn a_share_is_read_as_it_is_written() {
        assert_eq!(share("3of7").to_string(), "3of7");
        for text in ["0of7", "8of7", "1of0", "3/7", "", "of"] {
            assert_eq!(text.parse::<CheckShare>(), Err(ShareError(text.to_owned())));
        }
    }

    #[tokio::test]
    async fn records_are_kept_while_they_tell_something() {
        let root = tempfile::tempdir().unwrap();
        let repository =
            Repository::open_or_create(Store::local(root.path()), seconds(0)).await.unwrap();
        let prod: ClusterName = "prod".parse().unwrap();
        let id = BackupId::new(7, seconds(0));
        for round in 0..5 {
            for index in 1..=3 {
                let share = CheckShare::new(index, NonZeroU32::new(3).unwrap());
                // All within one second: a name that is taken costs no record.
                let check = CheckRecord::new(seconds(round), share, vec![id], vec![]);
                repository.record_check(&prod, &check).await.unwrap();
                repository.record_check(&prod, &check).await.unwrap();
            }
        }
        let checks = repository.read_checks(&prod).await.unwrap();
        assert_eq!(checks.len(), 6, "two of each of three shares");
        assert!(checks.iter().all(|check| check.at == seconds(4)));
        assert_eq!(last_verified(&checks)[&id], seconds(4));
    }

    #[tokio::test]
    async fn keyless_and_failed_checks_displace_no_full_check() {
        let root = tempfile::tempdir().unwrap();
        let repository =
            Repository::open_or_create(Store::local(root.path()), seconds(0)).await.unwrap();
        let (prod, two) = ("prod".parse().unwrap(), NonZeroU32::new(2).unwrap());
        let id = BackupId::new(7, seconds(0));
        let full = CheckRecord::new(seconds(0), Some(share("1of2")), vec![id], vec![]);
        repository.record_check(&prod, &full).await.unwrap();
        for n in 1..=10 {
            let due = CheckShare::due(two, true, &repository.read_checks(&prod).await.unwrap());
            assert_eq!(due, share(if n % 2 == 1 { "1of2" } else { "2of2" }));
            let mut check = CheckRecord::new(seconds(n), Some(due), vec![], vec![]);
            (check.keyless, check.checksummed, check.incomplete) = (true, vec![id], n > 3);
            repository.record_check(&prod, &check).await.unwrap();
        }
        let checks = repository.read_checks(&prod).await.unwrap();
        assert_eq!(CheckShare::due(two, false, &checks), share("2of2"));
        assert_eq!(last_verified(&checks)[&id], seconds(0));
        assert_eq!(find_last_success(&checks), Some(seconds(3)));
    }

    #[tokio::test]
    async fn the_first_note_of_damage_stays() {
        let root = tempfile::tempdir().unwrap();
        let repository =
            Repository::open_or_create(Store::local(root.path()), seconds(0)).await.unwrap();
        let prod: ClusterName = "prod".parse().unwrap();
        let id = BackupId::new(7, seconds(0));
        assert_eq!(repository.damage(&prod, id).await.unwrap(), None);
        let first = DamageNote::new(seconds(1), vec!["page 7 is torn".to_owned()]);
        repository.mark_damaged(&prod, id, &first).await.unwrap();
        repository.mark_damaged(&prod, id, &DamageNote::new(seconds(2), vec![])).await.unwrap();
        assert_eq!(repository.damage(&prod, id).await.unwrap(), Some(first));
    }
}
