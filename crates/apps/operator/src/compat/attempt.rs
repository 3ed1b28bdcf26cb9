//! An attempt of a CoreOS `EtcdBackup`, whose backup is one plain file, and what the object's status says of it.

use super::{
    decide::{CoreosBackupPlan, has_spec_changed},
    files, prefix_field, set_succeeded,
};
use crate::{
    api::{
        ClusterTls,
        coreos::{CoreosBackup, CoreosBackupStatus},
    },
    attempt::{AfterFailure, BackupAttempt, BackupSummary, RetryPolicy, interrupted_failure},
    conditions::{self, ConditionStatus, whole_seconds},
    context::OperatorContext,
    controller::requeue_at,
    failure::{ConditionReason, Failure},
    help::in_objects,
    metrics::BackupLabels,
    secrets,
};
use advice::{Explain, FailureKind};
use backup::{
    Facts, Options, Source, TargetError, Watcher,
    plain::{FoundError, PlainError, PlainJob, found, plain},
};
use etcd_live::{ConnectOptions, Connector, TlsOptions};
use jiff::Timestamp;
use kube::{Resource, ResourceExt, runtime::controller::Action};
use std::{ops::ControlFlow, time::Duration};
use stores::{Store, StoreError};

/// The current attempt of a CoreOS `EtcdBackup`.
pub(super) struct PlainFileAttempt<'a> {
    pub(super) context: &'a OperatorContext,
    pub(super) object: &'a CoreosBackup,
    pub(super) plan: CoreosBackupPlan,
    /// `None` if no attempt is left, so that only the file of an earlier one is looked for.
    pub(super) number: Option<u32>,
}

/// A plain snapshot that is in its store.
pub(super) struct StoredFile {
    name: String,
    facts: Facts,
    begun: Timestamp,
}

impl BackupAttempt for PlainFileAttempt<'_> {
    type Object = CoreosBackup;
    type Status = CoreosBackupStatus;
    /// The time at which the attempt began, which is part of the file's name.
    type Task = Timestamp;
    type Stored = StoredFile;

    fn context(&self) -> &OperatorContext {
        self.context
    }

    fn object(&self) -> &CoreosBackup {
        self.object
    }

    fn metric_labels(&self) -> BackupLabels {
        BackupLabels {
            namespace: self.namespace(),
            cluster: self.object.name_any(),
            store: self.object.spec.storage_type.clone(),
        }
    }

    fn retry_policy(&self) -> RetryPolicy {
        self.plan.retry_policy()
    }

    fn count_attempts(status: &CoreosBackupStatus) -> u32 {
        status.attempts.unwrap_or(1)
    }

    async fn begin(
        &self,
        status: &mut CoreosBackupStatus,
    ) -> Result<ControlFlow<Action, Timestamp>, Failure> {
        if has_spec_changed(self.object, status) {
            status.reason.clear();
        }
        let begun = Timestamp::now();
        if self.number.is_some() {
            status.attempts = self.number;
            status.retry_at = None;
            status.last_execution_date = Some(whole_seconds(begun));
            let text = "backup in progress";
            set_succeeded(self.object, status, ConditionStatus::Unknown, "Running", text, begun);
            self.context.write_status(self.object, status).await?;
        }
        Ok(ControlFlow::Continue(begun))
    }

    async fn make(
        &self,
        status: &mut CoreosBackupStatus,
        begun: Timestamp,
    ) -> Result<StoredFile, Failure> {
        let destination = &self.plan.destination;
        let store = destination.open_store(self.context, &self.namespace()).await?;
        if self.plan.interval.is_none() {
            let was_begun = status.writing.as_ref() == Some(&destination.path);
            if let Some(facts) = self.find_own_file(&store, was_begun).await? {
                return Ok(StoredFile { name: destination.file.clone(), facts, begun });
            }
            if self.number.is_none() {
                return Err(interrupted_failure(
                    "check the operator's memory limit and logs, then create a new EtcdBackup",
                ));
            }
            status.writing = Some(destination.path.clone());
            self.context.write_status(self.object, status).await?;
        }
        let made = self.write_file(store, begun).await;
        if matches!(&made, Err(failure) if failure.reason == ConditionReason::Exists) {
            // Somebody else has written the file, so no later attempt may take it for its own.
            status.writing = None;
        }
        made
    }

    async fn record_success(
        &self,
        mut status: CoreosBackupStatus,
        StoredFile { name, facts, begun }: &StoredFile,
    ) -> Result<BackupSummary, Failure> {
        let (path, now) = (self.plan.destination.sibling_path(name), Timestamp::now());
        status.succeeded = true;
        status.reason.clear();
        status.etcd_version.clone_from(&facts.etcd.version);
        status.etcd_revision = Some(facts.etcd.revision);
        status.last_success_date =
            status.last_execution_date.clone().or_else(|| Some(whole_seconds(*begun)));
        status.sha256 = Some(facts.content.sha256.clone());
        status.size_bytes = Some(facts.content.bytes);
        status.path = Some(path.clone());
        (status.writing, status.attempts, status.retry_at) = (None, None, None);
        let (reason, text) = crate::attempt::describe_stored(&facts.etcd.hash_kv.differed);
        set_succeeded(self.object, &mut status, ConditionStatus::True, reason, &text, now);
        if let (Some(_), Some(keep)) = (self.plan.interval, self.plan.keep) {
            self.prune_files(&mut status, name, keep).await;
        }
        self.context.write_status(self.object, &status).await?;
        Ok(BackupSummary {
            note: format!("{path} at revision {}", facts.etcd.revision),
            revision: facts.etcd.revision,
            database_bytes: facts.content.bytes,
            started: *begun,
            finished: now,
            differing_members: facts.etcd.hash_kv.differed.clone(),
        })
    }

    async fn follow_success(&self, StoredFile { facts, begun, .. }: &StoredFile) -> Action {
        let now = Timestamp::now();
        tracing::info!(
            namespace = self.namespace(),
            backup = self.object.name_any(),
            file = self.plan.destination.path,
            revision = facts.etcd.revision.0,
            bytes = facts.content.bytes,
            took_s = now.duration_since(*begun).as_secs_f64(),
            "backup stored as a plain snapshot file"
        );
        self.plan.interval.map_or_else(Action::await_change, |interval| {
            requeue_at(now, begun.saturating_add(interval).unwrap_or(Timestamp::MAX))
        })
    }

    async fn record_failure(
        &self,
        mut status: CoreosBackupStatus,
        failure: &Failure,
        next: AfterFailure,
    ) -> Result<String, Failure> {
        let (attempts, now) = (Self::count_attempts(&status), Timestamp::now());
        let (reason, text) = (failure.reason.as_str(), failure.text());
        set_succeeded(self.object, &mut status, ConditionStatus::False, reason, &text, now);
        status.retry_at = match next {
            AfterFailure::HandOver => Some(whole_seconds(now)),
            AfterFailure::RetryAt(time) => Some(whole_seconds(time)),
            AfterFailure::GiveUp => None,
        };
        if next == AfterFailure::HandOver {
            status.attempts = Some(attempts.saturating_sub(1)).filter(|attempts| *attempts > 0);
        } else if next == AfterFailure::GiveUp || self.plan.interval.is_some() {
            // Scripts take a `Reason` for the end of a single backup, so that has none while it is retried.
            status.succeeded = false;
            status.reason.clone_from(&text);
        }
        self.context.write_status(self.object, &status).await?;
        Ok(format!("attempt {attempts}: {text}"))
    }
}

impl PlainFileAttempt<'_> {
    /// Verifies the file at the path if an earlier attempt had begun to write it. Any other file there is a failure.
    async fn find_own_file(
        &self,
        store: &Store,
        was_begun: bool,
    ) -> Result<Option<Facts>, Failure> {
        let file = &self.plan.destination.file;
        match store.size(file).await {
            Err(error) if error.is_not_found() => return Ok(None),
            Err(error) => return Err(Failure::caused_by(&error)),
            Ok(_) if !was_begun => return Err(self.path_taken_failure()),
            Ok(_) => {}
        }
        match found(store, file, &self.backup_options()).await {
            Ok(facts) => Ok(Some(facts)),
            Err(FoundError::Fetch(error)) if error.kind() == FailureKind::StoreUnreachable => {
                Err(Failure {
                    reason: ConditionReason::StoreUnreachable,
                    ..Failure::settings(etcd_live::one_line(&error), in_objects(&error.advice()))
                })
            }
            Err(error) => {
                let error = etcd_live::one_line(&error);
                tracing::warn!(error, file, "the object at the path is not a valid snapshot");
                Err(self.path_taken_failure())
            }
        }
    }

    fn path_taken_failure(&self) -> Failure {
        let destination = &self.plan.destination;
        Failure {
            reason: ConditionReason::Exists,
            retryable: false,
            ..Failure::settings(
                format!(
                    "{}.path: an object already exists at {}",
                    destination.field, destination.path
                ),
                "use a different path or delete that object: backups are never overwritten",
            )
        }
    }

    async fn write_file(&self, store: Store, begun: Timestamp) -> Result<StoredFile, Failure> {
        let source = self.resolve_source().await?;
        let job = PlainJob { source, store, options: self.backup_options() };
        let (file, is_repeated) =
            (self.plan.destination.file.clone(), self.plan.interval.is_some());
        let name = move |facts: &Facts| match is_repeated {
            true => files::file_name(&file, facts.etcd.revision, begun),
            false => file,
        };
        let mut interrupt = self.context.interrupt.clone();
        let interrupted = async move {
            // If the sender is gone, the operator has ended.
            let _ = interrupt.wait_for(|interrupted| *interrupted).await;
        };
        let work = async move |interrupted| {
            let mut made = String::new();
            let name = |facts: &Facts| {
                made = name(facts);
                made.clone()
            };
            plain(&job, name, &Watcher::none(), interrupted).await.map(|facts| StoredFile {
                name: made,
                facts,
                begun,
            })
        };
        let work = jobs::apart(interrupted, work);
        let timeout = self.plan.timeout.unwrap_or(Duration::MAX);
        let made =
            tokio::time::timeout(timeout, work).await.map_err(|_| timeout_failure(timeout))?;
        made.map_err(|error| match &error {
            PlainError::Target(TargetError::Store(StoreError::Exists { .. })) => {
                self.path_taken_failure()
            }
            PlainError::Target(error) => Failure::of_target(error),
            PlainError::Backup(error) => Failure::caused_by(error),
            _ => Failure::settings(etcd_live::one_line(&error), ""),
        })
    }

    async fn resolve_source(&self) -> Result<Source, Failure> {
        let tls = match &self.plan.tls_secret {
            None => TlsOptions::default(),
            Some(name) => {
                let tls = ClusterTls {
                    secret_name: name.clone(),
                    server_name: None,
                    insecure_skip_verify: false,
                };
                let read = secrets::read_tls(self.context, &self.namespace(), &tls).await;
                read.map_err(prefix_field("spec.clientTLSSecret"))?
            }
        };
        let allowed = self.context.settings.limits_in(&self.namespace()).connect_options();
        let connector = Connector::new(ConnectOptions { tls, ..allowed });
        let connector =
            connector.map_err(|error| Failure::of_field("spec.clientTLSSecret", &error))?;
        Ok(Source::Live { connector, endpoints: self.plan.endpoints.clone() })
    }

    fn backup_options(&self) -> Options {
        Options { spool_dir: self.context.settings.spool.clone(), ..Options::default() }
    }

    fn namespace(&self) -> String {
        self.object.namespace().unwrap_or_default()
    }

    /// Deletes the files beyond `maxBackups`. If that fails, the backup has succeeded all the same.
    async fn prune_files(&self, status: &mut CoreosBackupStatus, made: &str, keep: usize) {
        let Self { context, object, .. } = *self;
        let pruned = self.delete_surplus(made, keep).await;
        let (is, reason, text) = match &pruned {
            Ok(_) => {
                (true, "Pruned", "files beyond spec.backupPolicy.maxBackups are deleted".into())
            }
            Err(failure) => (false, failure.reason.as_str(), failure.text()),
        };
        let (generation, now) = (object.meta().generation, Timestamp::now());
        conditions::set(&mut status.conditions, "Pruned", is, reason, &text, generation, now);
        match pruned {
            Ok(0) => {}
            Ok(files) => {
                context.metrics.pruned.get_or_create(&self.metric_labels()).inc_by(files);
                context.publish_normal(object, "Pruned", &format!("deleted {files} files")).await;
            }
            Err(_) => context.publish_warning(object, "PruneFailed", &text).await,
        }
    }

    async fn delete_surplus(&self, made: &str, keep: usize) -> Result<u64, Failure> {
        let destination = &self.plan.destination;
        let store = destination.open_store(self.context, &self.namespace()).await?;
        let entries = store.list("").await.map_err(|error| Failure::caused_by(&error))?;
        let paths: Vec<_> = entries.into_iter().map(|entry| entry.path).collect();
        let mut deleted = 0;
        for path in files::surplus_files(&destination.file, made, &paths, keep) {
            store.delete(&path).await.map_err(|error| Failure::caused_by(&error))?;
            deleted += 1;
        }
        Ok(deleted)
    }
}

fn timeout_failure(timeout: Duration) -> Failure {
    let limit = timeout.as_secs();
    Failure {
        reason: ConditionReason::TimedOut,
        ..Failure::settings(
            format!("the backup exceeded spec.backupPolicy.timeoutInSecond ({limit} s)"),
            "increase the timeout, or omit it for no limit",
        )
    }
}
