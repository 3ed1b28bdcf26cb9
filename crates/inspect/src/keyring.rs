//! Chooses the encryption-at-rest keys for a point.

use crate::Inspector;
use backup::include::find_included_keys;
use kube_encryption::Keyring;
use source::{KeyView, Notice, RepositoryPoint};
use std::sync::Arc;

/// Returns the keys that the user has specified, or else those that the backups include. Included
/// files are downloaded only if a value is encrypted. A failure is a warning: names need no key.
pub(crate) async fn choose_keyring(
    inspector: &Inspector,
    keys: &KeyView,
    point: Option<&RepositoryPoint>,
) -> Arc<Keyring> {
    let options = &inspector.options;
    let Some(point) = point.filter(|_| options.keyring.is_none()) else {
        return Arc::new(options.keyring.clone().unwrap_or_default());
    };
    // Earlier versions count too, because a view can move to an earlier revision.
    let samples = keys.changes().map(|change| (change.kv.key, change.kv.value)).collect();
    let (access, base) = (&point.access, Some(&point.chosen.backup.manifest));
    let warn = |warning| options.notices.emit(Notice::Doubt(warning));
    let place = (&access.repository, &access.cluster);
    Arc::new(find_included_keys(place, base, &access.identities, &samples, &warn).await)
}
