//! An attempt of an `EtcdBackup`, whose backup goes to a repository, and what the object's status says of it.

use super::{
    cluster_name, deletion, find_backup_of, job,
    live::{self, BackupTask, FinishedBackup},
    origin, stored,
};
use crate::{
    api::{BackupPhase, EtcdBackup, EtcdBackupStatus},
    attempt::{
        AfterFailure, BackupAttempt, BackupSummary, RetryPolicy, end_with_failure,
        end_with_success, interrupted_failure, run_attempt,
    },
    conditions::{self, ConditionStatus, whole_seconds},
    context::OperatorContext,
    failure::Failure,
    metrics::BackupLabels,
    secrets,
    store::known::{self, KnownRepository},
};
use jiff::Timestamp;
use kube::{Resource, ResourceExt, runtime::controller::Action};
use repository::{Manifest, manifest::Source};
use std::ops::ControlFlow;

/// The condition that says what became of the backup.
pub(super) const SUCCEEDED: &str = "Succeeded";

/// The condition that says that earlier backups under this name are of another cluster.
const CLUSTER_CHANGED: &str = "ClusterChanged";

/// The current attempt of an `EtcdBackup`.
pub(super) struct RepositoryAttempt<'a> {
    pub(super) context: &'a OperatorContext,
    pub(super) backup: &'a EtcdBackup,
}

impl RepositoryAttempt<'_> {
    /// Starts the attempt of that number, here or in a Job, unless an earlier one has stored the backup after all. `None` means that no
    /// attempt is left.
    pub(super) async fn start(&self, number: Option<u32>) -> Result<Action, Failure> {
        let Self { context, backup } = *self;
        let status = backup.status.clone().unwrap_or_default();
        if origin::has_succeeded_before(backup) {
            return self.end_as_copy(status).await;
        }
        if (Self::count_attempts(&status) > 0
            || origin::may_have_run(context, backup).await == Some(true))
            && let Ok(Some(manifest)) = self.find_stored_backup().await
        {
            return end_with_success(self, status, manifest.into()).await;
        }
        match number {
            None => {
                let failure = interrupted_failure("check the operator's memory limit and logs");
                end_with_failure(self, status, failure).await
            }
            Some(number) if backup.spec_in_force().runs_in_job() => {
                job::start_attempt(context, backup, status, number).await
            }
            Some(_) => run_attempt(self, status).await,
        }
    }

    /// Shows the backup of the original object. A new one would put today's data under the old
    /// name.
    async fn end_as_copy(&self, status: EtcdBackupStatus) -> Result<Action, Failure> {
        match self.find_stored_backup().await {
            Ok(Some(manifest)) => self.record_success(status, &manifest.into()).await.map(drop)?,
            Ok(None) => {
                let failure = origin::describe_repetition();
                self.record_failure(status, &failure, AfterFailure::GiveUp).await.map(drop)?;
            }
            Err(failure) => return self.wait_for_missing(status, failure).await,
        }
        Ok(Action::await_change())
    }

    /// Writes to the status that an attempt has begun. From now on, changes of the spec are ignored.
    pub(super) async fn record_running(
        &self,
        status: &mut EtcdBackupStatus,
        attempt: u32,
        message: &str,
    ) -> Result<(), Failure> {
        let now = Timestamp::now();
        status.phase = Some(BackupPhase::Running);
        status.attempts = Some(attempt);
        status.begun_with.get_or_insert_with(|| self.backup.spec.for_status());
        status.started_at = Some(whole_seconds(now));
        status.retry_at = None;
        status.waiting_since = None;
        status.observed_generation = self.backup.meta().generation;
        self.set_succeeded(status, ConditionStatus::False, "Running", message, now);
        self.write_status(status).await
    }

    /// The backup that this object has made, if it is in the store.
    pub(super) async fn find_stored_backup(&self) -> Result<Option<Manifest>, Failure> {
        let namespace = self.backup.namespace().unwrap_or_default();
        let cluster = cluster_name(self.backup)?;
        let store = &self.backup.spec_in_force().store_name;
        let repository = known::open_store_repository(self.context, &namespace, store).await?;
        find_backup_of(self.backup, &repository, &cluster).await
    }

    /// Sets the condition `Succeeded`.
    pub(super) fn set_succeeded(
        &self,
        status: &mut EtcdBackupStatus,
        is: ConditionStatus,
        reason: &str,
        text: &str,
        now: Timestamp,
    ) {
        let generation = self.backup.meta().generation;
        conditions::set(&mut status.conditions, SUCCEEDED, is, reason, text, generation, now);
    }

    /// Writes the status, with where the backup is or will be.
    pub(super) async fn write_status(&self, status: &mut EtcdBackupStatus) -> Result<(), Failure> {
        let spec = self.backup.spec_in_force();
        status.cluster = Some(spec.cluster.name.clone());
        status.store_name = Some(spec.store_name.clone());
        self.context.write_status(self.backup, status).await
    }

    /// Returns the URL of the backup's store. After its first backup the store is checked, so that it records its new repository.
    async fn resolve_store_url(&self) -> Result<String, Failure> {
        let (context, spec) = (self.context, self.backup.spec_in_force());
        let namespace = self.backup.namespace().unwrap_or_default();
        let store = secrets::get_store(context, &namespace, &spec.store_name).await?;
        if KnownRepository::recorded_in(&store).is_none() {
            context.store_rechecks.request_check(&namespace, &spec.store_name);
        }
        let resolved = secrets::resolve_store_object(context, &store).await?;
        Ok(resolved.store.url().to_owned())
    }

    /// Has the store checked soon if the failure may be its fault.
    pub(super) fn request_store_check(&self, failure: &Failure) {
        let BackupLabels { namespace, store, .. } = self.metric_labels();
        self.context.store_rechecks.request_after_failure(failure.reason, &namespace, &store);
    }
}

impl BackupAttempt for RepositoryAttempt<'_> {
    type Object = EtcdBackup;
    type Status = EtcdBackupStatus;
    type Task = BackupTask;
    type Stored = FinishedBackup;

    fn context(&self) -> &OperatorContext {
        self.context
    }

    fn object(&self) -> &EtcdBackup {
        self.backup
    }

    fn metric_labels(&self) -> BackupLabels {
        let spec = self.backup.spec_in_force();
        BackupLabels {
            namespace: self.backup.namespace().unwrap_or_default(),
            cluster: spec.cluster.name.clone(),
            store: spec.store_name.clone(),
        }
    }

    fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy::AtMost(self.backup.spec_in_force().attempts)
    }

    fn count_attempts(status: &EtcdBackupStatus) -> u32 {
        status.attempts.unwrap_or(0)
    }

    async fn record_queued(&self, status: &mut EtcdBackupStatus) -> Result<(), Failure> {
        let others = self.context.settings.parallel_backups.max(1);
        let text = format!(
            "queued: {others} other backups are running, which is the operator's limit (--parallel-backups)"
        );
        status.phase = Some(BackupPhase::Pending);
        status.observed_generation = self.backup.meta().generation;
        self.set_succeeded(status, ConditionStatus::False, "Queued", &text, Timestamp::now());
        self.write_status(status).await?;
        self.context.publish_normal(self.backup, "Queued", &text).await;
        Ok(())
    }

    async fn begin(
        &self,
        status: &mut EtcdBackupStatus,
    ) -> Result<ControlFlow<Action, BackupTask>, Failure> {
        match live::prepare_task(self.context, self.backup).await {
            Ok(task) => {
                let number = Self::count_attempts(status) + 1;
                self.record_running(status, number, "backup in progress").await?;
                Ok(ControlFlow::Continue(task))
            }
            Err(failure) => {
                self.wait_for_missing(status.clone(), failure).await.map(ControlFlow::Break)
            }
        }
    }

    async fn make(
        &self,
        _: &mut EtcdBackupStatus,
        task: BackupTask,
    ) -> Result<FinishedBackup, Failure> {
        live::run_until_removed(self.context, self.backup, task).await
    }

    async fn record_success(
        &self,
        mut status: EtcdBackupStatus,
        FinishedBackup { manifest, notes }: &FinishedBackup,
    ) -> Result<BackupSummary, Failure> {
        let url = self.resolve_store_url().await.unwrap_or_default();
        let (generation, now) = (self.backup.meta().generation, Timestamp::now());
        // An imported snapshot is dated earlier than the attempt, which is what metrics time.
        let began = status.started_at.as_ref().map_or(manifest.started, |time| time.0);
        live::fill_status(&mut status, manifest, &url);
        status.observed_generation = status.observed_generation.or(generation);
        let (reason, mut text) = match manifest.verification.is_verified() {
            true => crate::attempt::describe_stored(&manifest.etcd.hash_kv.differed),
            false => ("NotVerified", "stored, but not verified".to_owned()),
        };
        text.extend(find_caveat(manifest).map(|caveat| format!("; {caveat}")));
        self.set_succeeded(&mut status, ConditionStatus::True, reason, &text, now);
        set_ended(&mut status, generation, now);
        stored::set_stored_condition(&mut status.conditions, None, generation, now);
        if let Some(other) = &notes.other_cluster {
            let text = other.describe(&self.backup.spec_in_force().cluster.name);
            let conditions = &mut status.conditions;
            conditions::set(conditions, CLUSTER_CHANGED, true, "OtherId", &text, generation, now);
        }
        self.write_status(&mut status).await?;
        let size = status.size.unwrap_or_default();
        Ok(BackupSummary {
            note: format!("{} at revision {}, {size}", manifest.id, manifest.etcd.revision),
            revision: manifest.etcd.revision,
            database_bytes: manifest.db.bytes,
            started: manifest.started.max(began).min(manifest.finished),
            finished: manifest.finished,
            differing_members: manifest.etcd.hash_kv.differed.clone(),
        })
    }

    async fn follow_success(&self, FinishedBackup { manifest, notes }: &FinishedBackup) -> Action {
        let Self { context, backup } = *self;
        let labels = self.metric_labels();
        let took = manifest.finished.duration_since(manifest.started);
        tracing::info!(
            namespace = labels.namespace,
            backup = backup.name_any(),
            cluster = labels.cluster,
            id = %manifest.id,
            revision = manifest.etcd.revision.0,
            bytes = manifest.db.bytes,
            took_ms = i64::try_from(took.as_millis()).unwrap_or(i64::MAX),
            "backup stored"
        );
        if let Some(other) = &notes.other_cluster {
            context
                .publish_warning(backup, CLUSTER_CHANGED, &other.describe(&labels.cluster))
                .await;
        }
        if let Some(caveat) = find_caveat(manifest) {
            context.publish_warning(backup, "BackupInexact", caveat).await;
        }
        if let Some(room) = &notes.made_room {
            // The check of the store updates the objects whose backups were deleted.
            context.store_rechecks.request_check(&labels.namespace, &labels.store);
            context.metrics.pruned.get_or_create(&labels).inc_by(room.removed);
            context.publish_normal(backup, "MadeRoom", &room.describe()).await;
        }
        Action::await_change()
    }

    async fn record_failure(
        &self,
        mut status: EtcdBackupStatus,
        failure: &Failure,
        next: AfterFailure,
    ) -> Result<String, Failure> {
        let (generation, now) = (self.backup.meta().generation, Timestamp::now());
        let (attempts, of) = (Self::count_attempts(&status), self.backup.spec_in_force().attempts);
        status.observed_generation = generation;
        status.phase = Some(BackupPhase::Pending);
        // The cause of a wait does not show what an attempt has stored.
        let has_waited = status.waiting_since.take().is_some();
        let outlook = match next {
            AfterFailure::HandOver => {
                status.attempts = Some(attempts.saturating_sub(1));
                let text = "the operator was stopped during the attempt and nothing was stored; the next operator will retry the backup";
                self.set_succeeded(&mut status, ConditionStatus::False, "HandedOver", text, now);
                self.write_status(&mut status).await?;
                return Ok(text.to_owned());
            }
            AfterFailure::RetryAt(time) => {
                let time = status.retry_at.insert(whole_seconds(time)).0;
                format!("attempt {attempts} of {of}; retrying at {time}")
            }
            AfterFailure::GiveUp => {
                status.phase = Some(BackupPhase::Failed);
                status.retry_at = None;
                status.finished_at = Some(whole_seconds(now));
                explain_giving_up(attempts, of)
            }
        };
        if deletion::leaves_nothing_stored(failure.reason) && attempts > 0 && !has_waited {
            status.left_nothing = Some(status.left_nothing.unwrap_or(0) + 1);
        }
        let text = format!("{} ({outlook})", failure.text());
        self.set_succeeded(
            &mut status,
            ConditionStatus::False,
            failure.reason.as_str(),
            &text,
            now,
        );
        set_ended(&mut status, generation, now);
        self.write_status(&mut status).await?;
        self.request_store_check(failure);
        Ok(text)
    }
}

/// How a backup of a volume snapshot may differ from the cluster.
fn find_caveat(manifest: &Manifest) -> Option<&str> {
    match &manifest.source {
        Source::DataDir { caveat, .. } => caveat.as_deref(),
        _ => None,
    }
}

/// Why no further attempt follows.
fn explain_giving_up(attempts: u32, of: u32) -> String {
    match attempts {
        0 => "gave up before the first attempt; create a new EtcdBackup".to_owned(),
        _ if attempts >= of => {
            format!("attempt {attempts} of {of}, gave up; create a new EtcdBackup")
        }
        _ => format!(
            "attempt {attempts} of {of}, gave up because a retry would fail the same way; create a new EtcdBackup"
        ),
    }
}

/// Sets the condition `Ended` once the backup has succeeded or failed, so that `kubectl wait` returns in both cases.
fn set_ended(status: &mut EtcdBackupStatus, generation: Option<i64>, now: Timestamp) {
    let (reason, text) = match status.phase {
        Some(BackupPhase::Succeeded) => ("Succeeded", "backup completed"),
        Some(BackupPhase::Failed) => ("Failed", "see the Succeeded condition for the reason"),
        _ => return,
    };
    conditions::set(&mut status.conditions, "Ended", true, reason, text, generation, now);
}
