//! Lists a schedule's repository, has `status` judge it, and reports the findings.

mod remedies;
mod running;

pub(super) use remedies::{explain, write_trigger};

use super::{
    REVISION_FALLEN, ScheduleDecision, TURN,
    apply::ScheduleActions,
    capture::choose_capture_options,
    first_backup::{PreparedState, is_new},
    has_revision_fallen, open_repository, parse_cluster_name, parse_times,
    ready::{READY, conditions_of, has_own_identity},
    recording::RECORDING,
    restore_ready::RecentChecks,
    shared_name::{NAME_SHARED, SharedName, describe_loss, find_adopted, find_confirmed_backup},
};
use crate::{
    api::{BackupStore, CheckSpec, CheckStatus, EtcdBackupSchedule, EtcdBackupScheduleStatus},
    backup::stored::STORED,
    conditions::{self, find_false, find_true},
    failure::Failure,
    fair_queue::FairQueue,
    secrets,
    store::{DECRYPTABLE, known},
};
use advice::advise;
use jiff::{SignedDuration, Timestamp};
use kube::{
    Resource, ResourceExt,
    runtime::reflector::{ObjectRef, Store},
};
use repository::{
    BackupId,
    history::{DatedRevision, HistoryCatalog},
    listing::Listing,
};
use status::{
    ClusterStatus, Evidence, Expectations, ExpectedHistory, FactsReader, FindingKind, LiveCapture,
    judge,
};
use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Mutex, PoisonError},
    time::Duration,
};

/// How long a listing is used if no object shows a change. Each check of the store triggers the
/// schedule, so this needs no timer.
const LISTING_AGE_MAX: SignedDuration = SignedDuration::from_hours(1);

/// The same while the cluster is not protected, so that a remedy shows soon. Otherwise, the
/// backups' names are read this often.
const UNPROTECTED_LISTING_AGE_MAX: SignedDuration = SignedDuration::from_mins(5);

/// How many workers may be busy with a first listing, which reads all history, or with repeating
/// a failed one. The other workers remain free to start backups.
const SLOW_LISTINGS_MAX: usize = 4;

/// The last listing for each schedule.
pub(super) struct Inspections {
    schedules: Store<EtcdBackupSchedule>,
    last: Mutex<HashMap<ObjectRef<EtcdBackupSchedule>, Inspection>>,
    slow_listings: FairQueue,
    pub(super) restore_checks: RecentChecks,
}

#[derive(Default)]
struct Inspection {
    /// The schedule's uid, store and cluster name.
    place: (Option<String>, String, String),
    reader: FactsReader,
    evidence: Evidence,
    listed: Option<Timestamp>,
    /// The result of `digest_changes` at that time.
    changes: u64,
    /// When the cluster was last probed between two listings.
    probed: Option<Timestamp>,
    /// When the backups' names were last read between two listings.
    names_read: Option<Timestamp>,
    /// The last backup for whose sake another one was started.
    replaced: Option<BackupId>,
    has_failed: bool,
    is_protected: bool,
    /// The state in which a new schedule reached its cluster and needed no first backup.
    prepared: Option<PreparedState>,
}

impl Inspections {
    pub(super) fn new(schedules: Store<EtcdBackupSchedule>) -> Self {
        Self {
            schedules,
            last: Mutex::default(),
            slow_listings: FairQueue::new(SLOW_LISTINGS_MAX),
            restore_checks: RecentChecks::default(),
        }
    }

    /// Spreads the retries of postponed listings, so that their rate does not grow with the number
    /// of schedules.
    fn choose_retry_delay(&self, schedule: &EtcdBackupSchedule, now: Timestamp) -> SignedDuration {
        let mut digest = DefaultHasher::new();
        (schedule.uid(), now).hash(&mut digest);
        let position = digest.finish() % (self.schedules.len() as u64 + 1);
        SignedDuration::from_millis(1000 + 50 * position.cast_signed())
    }

    /// Whether the checks of a new schedule have passed in this state.
    pub(super) fn is_prepared(&self, schedule: &EtcdBackupSchedule, state: &PreparedState) -> bool {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let inspection = last.get(&ObjectRef::from_obj(schedule));
        inspection.is_some_and(|inspection| inspection.prepared.as_ref() == Some(state))
    }

    pub(super) fn record_prepared(&self, schedule: &EtcdBackupSchedule, state: PreparedState) {
        self.put(schedule, Inspection { prepared: Some(state), ..self.take(schedule) });
    }

    fn take(&self, schedule: &EtcdBackupSchedule) -> Inspection {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.len() > self.schedules.len() {
            last.retain(|key, _| self.schedules.get(key).is_some());
        }
        let spec = &schedule.spec.template.spec;
        let place = (schedule.uid(), spec.store_name.clone(), spec.cluster.name.clone());
        let known = last.remove(&ObjectRef::from_obj(schedule)).filter(|it| it.place == place);
        known.unwrap_or_else(|| Inspection { place, ..Inspection::default() })
    }

    fn put(&self, schedule: &EtcdBackupSchedule, inspection: Inspection) {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.insert(ObjectRef::from_obj(schedule), inspection);
    }
}

impl ScheduleActions<'_> {
    /// Whether the status or the last check of the store shows another cluster's backups.
    pub(super) fn may_share_name(
        &self,
        store: &BackupStore,
        status: &EtcdBackupScheduleStatus,
    ) -> bool {
        let Self { context, schedule, .. } = *self;
        let cluster = &schedule.spec.template.spec.cluster.name;
        let is_shared =
            |listing: &Listing| listing.find_shared_name(find_adopted(schedule)).is_some();
        find_true(&status.conditions, NAME_SHARED).is_some()
            || context.listings.is_listed_and(store, cluster, is_shared)
    }

    /// Returns the verdict on the cluster. There is none for a suspended schedule that has stored
    /// nothing, while its first listing is postponed, or if only its Jobs can read the store.
    pub(super) async fn judge_protection(
        &self,
        decision: &mut ScheduleDecision,
        store: Option<&BackupStore>,
        must_list: bool,
        now: Timestamp,
    ) -> Option<ClusterStatus> {
        let Self { schedule, inspections, .. } = *self;
        let status = &mut decision.status;
        let (cluster, capture) = (parse_cluster_name(schedule).ok()?, describe_capture(status));
        let has_stored = status.last_success_time.is_some() || capture.latest.is_some();
        if !must_list && !has_stored && !is_new(schedule, status) {
            return None;
        }
        let mut last = inspections.take(schedule);
        let mut expected = expect(schedule, status);
        if self.is_asleep {
            expect_no_writes(&mut expected, capture, now);
            last.evidence.running = None;
        }
        let uses_own_identity = store.is_some_and(|it| has_own_identity(schedule, it));
        let changes = self.digest_changes(status, store).await;
        let is_settled = last.is_protected || schedule.spec.suspend;
        let age_max = if is_settled { LISTING_AGE_MAX } else { UNPROTECTED_LISTING_AGE_MAX };
        let is_outdated = last.listed.is_none_or(|at| now.duration_since(at) > age_max);
        last.evidence.capture = capture;
        if must_list
            || last.changes != changes
            || is_outdated
            || Box::pin(self.probe_if_due(&mut last, now)).await
            || Box::pin(self.has_other_last_backup(&mut last, now)).await
            || (!last.has_failed && last.evidence.has_new_report(&expected, now))
        {
            // Waiting for a store that is known to be down would delay the `Ready` condition.
            let down = store.and_then(|it| find_false(&it.status.as_ref()?.conditions, READY));
            let may_postpone = !must_list && (last.listed.is_none() || last.has_failed);
            let listed = match down.filter(|_| !must_list && !uses_own_identity) {
                Some(down) => Some(Err(Failure::settings(down.message.clone(), ""))),
                None if may_postpone => {
                    let listing = Box::pin(self.inspect(&last.reader, &expected, status, now));
                    inspections.slow_listings.try_run(TURN, listing).await
                }
                None => Some(self.inspect(&last.reader, &expected, status, now).await),
            };
            if let Some(listed) = &listed {
                (last.listed, last.changes, last.has_failed) =
                    (Some(now), changes, listed.is_err());
            }
            match listed {
                Some(Ok(evidence)) => {
                    last.evidence.renew(evidence);
                    last.evidence.capture = capture;
                    Box::pin(self.store_report(&mut last, &expected, now)).await;
                }
                Some(Err(Failure { message, remedy, .. })) => {
                    tracing::warn!(
                        schedule = schedule.name_any(),
                        error = message,
                        "cannot list the backups in the store"
                    );
                    last.evidence.record_error(message, advise!("{}").about(remedy));
                }
                None => {
                    decision.wake_in(inspections.choose_retry_delay(schedule, now), now);
                    // An earlier error remains the verdict until a listing succeeds.
                    if !last.has_failed {
                        return None;
                    }
                }
            }
        }
        if let Some(due) = self.find_next_probe(&last) {
            decision.wake_in(due.duration_since(now).max(SignedDuration::from_secs(1)), now);
        }
        let store_name = &schedule.spec.template.spec.store_name;
        let verdict = judge(&cluster, store_name, &last.evidence, &expected, now);
        if !last.has_failed {
            let loss = describe_loss(schedule, &decision.status, &verdict);
            let fallen = loss.or_else(|| {
                let finding = verdict.find(FindingKind::RevisionFell)?;
                Some(explain(schedule, &decision.status, &verdict, finding))
            });
            self.report_fallen_revision(fallen, &mut decision.status, now).await;
            self.back_up_replaced_data(&mut last, &verdict, decision);
        }
        let is_unknown = last.has_failed && uses_own_identity;
        inspections.put(schedule, Inspection { is_protected: verdict.protected, ..last });
        (!is_unknown).then_some(verdict)
    }

    /// Whether another writer has added a backup or deleted the last one, which no object shows.
    /// This takes far fewer requests than a listing.
    async fn has_other_last_backup(&self, last: &mut Inspection, now: Timestamp) -> bool {
        let known = last.evidence.last_backup.zip(last.names_read.max(last.listed));
        let Some((backup, checked)) = known else { return false };
        if now.duration_since(checked) < UNPROTECTED_LISTING_AGE_MAX {
            return false;
        }
        last.names_read = Some(now);
        // The check of the store reports an outage.
        let Ok((repository, cluster)) = open_repository(self.context, self.schedule).await else {
            return false;
        };
        repository.is_last_backup(&cluster, backup.name).await.is_ok_and(|is_last| !is_last)
    }

    /// Changes whenever the objects show that the repository or the expectations have changed.
    async fn digest_changes(
        &self,
        status: &EtcdBackupScheduleStatus,
        store: Option<&BackupStore>,
    ) -> u64 {
        let mut digest = DefaultHasher::new();
        (self.schedule.meta().generation, &status.last_success_backup).hash(&mut digest);
        let is_shared = find_true(&status.conditions, NAME_SHARED).is_some();
        (find_adopted(self.schedule), is_shared, self.is_asleep).hash(&mut digest);
        // An etcd that restarts empty gets a new timeline and base, but no EtcdBackup.
        status
            .history
            .as_ref()
            .map(|history| {
                (
                    history.timeline,
                    history.holes,
                    history.damaged_ranges,
                    history.revision.is_some(),
                )
            })
            .hash(&mut digest);
        for check in status.verify.iter().chain(&status.drill) {
            check.last.as_ref().map(|last| &last.job).hash(&mut digest);
        }
        let lost = self.children.iter().filter_map(|it| find_false(conditions_of(it), STORED));
        lost.count().hash(&mut digest);
        let ready = store.and_then(|it| find_true(&it.status.as_ref()?.conditions, READY));
        ready.map(|ready| ready.observed_generation).hash(&mut digest);
        let key = store
            .and_then(|store| conditions::get(&store.status.as_ref()?.conditions, DECRYPTABLE));
        key.map(|key| &key.reason).hash(&mut digest);
        if let Some(store) = store {
            self.read_keys(store).await.hash(&mut digest);
        }
        digest.finish()
    }

    /// The public keys of the store's identities. Without any, the key may be kept elsewhere.
    async fn read_keys(&self, store: &BackupStore) -> Option<Vec<String>> {
        store.spec.encryption.as_ref()?.identities.as_ref()?;
        let identities = secrets::read_store_identities(self.context, store).await.ok()?;
        Some(identities.recipients().keys())
    }

    async fn inspect(
        &self,
        reader: &FactsReader,
        expected: &Expectations,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) -> Result<Evidence, Failure> {
        let namespace = self.schedule.namespace().unwrap_or_default();
        let store_name = &self.schedule.spec.template.spec.store_name;
        let store = secrets::get_store(self.context, &namespace, store_name).await?;
        let cluster = parse_cluster_name(self.schedule)?;
        let Some(repository) = known::find_repository(self.context, &store).await? else {
            return Ok(Evidence::default());
        };
        let failed = |error| Failure::caused_by(&error);
        let mut facts = reader.read(&repository, &cluster, now).await.map_err(failed)?;
        // Restores and other hosts do not see the annotation, so the repository must record it.
        if let Some(backup) = find_confirmed_backup(self.schedule, &facts) {
            let by = Some(format!("EtcdBackupSchedule {}", self.schedule.name_any()));
            repository.confirm(&facts.listing, backup, by, now).await.map_err(failed)?;
            facts = reader.read(&repository, &cluster, now).await.map_err(failed)?;
        }
        self.report_shared_name((&facts.listing, &facts.catalog), status, now).await;
        // An EtcdRestore can use no other keys than the store's.
        let expected = Expectations { only_keys: self.read_keys(&store).await, ..expected.clone() };
        let mut evidence = Evidence::new(&facts, &expected, now);
        Box::pin(self.compare(&mut evidence)).await;
        Ok(evidence)
    }

    pub(super) async fn report_shared_name(
        &self,
        stored: (&Listing, &HistoryCatalog),
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) {
        let Self { context, schedule, .. } = *self;
        let shared = SharedName::find(stored, schedule, status);
        let conditions = &mut status.conditions;
        let Some(shared) = shared else {
            return conditions.retain(|condition| condition.type_ != NAME_SHARED);
        };
        let (text, generation) = (shared.describe(schedule), schedule.meta().generation);
        if find_true(conditions, NAME_SHARED).is_none() {
            context.publish_warning(schedule, NAME_SHARED, &text).await;
            // The other cluster's schedule learns of this from the check of its store.
            let namespace = schedule.namespace().unwrap_or_default();
            let store = &schedule.spec.template.spec.store_name;
            crate::store::recheck_stores_with_url_of(context, &namespace, store);
        }
        conditions::set(conditions, NAME_SHARED, true, shared.reason(), &text, generation, now);
    }

    async fn report_fallen_revision(
        &self,
        fallen: Option<String>,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) {
        let Self { context, schedule, .. } = *self;
        let generation = schedule.meta().generation;
        let had_fallen = has_revision_fallen(status);
        let conditions = &mut status.conditions;
        let Some(text) = fallen else {
            if had_fallen {
                let text = "the data was restored, or the change was confirmed";
                conditions::set(conditions, REVISION_FALLEN, false, "Risen", text, generation, now);
            }
            return;
        };
        conditions::set(conditions, REVISION_FALLEN, true, REVISION_FALLEN, &text, generation, now);
        if !had_fallen {
            let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
            tracing::warn!(namespace, schedule = name, text, "the revision has fallen");
            context.publish_warning(schedule, REVISION_FALLEN, &text).await;
        }
    }
}

fn expect(schedule: &EtcdBackupSchedule, status: &EtcdBackupScheduleStatus) -> Expectations {
    let (spec, times) = (&schedule.spec, |cron: &str| parse_times(schedule, cron, "").ok());
    // A check that was just added waits for its first scheduled time, so it is not overdue.
    let of_check = |spec: Option<&CheckSpec>, status: &Option<CheckStatus>| {
        status.as_ref()?.last.as_ref().and(times(&spec?.schedule))
    };
    Expectations {
        schedule: times(&spec.schedule),
        history: match choose_capture_options(schedule) {
            Ok(Some(options)) => ExpectedHistory::Enabled(options.segment_age),
            _ => ExpectedHistory::Disabled,
        },
        verify: of_check(spec.verify.as_ref(), &status.verify),
        drill: of_check(spec.drill.as_ref().map(|drill| &drill.check), &status.drill),
        keys_kept_elsewhere: Some(spec.keys_kept_elsewhere),
        has_unrecorded_stop: super::hibernation::is_unstored(status),
        adopted: find_adopted(schedule),
        writer: Some(format!(
            "EtcdBackupSchedule {}/{}",
            schedule.namespace().unwrap_or_default(),
            schedule.name_any()
        )),
        ..Expectations::default()
    }
}

/// Lifts the age limits of a hibernating cluster. That of history ends two to three hours from now,
/// because `lifeboat status` keeps applying it if the operator is gone.
fn expect_no_writes(expected: &mut Expectations, capture: LiveCapture, now: Timestamp) {
    let asleep =
        capture.latest.map_or(SignedDuration::ZERO, |latest| now.duration_since(latest.time));
    let hours = asleep.as_hours().unsigned_abs() + 3;
    expected.history = ExpectedHistory::Enabled(Duration::from_hours(hours));
    expected.stale_after = Some(Duration::from_hours(100 * 365 * 24));
}

fn describe_capture(status: &EtcdBackupScheduleStatus) -> LiveCapture {
    let recording = find_true(&status.conditions, RECORDING).map(|_| true);
    LiveCapture {
        latest: status.history.as_ref().and_then(|it| {
            Some(DatedRevision { revision: it.revision?, time: it.recoverable_until.as_ref()?.0 })
        }),
        is_current: recording.or(find_false(&status.conditions, RECORDING).map(|_| false)),
    }
}
