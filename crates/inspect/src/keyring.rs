//! Chooses the encryption-at-rest keys for a point.

use crate::Inspector;
use kube_encryption::Keyring;
use source::{KeyView, RepositoryPoint};
use std::sync::Arc;

pub(crate) async fn choose_keyring(
    inspector: &Inspector,
    _keys: &KeyView,
    _point: Option<&RepositoryPoint>,
) -> Arc<Keyring> {
    inspector.keyring.clone().unwrap_or_default()
}
