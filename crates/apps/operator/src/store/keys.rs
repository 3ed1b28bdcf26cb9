//! Whether the private keys here can decrypt new backups.
//!
//! Backups are made without private keys, so a wrong key would first be noticed during a restore. Comparing it with the public keys
//! needs no access to the store.

use super::ConditionStatus;
use crate::{api::BackupStore, conditions, context::OperatorContext, failure::Failure, secrets};
use kube::ResourceExt;

/// The condition that says so.
pub(crate) const DECRYPTABLE: &str = "Decryptable";

/// What is known about the private keys of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DecryptionKeys {
    /// Backups are not encrypted.
    NotNeeded,
    /// The BackupStore names no private key.
    Elsewhere,
    /// One of the keys can decrypt new backups.
    Fit,
    /// None of the keys can decrypt new backups.
    Unfit { secret: String, found: Vec<String> },
    /// The keys cannot be read.
    Unreadable(Failure),
}

impl DecryptionKeys {
    /// Compares the recipients of a store with its private keys.
    pub(super) async fn check_store_keys(context: &OperatorContext, store: &BackupStore) -> Self {
        let Some(encryption) = &store.spec.encryption else { return Self::NotNeeded };
        let Some(from) = &encryption.identities else { return Self::Elsewhere };
        match secrets::read_store_identities(context, store).await {
            Ok(identities) if encryption.recipients.is_empty() && !identities.is_empty() => {
                Self::Fit
            }
            Ok(identities) => Self::compare_keys(
                &encryption.recipients,
                identities.recipients().keys(),
                &from.secret_name,
            ),
            Err(failure) => Self::Unreadable(failure),
        }
    }

    fn compare_keys(recipients: &[String], found: Vec<String>, secret: &str) -> Self {
        match recipients.iter().any(|recipient| found.contains(recipient)) {
            true => Self::Fit,
            false => Self::Unfit { secret: secret.to_owned(), found },
        }
    }

    /// Status, reason and message of the condition. None if backups are not encrypted.
    pub(super) fn describe_condition(&self) -> Option<(ConditionStatus, &'static str, String)> {
        Some(match self {
            Self::NotNeeded => return None,
            Self::Elsewhere => (
                ConditionStatus::Unknown,
                "KeyElsewhere",
                "spec.encryption.identities is not set; a restore requires a private key"
                    .to_owned(),
            ),
            Self::Fit => (
                ConditionStatus::True,
                "KeyFits",
                "the private key can decrypt new backups".to_owned(),
            ),
            Self::Unfit { secret, found } => {
                let found = match &found[..] {
                    [] => "no key".to_owned(),
                    found => format!("the private key for {}", found.join(", ")),
                };
                let text = format!(
                    "Secret {secret:?} has {found}, which matches none of spec.encryption.recipients: new backups cannot be restored with it; store the correct private key in the Secret, or correct the recipients"
                );
                (ConditionStatus::False, "KeyUnfit", text)
            }
            Self::Unreadable(failure) => {
                let text = format!(
                    "{}; backups need no private key, but restores do; checking again every minute",
                    failure.text()
                );
                (ConditionStatus::False, "KeyMissing", text)
            }
        })
    }

    /// Whether there are keys, but only wrong ones.
    pub(super) fn is_unfit(&self) -> bool {
        matches!(self, Self::Unfit { .. })
    }
}

/// Requests a check of the store if its private keys have changed.
pub(crate) async fn recheck_if_keys_changed(context: &OperatorContext, store: &BackupStore) {
    let namespace = store.namespace().unwrap_or_default();
    let keys = DecryptionKeys::check_store_keys(context, store).await;
    let shown = store.status.as_ref().and_then(|it| conditions::get(&it.conditions, DECRYPTABLE));
    if keys.describe_condition().map(|(_, reason, _)| reason) != shown.map(|it| it.reason.as_str())
    {
        context.store_rechecks.request_check(&namespace, &store.name_any());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_opens_nothing_of_now_is_told_of() {
        let (ours, theirs) = ("age1ours".to_owned(), "age1theirs".to_owned());
        let compare = |found: &[&String]| {
            let found = found.iter().map(|key| (*key).clone()).collect();
            DecryptionKeys::compare_keys(std::slice::from_ref(&ours), found, "keys")
        };
        assert_eq!(compare(&[&theirs, &ours]), DecryptionKeys::Fit);
        let unfit = compare(&[&theirs]);
        let (is, reason, text) = unfit.describe_condition().unwrap();
        assert_eq!((is, reason), (ConditionStatus::False, "KeyUnfit"));
        assert!(text.contains("age1theirs") && text.contains("\"keys\""), "{text}");
        assert!(compare(&[]).is_unfit());
    }

    #[test]
    fn a_key_that_is_kept_elsewhere_is_no_fault() {
        assert_eq!(DecryptionKeys::NotNeeded.describe_condition(), None);
        assert_eq!(
            DecryptionKeys::Elsewhere.describe_condition().unwrap().0,
            ConditionStatus::Unknown
        );
        let missing =
            DecryptionKeys::Unreadable(Failure::settings("there is no Secret \"x\"", "create it"));
        let (is, reason, text) = missing.describe_condition().unwrap();
        assert_eq!((is, reason), (ConditionStatus::False, "KeyMissing"));
        assert!(text.contains("create it") && text.contains("backups need no"), "{text}");
    }
}
