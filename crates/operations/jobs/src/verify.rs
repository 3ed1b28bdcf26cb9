//! Verifies a cluster's backups and then its history, and records the result in the repository.
//!
//! * Encrypted data that was not decrypted never counts as verified. Without its key the
//!   verification fails, unless [`VerifyRequest::allow_checksums_only`] is set.
//! * A damaged backup is marked at once. The record follows at the end, and is a success only if
//!   everything that was selected could be read.
//! * A share with a backup that could not be read is selected again by the next run.
//! * An unreadable manifest fails the verification, but the shares still rotate.

mod report;
mod select;

pub use report::{BackupVerdict, VerifyReport};
pub use select::{SelectError, VerifyPlan, VerifyScope};

use crate::{Failure, FailureReason};
use advice::{Explain, Means};
use backup::{
    Watcher,
    verify::{ObjectScope, verify_backup, verify_stored},
};
use codec::Identities;
use history::{HistoryAccess, HistoryError, ProofOptions};
use jiff::Timestamp;
use repository::{
    ClusterName, Repository,
    checks::{CheckRecord, DamageNote},
    listing::{ListedBackup, State},
};
use std::{ops::Range, path::Path};

/// How many backups are chosen in turn if retention prunes them during their verification.
const CHOICES_MAX: usize = 3;

/// What to verify, and how.
#[derive(Debug)]
pub struct VerifyRequest<'a> {
    /// The repository that is read.
    pub repository: &'a Repository,
    /// The cluster whose data is read.
    pub cluster: &'a ClusterName,
    /// Where backups are unpacked.
    pub spool_dir: &'a Path,
    /// Which backups are read, and how much history.
    pub scope: VerifyScope,
    /// Also reads all history, whatever the scope.
    pub with_all_history: bool,
    /// Limits the scope to backups that started in this period, and omits history.
    pub period: Option<Range<Timestamp>>,
    /// Whether only sizes are compared: nothing is read or recorded.
    pub quick: bool,
    /// Whether encrypted data is checked by its stored checksums. Set it only if no key is
    /// configured: one that is wrong or unreadable must fail the verification.
    pub allow_checksums_only: bool,
    /// Whether Kubernetes objects are checked too.
    pub objects: ObjectScope,
    /// Whether the result is recorded in the repository.
    pub record: bool,
}

impl<'a> VerifyRequest<'a> {
    /// A recorded verification that requires the key.
    pub fn new(
        repository: &'a Repository,
        cluster: &'a ClusterName,
        spool_dir: &'a Path,
        scope: VerifyScope,
    ) -> Self {
        Self {
            repository,
            cluster,
            spool_dir,
            scope,
            with_all_history: false,
            period: None,
            quick: false,
            allow_checksums_only: false,
            objects: ObjectScope::Skip,
            record: true,
        }
    }

    /// Plans and runs the verification, for a caller that shows no progress.
    pub async fn run(&self, identities: &Identities) -> Result<VerifyReport, SelectError> {
        let mut choices = 1;
        loop {
            let report = self.plan().await?.run(identities, |_| Watcher::none(), |_, _| {}).await;
            let was_pruned = matches!(self.scope, VerifyScope::Chosen(_))
                && !report.gone.is_empty()
                && report.damaged_history.is_empty();
            if !was_pruned || choices == CHOICES_MAX {
                return Ok(report);
            }
            choices += 1;
        }
    }

    fn covers_history(&self) -> bool {
        use VerifyScope::{All, Chosen, Newest, Share};
        let is_in_scope = matches!(self.scope, Newest | All | Share(_) | Chosen(_));
        self.with_all_history || self.period.is_none() && is_in_scope
    }

    fn lacks_key_for(&self, backup: &ListedBackup) -> bool {
        self.allow_checksums_only && backup.manifest.encryption.is_some()
    }

    async fn check_backup(
        &self,
        backup: &ListedBackup,
        identities: &Identities,
        watcher: &Watcher,
    ) -> BackupVerdict {
        let (store, manifest) = (self.repository.store(), &backup.manifest);
        let findings = if backup.state != State::Whole {
            vec![backup.state.to_string()]
        } else if self.quick {
            return BackupVerdict::Present;
        } else {
            let read = if self.lacks_key_for(backup) {
                verify_stored(store, manifest)
                    .await
                    .map(|found| (found, BackupVerdict::Checksummed))
            } else {
                let Self { objects, spool_dir, .. } = self;
                verify_backup(store, manifest, identities, objects, spool_dir, watcher)
                    .await
                    .map(|(found, objects)| (found, BackupVerdict::Verified(objects)))
            };
            match read {
                Ok((problems, intact)) if problems.is_empty() => return intact,
                Ok((problems, _)) => problems.iter().map(ToString::to_string).collect(),
                Err(error) => return BackupVerdict::Unknown(error),
            }
        };
        // Pruning deletes the manifest first, so missing objects are damage only while it exists.
        if store.size(&manifest.path()).await.is_err_and(|error| error.is_not_found()) {
            return BackupVerdict::Gone;
        }
        BackupVerdict::Damaged(findings)
    }
}

impl VerifyPlan<'_> {
    /// Runs the verification. `watch` creates each backup's watcher, and `on_verdict` receives
    /// its result as soon as that is known.
    pub async fn run(
        &self,
        identities: &Identities,
        watch: impl Fn(&ListedBackup) -> Watcher,
        mut on_verdict: impl FnMut(&ListedBackup, &BackupVerdict),
    ) -> VerifyReport {
        let request @ VerifyRequest { repository, cluster, .. } = self.request;
        let is_recorded = request.record && !request.quick;
        let mut report =
            VerifyReport { unread: self.manifest_failure(), ..VerifyReport::default() };
        let mut record = CheckRecord::new(self.started, self.share, Vec::new(), Vec::new());
        for backup in &self.backups {
            let id = backup.id();
            let verdict = request.check_backup(backup, identities, &watch(backup)).await;
            match &verdict {
                BackupVerdict::Verified(_) => record.verified.push(id),
                BackupVerdict::Checksummed => record.checksummed.push(id),
                BackupVerdict::Present => {}
                BackupVerdict::Gone => report.gone.push(id),
                BackupVerdict::Unknown(error) => {
                    record.share = None;
                    report.unread = Some(Failure::from(error));
                }
                BackupVerdict::Damaged(findings) => {
                    if is_recorded {
                        let note = DamageNote::new(self.started, findings.clone());
                        report
                            .unrecorded
                            .extend(repository.mark_damaged(cluster, id, &note).await.err());
                    }
                    record.damaged.push(id);
                    report.damaged.push((id, findings.clone()));
                }
            }
            report.selected.push(id);
            on_verdict(backup, &verdict);
        }
        if request.covers_history() {
            report.history_error =
                self.check_history(identities, &mut report, &mut record).await.err();
        }
        report.sound = (record.verified.len() + record.checksummed.len()) as u64;
        report.is_checksums_only =
            !record.checksummed.is_empty() || !record.history_checksummed.is_empty();
        record.keyless = self.is_keyless || report.is_checksums_only;
        record.history_unauthenticated = !report.history.unauthenticated.is_empty();
        record.history_damaged = !report.damaged_history.is_empty();
        record.incomplete =
            report.failure().is_some() || matches!(request.scope, VerifyScope::Suspect(_));
        if is_recorded && (record.share.is_some() || report.sound > 0 || report.has_damage()) {
            report.unrecorded.extend(repository.record_check(cluster, &record).await.err());
        }
        report
    }

    /// A backup with an unreadable manifest cannot be selected, so a success would hide it.
    fn manifest_failure(&self) -> Option<Failure> {
        use VerifyScope::{Backup, Chosen, Suspect};
        // These cover one backup, and planning has failed if its manifest is unreadable.
        if matches!(self.request.scope, Chosen(_) | Backup(_) | Suspect(_)) {
            return None;
        }
        let worst = self.listing.worst_unreadable()?;
        let mut failure = Failure::from(&worst.error);
        failure.error = format!("cannot read the manifest of backup {}: {failure}", worst.id);
        if worst.error.is_damage() {
            failure.reason = FailureReason::Verification;
        }
        Some(failure)
    }

    /// Replays history. If that needs a key and the request allows it, reads only its checksums.
    async fn check_history(
        &self,
        identities: &Identities,
        report: &mut VerifyReport,
        record: &mut CheckRecord,
    ) -> Result<(), HistoryError> {
        let request = self.request;
        let access = HistoryAccess::new(
            request.repository.clone(),
            request.cluster.clone(),
            identities.clone(),
            request.spool_dir.to_owned(),
        );
        if request.quick {
            return access.verify_names().await.map(|found| report.add_history(found));
        }
        if !self.listing.backups.first().is_some_and(|newest| request.lacks_key_for(newest)) {
            let again = request.with_all_history || request.scope == VerifyScope::All;
            match access.verify(ProofOptions { again, record: request.record }).await {
                // Encryption was turned on or off, and the history has both kinds of data.
                Err(error)
                    if request.allow_checksums_only && error.advice().offers(Means::Identities) => {
                }
                replayed => return replayed.map(|found| report.add_history(found)),
            }
        }
        let found = request.repository.verify_new_segments(request.cluster).await?;
        record.history_checksummed = found.checksummed;
        report.damaged_history = found.damaged;
        report.history.warnings = found.warnings;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
