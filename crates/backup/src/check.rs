//! Backups verified one after the other, with what was found noted in their repository.
//!
//! * Damage is noted in the backup's own folder at once; the record of the check follows when all are done.
//! * A share of which something could not be found out is not recorded as done: it comes again.

use crate::{
    event::Watcher,
    verify::{ObjectFindings, ObjectScope, VerifyError, verify_stored, verify_with_objects},
};
use codec::Identities;
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Repository, RepositoryError,
    checks::{CheckRecord, CheckShare, DamageNote},
    history::ChecksummedRange,
    listing::{ListedBackup, Listing, State},
};
use std::{num::NonZeroU32, path::Path};

/// Which backups of a cluster are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckSelection {
    /// Only the newest backup.
    Newest,
    /// All backups of the cluster.
    All,
    /// The next of so many equal shares that has any.
    Share(NonZeroU32),
    /// The same, in the separate rotation of checks without the key.
    KeylessShare(NonZeroU32),
}

/// The backups that are checked, and the share of all that they are; none if they are no share.
#[derive(Debug)]
pub struct SelectedBackups<'l> {
    /// The share, which is noted as done when all of it is.
    pub share: Option<CheckShare>,
    /// The backups, newest first.
    pub backups: Vec<&'l ListedBackup>,
}

impl CheckSelection {
    /// Chooses them. Which share is due is what the checks before have noted in the repository.
    pub async fn of<'l>(
        self,
        repository: &Repository,
        listing: &'l Listing,
    ) -> Result<SelectedBackups<'l>, RepositoryError> {
        let share = match self {
            Self::Newest => {
                let backups = listing.backups.first().into_iter().collect();
                return Ok(SelectedBackups { share: None, backups });
            }
            Self::All => CheckShare::ALL,
            Self::Share(of) | Self::KeylessShare(of) => {
                let checks = repository.read_checks(&listing.cluster).await?;
                let due = CheckShare::due(of, matches!(self, Self::KeylessShare(_)), &checks);
                // Of few backups some shares have none, and to read nothing proves nothing.
                let has_any =
                    |share: &CheckShare| listing.backups.iter().any(|b| share.covers(b.id()));
                due.all_from_here().find(has_any).unwrap_or(due)
            }
        };
        let covered = listing.backups.iter().filter(|backup| share.covers(backup.id()));
        Ok(SelectedBackups { share: Some(share), backups: covered.collect() })
    }
}

/// How backups are checked.
#[derive(Debug)]
pub struct CheckRun<'a> {
    /// The repository that the backups are in.
    pub repository: &'a Repository,
    /// The cluster whose backups are checked.
    pub cluster: &'a ClusterName,
    /// The keys that decrypt the backups.
    pub identities: &'a Identities,
    /// Where they are unpacked.
    pub spool_dir: &'a Path,
    /// Whether only sizes are compared: nothing is read back, and nothing noted.
    pub quick: bool,
    /// Whether encrypted backups are checked by their stored checksums if there are no identities.
    pub allow_keyless: bool,
    /// Whether Kubernetes objects are checked too.
    pub objects: ObjectScope,
    /// Whether what is found is noted in the repository.
    pub record: bool,
    /// The result for history, if that was checked first.
    pub history: HistoryCheck,
}

/// What the record of a check includes about history.
#[derive(Debug, Default)]
pub struct HistoryCheck {
    /// Whether history could not be checked.
    pub is_incomplete: bool,
    /// Whether damage was found.
    pub is_damaged: bool,
    /// What a check without the key has read.
    pub checksummed: Vec<ChecksummedRange>,
}

/// What was found of one backup.
#[derive(Debug)]
pub enum CheckVerdict {
    /// It is what its manifest says. It has findings if Kubernetes objects were checked.
    Sound(Option<ObjectFindings>),
    /// It is not: a line for each thing found.
    Damaged(Vec<String>),
    /// It could not be found out.
    Unknown(VerifyError),
    /// It was removed meanwhile: it is no backup any more, and so not a damaged one.
    Gone,
}

/// What was found of all.
#[derive(Debug, Default)]
pub struct CheckResults {
    /// Backups that are what their manifests say.
    pub sound: Vec<BackupId>,
    /// Encrypted backups that passed the weaker check without a key.
    pub checksummed: Vec<BackupId>,
    /// Backups that are not.
    pub damaged: Vec<BackupId>,
    /// Backups of which it could not be found out.
    pub unknown: Vec<BackupId>,
    /// What could not be noted.
    pub unrecorded: Vec<RepositoryError>,
}

impl CheckRun<'_> {
    /// Checks `backups`, which are that share of all, or were named. `watch` makes a watcher for each; `tell` hears of
    /// each as soon as it is known.
    pub async fn run(
        &self,
        backups: &[&ListedBackup],
        share: Option<CheckShare>,
        begun: Timestamp,
        watch: impl Fn(&ListedBackup) -> Watcher,
        mut tell: impl FnMut(&ListedBackup, CheckVerdict),
    ) -> CheckResults {
        let mut checked = CheckResults::default();
        for backup in backups {
            let verdict = self.check_backup(backup, &watch(backup)).await;
            let list = match &verdict {
                CheckVerdict::Gone => {
                    tell(backup, verdict);
                    continue;
                }
                CheckVerdict::Sound(_) if self.is_keyless(backup) => &mut checked.checksummed,
                CheckVerdict::Sound(_) => &mut checked.sound,
                CheckVerdict::Damaged(findings) => {
                    let noted = self.note_damage(backup, begun, findings).await;
                    checked.unrecorded.extend(noted.err());
                    &mut checked.damaged
                }
                CheckVerdict::Unknown(_) => &mut checked.unknown,
            };
            list.push(backup.id());
            tell(backup, verdict);
        }
        let recorded = self.record_results(&checked, share, begun).await;
        checked.unrecorded.extend(recorded.err());
        checked
    }

    fn is_keyless(&self, backup: &ListedBackup) -> bool {
        self.allow_keyless && self.identities.is_empty() && backup.manifest.encryption.is_some()
    }

    async fn check_backup(&self, backup: &ListedBackup, watcher: &Watcher) -> CheckVerdict {
        let verdict = self.look_at(backup, watcher).await;
        // Pruning deletes the manifest first: as long as it is there, so is the claim that the backup is whole.
        if matches!(verdict, CheckVerdict::Damaged(_)) {
            let manifest = backup.manifest.path();
            if self.repository.store().size(&manifest).await.is_err_and(|e| e.is_not_found()) {
                return CheckVerdict::Gone;
            }
        }
        verdict
    }

    async fn look_at(&self, backup: &ListedBackup, watcher: &Watcher) -> CheckVerdict {
        if backup.state != State::Whole {
            return CheckVerdict::Damaged(vec![backup.state.to_string()]);
        }
        if self.quick {
            return CheckVerdict::Sound(None);
        }
        let store = self.repository.store();
        let problems = if self.is_keyless(backup) {
            verify_stored(store, &backup.manifest).await.map(|problems| (problems, None))
        } else {
            let (manifest, identities) = (&backup.manifest, self.identities);
            verify_with_objects(store, manifest, identities, &self.objects, self.spool_dir, watcher)
                .await
        };
        match problems {
            Ok((problems, objects)) if problems.is_empty() => CheckVerdict::Sound(objects),
            Ok((problems, _)) => {
                CheckVerdict::Damaged(problems.iter().map(ToString::to_string).collect())
            }
            Err(error) => CheckVerdict::Unknown(error),
        }
    }

    async fn note_damage(
        &self,
        backup: &ListedBackup,
        at: Timestamp,
        findings: &[String],
    ) -> Result<(), RepositoryError> {
        if self.quick || !self.record {
            return Ok(());
        }
        let damage = DamageNote::new(at, findings.to_vec());
        self.repository.mark_damaged(self.cluster, backup.id(), &damage).await
    }

    async fn record_results(
        &self,
        checked: &CheckResults,
        share: Option<CheckShare>,
        begun: Timestamp,
    ) -> Result<(), RepositoryError> {
        let CheckResults { sound, checksummed, damaged, unknown, .. } = checked;
        let share = share.filter(|_| unknown.is_empty());
        let is_empty = sound.is_empty() && checksummed.is_empty() && damaged.is_empty();
        if self.quick || !self.record || (share.is_none() && is_empty) {
            return Ok(());
        }
        let mut check = CheckRecord::new(begun, share, sound.clone(), damaged.clone());
        check.checksummed.clone_from(checksummed);
        check.keyless = self.allow_keyless && self.identities.is_empty();
        check.incomplete = !unknown.is_empty() || self.history.is_incomplete;
        check.history_damaged = self.history.is_damaged;
        check.history_checksummed.clone_from(&self.history.checksummed);
        self.repository.record_check(self.cluster, &check).await
    }
}
