//! What a cluster's stored backups show: a fallen revision, or another cluster with its name.

use super::{
    REVISION_FALLEN,
    apply::ScheduleActions,
    has_revision_fallen, open_repository,
    shared_name::{NAME_SHARED, SharedName},
};
use crate::{
    api::{BackupStore, EtcdBackupSchedule, EtcdBackupScheduleStatus},
    conditions,
    failure::Failure,
    help::in_objects,
};
use jiff::Timestamp;
use kube::{Resource, ResourceExt};
use repository::listing::{FallenRevision, Listing};

pub(super) struct BackupFindings {
    fallen: Option<FallenRevision>,
    pub(super) shared: Option<SharedName>,
}

impl BackupFindings {
    pub(super) fn new(
        listing: &Listing,
        schedule: &EtcdBackupSchedule,
        status: &EtcdBackupScheduleStatus,
        now: Timestamp,
    ) -> Self {
        let shared = SharedName::find(listing, schedule, status);
        Self { fallen: listing.fallen_revision(now), shared }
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
        let is_shared = |listing: &Listing| SharedName::find(listing, schedule, status).is_some();
        conditions::find_true(&status.conditions, NAME_SHARED).is_some()
            || context.listings.is_listed_and(store, cluster, is_shared)
    }

    /// Lists the backups and reports the findings, where retention has not.
    pub(super) async fn inspect_backups(
        &self,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) {
        let Self { context, schedule, .. } = *self;
        let listing = async {
            let (repository, cluster) = open_repository(context, schedule).await?;
            repository.backups_by_index(&cluster).await.map_err(|error| Failure::caused_by(&error))
        };
        match listing.await {
            Ok(listing) => {
                let findings = BackupFindings::new(&listing, schedule, status, now);
                self.report_findings(&findings, status, now).await;
            }
            // They are listed again after the next backup.
            Err(failure) => tracing::warn!(
                schedule = schedule.name_any(),
                error = failure.message,
                "cannot check for a fallen revision or a shared cluster name"
            ),
        }
    }

    pub(super) async fn report_findings(
        &self,
        findings: &BackupFindings,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) {
        let Self { context, schedule, .. } = *self;
        self.report_fallen_revision(findings.fallen.as_ref(), status, now).await;
        let conditions = &mut status.conditions;
        let Some(shared) = &findings.shared else {
            return conditions.retain(|condition| condition.type_ != NAME_SHARED);
        };
        let (text, generation) = (shared.describe(schedule), schedule.meta().generation);
        if conditions::find_true(conditions, NAME_SHARED).is_none() {
            context.publish_warning(schedule, NAME_SHARED, &text).await;
            // The other cluster's schedule learns of this from the check of its store.
            let namespace = schedule.namespace().unwrap_or_default();
            let store = &schedule.spec.template.spec.store_name;
            crate::store::recheck_stores_with_url_of(context, &namespace, store);
        }
        conditions::set(conditions, NAME_SHARED, true, shared.reason(), &text, generation, now);
    }

    /// Reports whether the newest backup has a lower revision than an earlier one, which means that etcd started anew
    /// or lost writes.
    async fn report_fallen_revision(
        &self,
        fallen: Option<&FallenRevision>,
        status: &mut EtcdBackupScheduleStatus,
        now: Timestamp,
    ) {
        let Self { context, schedule, .. } = *self;
        let generation = schedule.meta().generation;
        let had_fallen = has_revision_fallen(status);
        let conditions = &mut status.conditions;
        let Some(fallen) = fallen else {
            if had_fallen {
                let text = "the latest backup has the highest revision again";
                conditions::set(conditions, REVISION_FALLEN, false, "Risen", text, generation, now);
            }
            return;
        };
        let text = format!("{fallen}; {}", in_objects(&fallen.advice()));
        conditions::set(conditions, REVISION_FALLEN, true, REVISION_FALLEN, &text, generation, now);
        if !had_fallen {
            let (namespace, name) = (schedule.namespace().unwrap_or_default(), schedule.name_any());
            tracing::warn!(namespace, schedule = name, text, "the revision has fallen");
            context.publish_warning(schedule, REVISION_FALLEN, &text).await;
        }
    }
}
