//! Restore drills, as the settings describe them.

use super::{LiveJobs, unknown_name};
use crate::jobs::DrillResult;
use drill::{ApiServerOptions, Drill, DrillTarget};
use etcd_live::one_line;
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use jobs::{Failure, FailureReason, apart};
use repository::{
    ClusterName, Repository,
    drills::{DrillCause, DrillId, DrillReport},
};
use status::DrillFacts;
use std::sync::Arc;

/// A report that is dated further ahead is ignored, because it would cancel all drills until then.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);

impl LiveJobs {
    /// Finds a passed drill that makes the one that was due at `since` unnecessary.
    pub(super) async fn find_passed_drill(
        &self,
        cluster: &ClusterName,
        name: &str,
        since: Timestamp,
    ) -> Option<DrillId> {
        let settings = self.cluster(cluster).ok()?.drill.as_ref()?;
        let requested = DrillTarget::from(settings.at).describe();
        let repository = self.open(name).await.ok()??;
        let period = since..=self.clock.now().checked_add(CLOCK_SKEW_MAX).ok()?;
        for id in repository.list_drills(cluster).await.ok()?.into_iter().rev() {
            if id.passed
                && period.contains(&id.started)
                && let Ok(report) = repository.read_drill(cluster, id).await
                && report.requested == requested
                && (settings.kube_apiserver.is_none() || report.kube_apiserver_version.is_some())
            {
                return Some(id);
            }
        }
        None
    }

    pub(super) async fn drill(
        &self,
        cluster: &ClusterName,
        name: &str,
        stop: BoxFuture<'static, ()>,
    ) -> Result<DrillReport, Failure> {
        let settings = self.cluster(cluster)?.drill.clone().ok_or_else(|| unknown_name("drill"))?;
        let (place, keys_kept_elsewhere) =
            (self.place(name)?, Some(self.cluster(cluster)?.keys_kept_elsewhere));
        let place = place.clone();
        let identities = place.identities.clone();
        let (scratch_parent, logged) = (self.spool.clone(), cluster.clone());
        let (cluster, name) = (cluster.clone(), name.to_owned());
        let work = async move |mut stop: BoxFuture<'static, ()>| {
            let repository = tokio::select! {
                opened = place.open_repository() => opened.map_err(|error| Failure { reason: FailureReason::Store, ..Failure::from(&error) })?,
                () = &mut stop => return Err(Failure::from(&backup::BackupError::Interrupted)),
            };
            let drill = Drill {
                repository,
                cluster: cluster.clone(),
                target: settings.at.into(),
                identities: Arc::new(move || identities.clone()),
                scratch_parent,
                reserve_backup_space: true,
                is_best_effort: settings.best_effort,
                etcd: settings.etcd,
                api_server: settings.kube_apiserver.map(|binary| ApiServerOptions {
                    binary,
                    encryption_config: settings.encryption_config,
                    etcd_prefix: settings.etcd_prefix,
                }),
                keys_kept_elsewhere,
                selection: advice::Selection::default().with("repo", [&name]),
                on_step: Arc::new(move |step| {
                    tracing::debug!(cluster = %logged, step = step.name, seconds = step.seconds, "{}", step.detail);
                }),
            };
            let outcome = drill.run(stop).await;
            if let Some(Err(error)) = &outcome.stored {
                tracing::warn!(%cluster, repository = name, error = one_line(error), "cannot store the drill report");
            }
            Ok(outcome.report)
        };
        apart(stop, work).await
    }
}

/// Reads the last drill that passed, and the last drill if it failed. Backups do not depend on
/// these, so an error is not a failure of the store.
pub(super) async fn read_results(
    facts: &DrillFacts,
    repository: &Repository,
    cluster: &ClusterName,
) -> Vec<DrillResult> {
    let recovery_seconds = facts.read_recovery_seconds(repository, cluster).await;
    let passed = facts.last_passed.map(|id| DrillResult {
        started: id.started,
        recovery_seconds,
        cause: None,
    });
    let failed = facts.last_drill().filter(|last| !last.passed).map(|last| DrillResult {
        started: last.started,
        recovery_seconds: None,
        cause: last.cause.or(Some(DrillCause::Other)),
    });
    passed.into_iter().chain(failed).collect()
}
