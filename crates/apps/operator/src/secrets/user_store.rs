//! Opens a BackupStore on a user's machine, with that user's permissions in Kubernetes.
//!
//! Somebody else may have written the object. So it can name no file of this machine, and the user's
//! own cloud credentials go only to their provider, or to an endpoint that the user has specified.

use super::{
    SecretContent, StoreBuilder, describe_access, open_with_secrets, parse_bandwidth,
    parse_identities,
};
use crate::{
    api::{BackupStore, BackupStoreSpec, ClusterBackupStore},
    failure::{ConditionReason, Failure},
    files::SecretFiles,
    limits::{ObjectLimits, not_allowed},
    names::is_plain_name,
};
use axum::http::Uri;
use codec::Identities;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use settings::RepositoryAccess;
use std::sync::LazyLock;
use stores::WhileWaiting;

/// The CA certificates of the opened stores.
static FILES: LazyLock<SecretFiles> = LazyLock::new(SecretFiles::default);

/// A BackupStore that a user has named.
#[derive(Clone, Debug)]
pub struct UserStore {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Replaces its endpoint, for example with a forwarded port.
    pub endpoint: Option<String>,
}

impl UserStore {
    /// How to reach a store whose endpoint is internal to the cluster.
    pub const ENDPOINT_HELP: &str = "forward its port with `kubectl port-forward`, and add ?endpoint=http://127.0.0.1:PORT to the k8s:// URL";

    /// Reads the object and its credentials, but not its private keys.
    pub async fn open(
        &self,
        client: &Client,
        while_waiting: WhileWaiting,
    ) -> Result<RepositoryAccess, Failure> {
        let (found, namespace) = self.read_store(client).await?;
        let tag_keys = super::make_tag_keys(&found, &Identities::none());
        let mut spec = found.spec;
        if self.endpoint.is_some() {
            spec.options.remove("endpoint");
        }
        check_reachable(&spec, std::env::var_os("KUBERNETES_SERVICE_HOST").is_some())?;
        let has_secret = spec.credentials.is_some();
        let is_anonymous = spec.options.get("anonymous").is_some_and(|value| value == "true");
        let needs_own_credentials = !has_secret && !is_anonymous;
        if needs_own_credentials && let Some(field) = find_redirection(&spec) {
            return Err(not_allowed(
                format!(
                    "it has no Secret, and its {field} would decide how your own credentials are used"
                ),
                "if you trust its URL and options, pass them to --repo yourself",
            ));
        }
        let limits = ObjectLimits {
            no_ambient_credentials: !needs_own_credentials,
            file_stores: Vec::new(),
        };
        let mut builder = StoreBuilder::in_operator(&limits, &spec.url, &spec.options, has_secret)?;
        builder.set_while_waiting(while_waiting);
        if let Some(endpoint) = &self.endpoint {
            builder.set_option("endpoint", endpoint.clone());
        }
        let read = |name| read_secret(client, &namespace, name);
        let store = open_with_secrets(builder, &FILES, &spec, read).await?;
        let bandwidth = spec.bandwidth_limit.as_deref().map(parse_bandwidth).transpose()?;
        // Without recipients, a command that writes reads the private keys.
        let keys = spec.encryption.as_ref().map_or(&[][..], |keys| &keys.recipients);
        Ok(describe_access(store, &spec, (super::parse_recipients(keys)?, tag_keys), bandwidth))
    }

    /// Reads its private keys, if it names any.
    pub async fn read_identities(&self, client: &Client) -> Result<Identities, Failure> {
        let (found, namespace) = self.read_store(client).await?;
        let Some(from) = found.spec.encryption.and_then(|encryption| encryption.identities) else {
            return Ok(Identities::none());
        };
        parse_identities(&read_secret(client, &namespace, &from.secret_name).await?, &from)
    }

    /// Returns the store, and the namespace of its Secrets.
    async fn read_store(&self, client: &Client) -> Result<(BackupStore, String), Failure> {
        let stores: Api<BackupStore> = Api::namespaced(client.clone(), &self.namespace);
        match stores.get(&self.name).await {
            Ok(store) if store.is_managed() => self.read_parent(client, store).await,
            Ok(store) => Ok((store, self.namespace.clone())),
            // A cluster without the CRDs responds with the same code.
            Err(kube::Error::Api(status)) if status.code == 404 => Err(Failure::settings(
                "it does not exist",
                "`kubectl get backupstores -A` lists them; for another cluster, add ?context=NAME to the URL",
            )),
            Err(error) => Err(explain_to_user(error)),
        }
    }

    /// A tenant can edit the BackupStore, so only its ClusterBackupStore may name the operator's
    /// Secrets.
    async fn read_parent(
        &self,
        client: &Client,
        store: BackupStore,
    ) -> Result<(BackupStore, String), Failure> {
        let parents: Api<ClusterBackupStore> = Api::all(client.clone());
        let parent = parents.get(&self.name).await.map_err(explain_to_user)?;
        let spec = parent.build_child(&self.namespace).spec;
        let namespace =
            parent.status.and_then(|status| status.operator_namespace).ok_or_else(|| {
                Failure::settings(
                    "no operator has seen its ClusterBackupStore",
                    "check the operator's log",
                )
            })?;
        Ok((BackupStore { spec, ..store }, namespace))
    }
}

async fn read_secret(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<SecretContent, Failure> {
    // The name becomes part of a path, and the user may have access to other namespaces.
    if !is_plain_name(name) {
        return Err(not_allowed(format!("{name:?} is not a Secret's name"), "correct the spec"));
    }
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let secret = secrets.get_opt(name).await.map_err(explain_to_user)?;
    SecretContent::from_response(secret.as_ref(), namespace, name)
}

/// Replaces the remedies that are about the operator's ServiceAccount.
fn explain_to_user(error: kube::Error) -> Failure {
    let remedy = match &error {
        kube::Error::Api(status) if status.code == 403 => {
            "ask for permission to get the BackupStore and the Secrets that it names"
        }
        kube::Error::Api(status) if status.code == 401 => {
            "renew the credentials in your kubeconfig"
        }
        _ => return error.into(),
    };
    Failure::new(ConditionReason::Forbidden, Failure::from(error).message, remedy)
}

/// Rejects a location that exists only inside the cluster.
fn check_reachable(spec: &BackupStoreSpec, is_in_pod: bool) -> Result<(), Failure> {
    if spec.url.starts_with("file:") {
        return Err(Failure::new(
            ConditionReason::StoreUnreachable,
            format!("{} is a directory in the operator's pod", spec.url),
            "run the command in that pod with `kubectl exec`, and pass the directory to --repo",
        ));
    }
    let endpoint = spec.options.get("endpoint").and_then(|url| url.parse::<Uri>().ok());
    let Some(host) = endpoint.as_ref().and_then(Uri::host) else { return Ok(()) };
    let is_bare_name = !host.contains(['.', ':']) && host != "localhost";
    let is_service = host.ends_with(".svc") || host.contains(".svc.cluster.local");
    if !is_in_pod && (is_bare_name || is_service) {
        return Err(Failure::new(
            ConditionReason::StoreUnreachable,
            format!("its endpoint {host} is an address inside the cluster"),
            UserStore::ENDPOINT_HELP,
        ));
    }
    Ok(())
}

/// The field by which the object could send credentials elsewhere than to AWS or Google, or choose
/// among the user's identities. Azure and OSS have no endpoint that is independent of the object.
fn find_redirection(spec: &BackupStoreSpec) -> Option<String> {
    let path = spec.url.strip_prefix("s3://").or(spec.url.strip_prefix("gcs://"));
    // The bucket and the region become parts of the host name.
    if !path.and_then(|path| path.split('/').next()).is_some_and(is_plain_name) {
        return Some("spec.url".to_owned());
    }
    if spec.ca.is_some() {
        return Some("spec.ca".to_owned());
    }
    let (option, _) = spec.options.iter().find(|(name, value)| match name.as_str() {
        "region" => !is_plain_name(value),
        "anonymous" | "as-of" | "checksum" | "path-style" | "retries" | "show-deleted" | "sse"
        | "sse-kms-key" | "storage-class" | "timeout" => false,
        _ => true,
    })?;
    Some(format!("spec.options.{option}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn spec(url: &str, option: &str, value: &str) -> BackupStoreSpec {
        serde_json::from_value(json!({ "url": url, "options": { option: value } })).unwrap()
    }

    #[test]
    fn own_credentials_go_only_to_their_provider() {
        for (url, option, value, field) in [
            ("s3://my.bucket/a b", "region", "eu-west-1", None),
            ("gcs://bucket", "timeout", "5s", None),
            ("s3://bucket", "endpoint", "https://other.test", Some("spec.options.endpoint")),
            ("s3://bucket", "region", "other.test/", Some("spec.options.region")),
            ("s3://bucket", "profile", "admin", Some("spec.options.profile")),
            ("s3://bucket", "role-arn", "arn:aws:iam::1:role/a", Some("spec.options.role-arn")),
            ("s3://other.test%2f", "region", "eu-west-1", Some("spec.url")),
            ("azblob://container", "account", "other", Some("spec.url")),
        ] {
            let found = find_redirection(&spec(url, option, value));
            assert_eq!(found.as_deref(), field, "{url} {option}");
        }
    }

    #[test]
    fn service_names_are_reachable_only_in_a_pod() {
        for (endpoint, is_reachable) in [
            ("http://minio:9000", false),
            ("http://minio.storage.svc:9000", false),
            ("https://minio.storage.svc.cluster.local", false),
            ("https://s3.svc.example.com", true),
            ("http://localhost:9000", true),
            ("http://[::1]:9000", true),
        ] {
            let spec = spec("s3://bucket", "endpoint", endpoint);
            assert_eq!(check_reachable(&spec, false).is_ok(), is_reachable, "{endpoint}");
            assert!(check_reachable(&spec, true).is_ok(), "{endpoint}");
        }
    }
}
