//! Pruning: what the policy does not keep goes, and so do the remains of backups that never became one.
//!
//! Planned in full, then executed. A kill at any instant leaves what the next run completes.
//!
//! * A backup goes manifest first, so nothing is ever claimed that is not whole; a note of damage goes last, so a
//!   damaged backup never looks sound meanwhile. Manifests of earlier generations go before the one that counts.
//! * Right before the first deletion everything is listed anew and decided anew. Only what both say goes. If one of the
//!   backups that the plan kept as the newest or the floor is not there or not sound any more, nothing goes.
//! * The remains of a broken backup go when they are older than a grace period, by the time in their name, and are
//!   not the run of whoever holds the writer's lease. First their door is closed
//!   ([`abandon_run`](crate::lease::abandon_run)), so a writer that slept all that time cannot commit what is being deleted. What
//!   closes the door stays for 30 days.
//! * Objects of generations before the one that counts go, as long as that one is whole.
//! * The points before [losses](crate::lineage) are pinned before anything is deleted.
//! * History keeps the backups that it needs, whatever else the policy says.
//! * Backups that are not [authenticated](crate::authentication) stay, and displace no others. Once
//!   any have tags, pruning needs a key that checks them.
//! * What cannot be read stays, and so does everything while a pin cannot be read.

mod error;
mod notes;
mod owners;
mod safeguards;
mod sweep;
mod unattended;

pub use error::PruneError;
pub(crate) use notes::PRUNED_SUFFIX;
pub use owners::{OtherOwner, Owners};
pub use unattended::UnattendedPruner;

use crate::{
    BackupId, ClusterName,
    anew::Confirmation,
    history::{HistoryCatalog, OldHistory, RevisionRange, list_doubted_bases, plan_retention},
    lease::{read_current_claim, this_host},
    lineage::{Holds, Lineage, SharedName},
    listing::{FallenRevision, ListedBackup, Listing, OrphanFolder, total_bytes},
    repository::{FORMAT, Repository, RepositoryError, accept_existing, create_json},
    retention::{Policy, RetentionDecision, RetentionReason, decide_all},
};
use codec::TagPolicy;
use futures::{
    future::BoxFuture,
    stream::{self, StreamExt},
};
use jiff::{SignedDuration, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use stores::{StoreError, StoredObject};
use sweep::{CLOSED_DOOR_KEPT, Sweep, SweepTask, superseded_objects};

/// How many consecutive segments must be locked before an unattended prune skips later ones.
const LOCK_SAMPLE: usize = 16;

/// What is too young to be pruned, and how much is deleted at once.
#[derive(Clone, Debug)]
pub struct PruneOptions {
    /// How old the remains of a broken backup must be.
    pub grace: SignedDuration,
    /// How many folders are cleared at once.
    pub parallel: usize,
    /// Backups that started up to this time count as this cluster's, wherever they came from.
    pub adopted: Option<Timestamp>,
    /// Each set of recipients that this host may use for the repository. Nothing is pruned if
    /// another host has replaced one, because this host's backups would displace the only ones
    /// that the new key can decrypt.
    pub recipients: Vec<Vec<String>>,
    /// Limits the policy to one owner's backups. By default, it applies to all.
    pub owners: Option<Owners>,
    /// The backups that the pruner saw arrive on time. Whatever the policy keeps of these alone is
    /// kept, so a writer cannot displace them with backdated backups or notes of damage.
    pub witnessed: BTreeSet<BackupId>,
}

impl Default for PruneOptions {
    /// A day: longer than any backup takes.
    fn default() -> Self {
        Self {
            grace: SignedDuration::from_hours(24),
            parallel: 8,
            adopted: None,
            recipients: Vec::new(),
            owners: None,
            witnessed: BTreeSet::new(),
        }
    }
}

/// What is going to be done, and why.
#[derive(Debug)]
pub struct PrunePlan {
    /// Every backup, newest first, and then those that are set aside.
    pub backups: Vec<PlannedBackup>,
    /// Every folder that is no backup.
    pub orphans: Vec<PlannedOrphan>,
    /// Folders that cannot be read; they stay.
    pub unreadable: Vec<(BackupId, String)>,
    /// Whether the backup that was made last has a lower revision than earlier ones, which are kept for that.
    pub fallen: Option<FallenRevision>,
    /// Set if backups are kept because they may be another cluster's.
    pub shared_name: Option<SharedName>,
    /// What `max-total-size` asks for but the floor, pins and the newest forbid, in bytes.
    pub over_size: Option<u64>,
    /// The objects of history that go.
    pub old_history: Vec<StoredObject>,
    /// The revisions of history that can no longer be restored afterwards, with the number of their timeline.
    pub old_revisions: Vec<(u32, RevisionRange)>,
    holds: Holds,
    history_notes: Vec<String>,
    interim_notes: Vec<String>,
    policy: Policy,
    options: PruneOptions,
    now: Timestamp,
    listing: Listing,
    history: HistoryCatalog,
    samples_locked: bool,
}

/// What happens to a backup.
#[derive(Clone, Debug)]
pub struct PlannedBackup {
    /// Whether it stays, and why.
    pub decision: RetentionDecision,
    /// What it has in the store.
    pub bytes: u64,
    /// Bytes of generations before the one that counts; they go also if it stays.
    pub superseded_bytes: u64,
}

/// What happens to a folder that is no backup.
#[derive(Clone, Debug)]
pub struct PlannedOrphan {
    /// The backup that it would have been.
    pub id: BackupId,
    /// What it has in the store.
    pub bytes: u64,
    /// How old it is, by its name.
    pub age: SignedDuration,
    /// Whether it stays, and why.
    pub fate: OrphanFate,
}

/// What happens to a folder that is no backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum OrphanFate {
    /// It is deleted.
    #[strum(to_string = "unfinished")]
    Remove,
    /// It stays: it is younger than the grace period.
    #[strum(to_string = "within the grace period")]
    TooYoung,
    /// It stays: its snapshot has later data than every backup.
    #[strum(to_string = "has the latest data")]
    Latest,
    /// It stays: whoever holds the lease writes it, or did.
    #[strum(to_string = "backup in progress")]
    Running,
    /// It stays: nothing is left but what keeps a writer from committing it.
    #[strum(to_string = "abandoned; its marker blocks a stalled writer")]
    Closed,
}

/// What was deleted, and what could not be.
#[derive(Debug, Default)]
pub struct PruneReport {
    /// Backups and remains that are gone.
    pub removed: Vec<BackupId>,
    /// Bytes that are free now.
    pub bytes_freed: u64,
    /// Bytes that are deleted, but not free: the store keeps old versions, or deleted objects for a while.
    pub bytes_hidden: u64,
    /// Objects that the store keeps for now.
    pub locked: Vec<StoreError>,
    /// Segments that an unattended prune did not try, because those before them are locked.
    pub presumed_locked: usize,
    /// What else could not be done.
    pub failed: Vec<RepositoryError>,
    /// Folders that were not tried, because the store could not be reached any more.
    pub untried: usize,
}

impl PruneReport {
    fn add(&mut self, part: Self) {
        self.removed.extend(part.removed);
        self.bytes_freed += part.bytes_freed;
        self.bytes_hidden += part.bytes_hidden;
        self.locked.extend(part.locked);
        self.failed.extend(part.failed);
        self.untried += part.untried;
    }

    /// Whether everything that was to go is gone.
    pub fn is_complete(&self) -> bool {
        self.locked.is_empty() && self.failed.is_empty() && self.untried == 0
    }

    /// How many objects are known or presumed to be locked.
    pub fn count_locked(&self) -> usize {
        self.locked.len() + self.presumed_locked
    }
}

impl PrunePlan {
    /// Decides, and deletes nothing.
    pub fn new<'a>(
        repository: &'a Repository,
        cluster: &'a ClusterName,
        policy: &'a Policy,
        now: Timestamp,
        options: PruneOptions,
    ) -> BoxFuture<'a, Result<Self, PruneError>> {
        Box::pin(async move {
            let listing = repository.backups(cluster).await?;
            Self::of(repository, listing, policy, now, options).await
        })
    }

    /// The backups that the plan is based on.
    pub fn listing(&self) -> &Listing {
        &self.listing
    }

    /// The history that the plan is based on.
    pub fn history(&self) -> &HistoryCatalog {
        &self.history
    }

    /// Keeps what the policy keeps of the authenticated backups, and the history that the others
    /// need.
    async fn of(
        repository: &Repository,
        listing: Listing,
        policy: &Policy,
        now: Timestamp,
        options: PruneOptions,
    ) -> Result<Self, PruneError> {
        if repository.keys().identities().tag_policy() != TagPolicy::Ignore {
            listing.require_key()?;
        }
        let unchecked = listing.to_unchecked();
        let mut plan =
            Box::pin(Self::decide(repository, listing, policy, now, options.clone())).await?;
        if let Some(listing) = unchecked {
            plan.keep_also(
                Box::pin(Self::decide(repository, listing, policy, now, options)).await?,
            );
        }
        Ok(plan)
    }

    /// Keeps what the other plan keeps, and the backups that are set aside.
    fn keep_also(&mut self, other: Self) {
        let mut decided: BTreeMap<_, _> =
            other.backups.into_iter().map(|planned| (planned.decision.id, planned)).collect();
        for own in self.backups.iter_mut().filter(|own| !own.decision.keep) {
            if let Some(kept) = decided.remove(&own.decision.id).filter(|other| other.decision.keep)
            {
                *own = kept;
            }
        }
        for backup in &self.listing.unauthenticated {
            let mut planned =
                decided.remove(&backup.id()).expect("the other plan has every backup");
            // Nothing shows that its latest generation may replace the earlier ones.
            planned.superseded_bytes = 0;
            planned.decision.keep = true;
            planned.decision.reasons = vec![RetentionReason::Unauthenticated];
            self.backups.push(planned);
        }
        let old_history: BTreeSet<_> =
            other.old_history.iter().map(|object| &object.path).collect();
        self.old_history.retain(|object| old_history.contains(&object.path));
        self.history_notes.retain(|path| other.history_notes.contains(path));
        self.old_revisions = (self.old_revisions.iter())
            .flat_map(|&(timeline, own)| {
                let others = other.old_revisions.iter().filter(|(number, _)| *number == timeline);
                let kept = own.subtract(&others.map(|(_, range)| *range).collect::<Vec<_>>());
                own.subtract(&kept).into_iter().map(move |range| (timeline, range))
            })
            .collect();
    }

    /// Decides over the backups that count in a listing.
    async fn decide(
        repository: &Repository,
        mut listing: Listing,
        policy: &Policy,
        now: Timestamp,
        options: PruneOptions,
    ) -> Result<Self, PruneError> {
        if let Some(source) = listing.pins.unreadable.pop() {
            return Err(PruneError::Pin { cluster: listing.cluster, source: Box::new(source) });
        }
        let mut sets = options.recipients.iter();
        if let Some(newer) = sets.find_map(|own| listing.find_newer_keys(&this_host(), own)) {
            return Err(PruneError::KeysReplaced { backup: newer.id });
        }
        // After the list: a writer claims a run before its first byte, so each folder listed is known to the claim.
        let claim = read_current_claim(repository.store(), &listing.cluster).await;
        let running = claim.map_err(RepositoryError::from)?.and_then(|claim| claim.run);
        let running = running.map(|run| run.id);

        let mut history = repository.history(&listing.cluster).await?;
        if let Some(source) = history.unreadable.pop() {
            return Err(source.into());
        }
        let holds = Holds::plan(&mut listing, &mut history, now);

        let (mut decisions, history_policies) = match &options.owners {
            Some(owners) => {
                (owners.decide(&listing, policy, now), owners.list_history_policies(policy))
            }
            None => {
                let candidates =
                    Vec::from_iter(listing.backups.iter().map(ListedBackup::candidate));
                (decide_all(&candidates, now, policy), vec![policy])
            }
        };
        safeguards::keep_witnessed(&listing, &options.witnessed, policy, now, &mut decisions);
        let fallen = listing.find_fall(&holds.losses, now);
        if let Some(fallen) = fallen.as_ref().filter(|fallen| fallen.loss.is_none()) {
            safeguards::keep_highest(fallen, &mut decisions);
        }
        let shared_name =
            listing.find_shared_name_with(&history.list_stretches(&listing), options.adopted);
        if let Some(shared) = &shared_name {
            safeguards::keep_other_cluster(shared, &mut decisions);
        }
        safeguards::keep_evidence(listing.list_evidence_of_copies(options.adopted), &mut decisions);
        safeguards::keep_host_files(&listing, &mut decisions);
        safeguards::keep_last_files(&listing, &mut decisions);
        safeguards::keep_last_verified(&listing, &mut decisions);
        safeguards::keep_earlier_keys(&listing, &mut decisions);
        safeguards::keep_pinned_files(&listing, &mut decisions);
        let OldHistory {
            objects: old_history,
            revisions: old_revisions,
            notes: history_notes,
            interim_notes,
        } = if shared_name.is_some_and(|shared| shared.is_concurrent) {
            OldHistory::default()
        } else {
            let doubted = list_doubted_bases(repository, &history, &listing, &decisions).await?;
            let plan =
                |policy| plan_retention(&history, &listing, policy, now, &doubted, &mut decisions);
            // Every policy keeps the end of history, so the smallest deletion satisfies all.
            let plans = history_policies.into_iter().map(plan);
            plans.min_by_key(|old| old.objects.len()).unwrap_or_default()
        };
        safeguards::keep_tokens(&listing, &mut decisions);
        // Both are sorted the same way.
        let planned = listing.backups.iter().zip(decisions).map(|(backup, decision)| {
            assert_eq!(backup.id(), decision.id, "a decision for each backup, in order");
            PlannedBackup {
                decision,
                bytes: backup.stored_bytes(),
                superseded_bytes: total_bytes(&superseded_objects(backup)),
            }
        });
        let backups: Vec<_> = planned.collect();
        let plan_orphan = |orphan| plan_orphan(orphan, &listing, running, now, options.grace);
        let orphans = listing.orphans.iter().map(plan_orphan).collect();
        let unreadable = listing.unreadable.iter().map(|u| (u.id, u.error.to_string())).collect();

        let kept = backups.iter().filter(|planned| planned.decision.keep).map(|p| p.bytes);
        let kept = kept.fold(0, u64::saturating_add);
        let over_size = policy.max_total_size.and_then(|max| kept.checked_sub(max.bytes()));
        let over_size = over_size.filter(|over| *over > 0);
        let policy = policy.clone();
        Ok(Self {
            backups,
            orphans,
            unreadable,
            fallen,
            shared_name,
            over_size,
            old_history,
            old_revisions,
            holds,
            history_notes,
            interim_notes,
            policy,
            options,
            now,
            listing,
            history,
            samples_locked: false,
        })
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.removals().next().is_none()
            && self.old_history.is_empty()
            && self.backups.iter().all(|planned| planned.superseded_bytes == 0)
    }

    /// What is going to go: backups, and remains of broken ones.
    pub fn removals(&self) -> impl Iterator<Item = BackupId> {
        let backups = self.backups.iter().map(|planned| &planned.decision);
        let backups = backups.filter(|decision| !decision.keep).map(|decision| decision.id);
        let orphans = self.orphans.iter().filter(|orphan| orphan.fate == OrphanFate::Remove);
        backups.chain(orphans.map(|orphan| orphan.id))
    }

    /// How many bytes that will free.
    pub fn bytes_to_free(&self) -> u64 {
        let backups = self.backups.iter().map(|planned| {
            if planned.decision.keep { planned.superseded_bytes } else { planned.bytes }
        });
        let orphans = self.orphans.iter().filter(|orphan| orphan.fate == OrphanFate::Remove);
        backups
            .chain(orphans.map(|orphan| orphan.bytes))
            .fold(total_bytes(&self.old_history), u64::saturating_add)
    }

    /// Decides anew, then deletes what both say. One folder that fails does not keep the others. As all manifests were
    /// just read, the index of them is brought up to date too.
    pub async fn execute(self, repository: &Repository) -> Result<PruneReport, PruneError> {
        // A reconstructed description may rest on a backup that is about to be deleted. A full
        // store must be pruned all the same.
        let _ = repository.recreate_history_metadata(&self.listing.cluster, &self.history).await;
        if self.is_empty() {
            self.holds.store(repository, &self.listing.cluster).await?;
            repository.update_index(&self.listing.cluster, &self.listing.backups, self.now).await;
            return Ok(PruneReport::default());
        }
        let planned: BTreeSet<BackupId> = self.removals().collect();
        let Self { backups, old_history, policy, options, now, listing, .. } = self;
        let again = repository.backups_again(listing).await?;
        let mut again = Self::of(repository, again, &policy, now, options).await?;
        again.samples_locked = self.samples_locked;
        let old_history: BTreeSet<_> = old_history.into_iter().map(|object| object.path).collect();
        again.old_history.retain(|object| old_history.contains(&object.path));
        if let Some((id, reason)) = again.find_missing_floor(&backups) {
            return Err(PruneError::Changed { id, reason });
        }
        // A gap without its note would look like damage. A store that is full takes the note only afterwards.
        let is_noted = again.note_gaps(repository).await.is_ok();
        // Segments go in parallel, so a concurrent verification sees gaps. Pruning does not depend on
        // these notes, and one that is left behind goes with a later run.
        let _ = write_notes(repository, &again.interim_notes).await;
        let removed = again.removals().filter(|id| planned.contains(id)).collect();
        let are_removals_noted = notes::note_pruned(repository, &again.listing, &removed).await;
        let mut report = again.delete(repository, &planned).await;
        if !are_removals_noted {
            notes::note_pruned(repository, &again.listing, &removed).await;
        }
        notes::delete_unused(repository, &again.listing).await;
        if !is_noted {
            report.failed.extend(again.note_gaps(repository).await.err());
        }
        for path in again.interim_notes.iter().filter(|_| report.is_complete()) {
            let _ = repository.store().delete(path).await;
        }
        if report.failed.is_empty() {
            let Listing { cluster, mut backups, .. } = again.listing;
            backups.retain(|backup| report.removed.binary_search(&backup.id()).is_err());
            repository.update_index(&cluster, &backups, now).await;
        }
        Ok(report)
    }

    async fn note_gaps(&self, repository: &Repository) -> Result<(), RepositoryError> {
        let Listing { cluster, lineage, began_anew, confirmed_alone, .. } = &self.listing;
        self.holds.store(repository, cluster).await?;
        // Without the note, earlier releases would take a rollback for a loss once its evidence is
        // pruned. It would also confirm a real loss or a shared name, so it waits until there is none.
        let may_note =
            self.holds.losses.list_held(self.now).next().is_none() && self.shared_name.is_none();
        for id in lineage
            .rollbacks
            .iter()
            .chain(confirmed_alone)
            .filter(|id| may_note && !began_anew.contains(id))
        {
            if !self.defers_note(*id) {
                let confirmation = Confirmation { backup: *id, is_alone: false };
                repository.write_own_note(&self.listing, confirmation, None, self.now).await?;
            }
        }
        write_notes(repository, &self.history_notes).await
    }

    /// A recent rollback may be the original next to a running copy, and its note would exclude the
    /// earlier backups from that check. The note can wait while the kept backups show the rollback.
    fn defers_note(&self, rollback: BackupId) -> bool {
        let evidence = self.listing.list_evidence_of_copies(self.options.adopted);
        let is_open = evidence.iter().any(|id| id.started() <= rollback.started());
        let decided = self.listing.backups.iter().zip(&self.backups);
        let kept = decided.filter(|(_, planned)| planned.decision.keep).map(|(it, _)| &it.manifest);
        let rollbacks = Lineage::of(kept, &self.listing.annotations(), self.now).rollbacks;
        is_open && rollbacks.iter().any(|id| id.started() >= rollback.started())
    }

    /// A backup that others were to be deleted for, and which is not there any more.
    fn find_missing_floor(&self, before: &[PlannedBackup]) -> Option<(BackupId, RetentionReason)> {
        before.iter().find_map(
            |PlannedBackup { decision: RetentionDecision { id, reasons, .. }, .. }| {
                let relied_on = |reason: &&RetentionReason| {
                    matches!(
                        reason,
                        RetentionReason::NewestVerified
                            | RetentionReason::LatestRegular
                            | RetentionReason::LastMade
                            | RetentionReason::Floor { .. }
                    )
                };
                let reason = reasons.iter().find(relied_on)?;
                let backup = self.listing.get(*id);
                backup
                    .is_none_or(|backup| backup.unfit_reason().is_some())
                    .then(|| (*id, reason.clone()))
            },
        )
    }

    async fn delete(&self, repository: &Repository, planned: &BTreeSet<BackupId>) -> PruneReport {
        // The oldest first, should this be cut.
        let jobs: Vec<_> = self.jobs(planned).into_iter().rev().collect();
        let sweep = &Sweep::new(repository, &self.listing.cluster, self.now);
        let mut report = PruneReport::default();
        let is_sampled = |job: &SweepTask<'_>| self.samples_locked && job.is_segment();
        let groups: Vec<_> = jobs.chunk_by(|a, b| is_sampled(a) == is_sampled(b)).collect();
        for mut rest in groups {
            let size = if is_sampled(&rest[0]) { LOCK_SAMPLE } else { usize::MAX };
            let mut skip = 0;
            while !rest.is_empty() {
                let (batch, later) = rest.split_at(size.min(rest.len()));
                let swept: Vec<_> = batch.iter().map(|job| sweep.run(*job)).collect();
                let mut swept = stream::iter(swept).buffer_unordered(self.options.parallel.max(1));
                let locked_before = report.locked.len();
                while let Some(part) = swept.next().await {
                    report.add(part);
                }
                // Locks expire in the order of the segments. Ever rarer samples still find the end
                // of a legal hold on the oldest ones.
                let is_locked = report.locked.len() - locked_before == size;
                skip = if is_locked { (2 * skip + size).min(later.len()) } else { 0 };
                report.presumed_locked += skip;
                rest = &later[skip..];
            }
        }
        report.removed.sort();
        report
    }

    fn jobs(&self, planned: &BTreeSet<BackupId>) -> Vec<SweepTask<'_>> {
        let mut jobs: Vec<_> = self.old_history.iter().rev().map(SweepTask::History).collect();
        for orphan in &self.listing.orphans {
            let fate = self.orphans.iter().find(|o| o.id == orphan.id).map(|o| o.fate);
            if fate == Some(OrphanFate::Remove) && planned.contains(&orphan.id) {
                jobs.push(SweepTask::Orphan(orphan));
            }
        }
        for (backup, decided) in self.listing.list_all().zip(&self.backups) {
            if !decided.decision.keep && planned.contains(&backup.id()) {
                jobs.push(SweepTask::Backup(backup));
            } else if decided.superseded_bytes > 0 {
                jobs.push(SweepTask::Superseded(backup));
            }
        }
        jobs
    }
}

impl Repository {
    /// Deletes one backup, whatever a policy would say; not one that is pinned. That it is gone already is no error, and
    /// what an earlier attempt has left of it goes too.
    pub async fn remove(
        &self,
        cluster: &ClusterName,
        id: BackupId,
        now: Timestamp,
    ) -> Result<PruneReport, PruneError> {
        let mut listing = self.backups(cluster).await?;
        if let Some(source) = listing.pins.unreadable.pop() {
            return Err(PruneError::Pin { cluster: listing.cluster, source: Box::new(source) });
        }
        let pins = listing.pins.on(id);
        if !pins.is_empty() {
            return Err(PruneError::Pinned { id, pins });
        }
        notes::delete_unused(self, &listing).await;
        notes::note_pruned(self, &listing, &BTreeSet::from([id])).await;
        let sweep = Sweep::new(self, cluster, now);
        let left = listing.orphans.iter().find(|orphan| orphan.id == id);
        Ok(match (listing.list_all().find(|backup| backup.id() == id), left) {
            (Some(backup), _) => sweep.run(SweepTask::Backup(backup)).await,
            (None, Some(left)) if !left.is_only_closed() => {
                sweep.run(SweepTask::Orphan(left)).await
            }
            (None, _) => PruneReport::default(),
        })
    }
}

async fn write_notes(repository: &Repository, paths: &[String]) -> Result<(), RepositoryError> {
    for path in paths {
        create_json(repository.store(), path, &serde_json::json!({"format": FORMAT}))
            .await
            .or_else(accept_existing)?;
    }
    Ok(())
}

fn plan_orphan(
    orphan: &OrphanFolder,
    listing: &Listing,
    running: Option<BackupId>,
    now: Timestamp,
    grace: SignedDuration,
) -> PlannedOrphan {
    let age = now.duration_since(orphan.id.started());
    let fate = if running == Some(orphan.id) {
        OrphanFate::Running
    } else if age <= grace {
        // Also what is dated in the future.
        OrphanFate::TooYoung
    } else if listing.is_latest_data(orphan) {
        OrphanFate::Latest
    } else if orphan.is_only_closed() && age <= CLOSED_DOOR_KEPT {
        OrphanFate::Closed
    } else {
        OrphanFate::Remove
    };
    PlannedOrphan { id: orphan.id, bytes: orphan.stored_bytes(), age, fate }
}
