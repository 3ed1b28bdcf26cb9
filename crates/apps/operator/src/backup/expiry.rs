//! Deletes an object whose time to live is over, unless its backup may be needed for a restore.

use super::{cluster_name, delete_object, owns_stored_backup};
use crate::{
    api::EtcdBackup, context::OperatorContext, controller::requeue_at, failure::Failure, secrets,
    store::known,
};
use jiff::{SignedDuration, Timestamp};
use kube::{Api, ResourceExt, runtime::controller::Action};
use repository::BackupId;

/// How often a postponed expiry is checked.
const RECHECK: SignedDuration = SignedDuration::from_mins(15);

pub(super) async fn expire(
    context: &OperatorContext,
    api: &Api<EtcdBackup>,
    backup: &EtcdBackup,
    now: Timestamp,
) -> Result<Action, Failure> {
    let Some(reason) = find_reason_to_keep(context, backup, now).await? else {
        return delete_object(api, backup).await;
    };
    let text = format!(
        "the time to live is over, but {reason}; to delete the backup anyway, delete the EtcdBackup"
    );
    context.publish_normal(backup, "ExpiryPostponed", &text).await;
    Ok(requeue_at(now, now + RECHECK))
}

/// Only a later backup can show whether etcd still has the data of the last one.
async fn find_reason_to_keep(
    context: &OperatorContext,
    backup: &EtcdBackup,
    now: Timestamp,
) -> Result<Option<&'static str>, Failure> {
    let stored = backup.status.as_ref().and_then(|status| status.backup.as_deref());
    let id = stored.and_then(|name| name.parse::<BackupId>().ok());
    let Some(id) = id.filter(|_| owns_stored_backup(backup)) else { return Ok(None) };
    let namespace = backup.namespace().unwrap_or_default();
    let store = secrets::get_store(context, &namespace, &backup.spec_in_force().store_name).await?;
    let Some(repository) = known::find_repository(context, &store).await? else { return Ok(None) };
    let cluster = cluster_name(backup)?;
    let listed =
        futures::try_join!(repository.backups_by_index(&cluster), repository.history(&cluster));
    let (listing, catalog) = listed.map_err(|error| Failure::caused_by(&error))?;
    // Only history shows a loss of the writes since the last backup.
    let fall = listing.find_fall(&catalog.losses(&listing), now);
    let newest = listing.backups.iter().find(|listed| listed.unfit_reason().is_none());
    Ok(if newest.is_some_and(|newest| newest.id() == id) {
        Some("this is the cluster's last usable backup")
    } else if listing.get(id).is_some() && fall.is_some() {
        Some("the cluster has lost data, which is neither restored nor confirmed")
    } else {
        None
    })
}
