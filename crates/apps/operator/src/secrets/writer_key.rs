//! The Secret that gives a pod one cluster's writer key, so that the pod needs no private key.

use super::SecretContent;
use crate::{
    admission::explain_rejection, api::BackupStore, context::OperatorContext, failure::Failure,
    names::hash,
};
use codec::TagKeys;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::{
    Api, Resource, ResourceExt,
    api::{ObjectMeta, PostParams},
};

/// The name of the file in the Secret.
pub(crate) const WRITER_KEY: &str = "writer-key.txt";

/// Creates the Secret unless it exists, and returns its name. Returns `None` without a key.
///
/// The name depends on the content, so a Secret is never changed, and a new key restarts a capture.
/// Kubernetes deletes it with the BackupStore.
pub(crate) async fn provide_writer_key(
    context: &OperatorContext,
    store: &BackupStore,
    keys: &TagKeys,
    cluster: &str,
) -> Result<Option<String>, Failure> {
    let Some(text) = keys.format_writer_keys(cluster) else { return Ok(None) };
    let is_required = keys.are_required(cluster) == Some(true);
    let uid = store.uid().unwrap_or_default();
    let recipients = keys.list_recipients(cluster).join(" ");
    let hash = hash(&format!("{uid} {cluster} {recipients} {is_required}"));
    let name = format!("lifeboat-writer-key-{hash:016x}");
    let secrets: Api<Secret> = context.api_beside(store);
    let found = match context.find_secret(&store.namespace().unwrap_or_default(), &name).await? {
        Some(found) => Secret::clone(&found),
        None => {
            let owner_references = store.owner_ref(&()).map(|owner| vec![owner]);
            let secret = Secret {
                metadata: ObjectMeta {
                    name: Some(name.clone()),
                    owner_references,
                    ..ObjectMeta::default()
                },
                data: Some([(WRITER_KEY.to_owned(), ByteString(text.as_bytes().to_vec()))].into()),
                immutable: Some(true),
                ..Secret::default()
            };
            match secrets.create(&PostParams::default(), &secret).await {
                Err(kube::Error::Api(error)) if error.is_already_exists() => {
                    secrets.get(&name).await?
                }
                created => created.map_err(|error| explain_rejection("Secret", error))?,
            }
        }
    };
    let content = SecretContent::from_response(Some(&found), "", &name)?;
    if content.bytes(&[WRITER_KEY]) != Some(text.as_bytes()) {
        let message = format!("Secret {name:?} does not have the writer key of this BackupStore");
        return Err(Failure::settings(message, "delete it, so that the operator creates it again"));
    }
    Ok(Some(name))
}
