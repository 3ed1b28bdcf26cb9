//! `--repo k8s://NAMESPACE/NAME`: the repository of a BackupStore, read through the user's kubeconfig.

use crate::{
    report::{Exit, Failure},
    selection::{BACKUP_STORE_SCHEME, qualify_backup_store},
};
use codec::Identities;
use operator::{
    failure::{ConditionReason, Failure as ObjectFailure},
    secrets::{KubeClient, UserStore},
};
use settings::RepositoryAccess;
use std::{path::PathBuf, sync::Once, time::Duration};
use stores::WhileWaiting;

/// How long the API server may take to return the object and its Secrets.
const TIMEOUT: Duration = Duration::from_secs(30);

const CLUSTER_HELP: &str = "select the Kubernetes cluster with KUBECONFIG, or with --repo 'k8s://NAMESPACE/NAME?context=NAME'";

const DIRECT_HELP: &str =
    "check your kubeconfig; while Kubernetes is down, pass the store's own URL to --repo";

/// A BackupStore, and the Kubernetes cluster that has it.
pub(super) struct BackupStoreUrl {
    store: UserStore,
    kubeconfig: Option<PathBuf>,
    context: Option<String>,
}

impl BackupStoreUrl {
    pub(super) fn parse(url: &str) -> Result<Self, Failure> {
        let url = qualify_backup_store(url);
        let (base, query) = url.split_once('?').unwrap_or((&url, ""));
        let path = base.trim_start_matches(BACKUP_STORE_SCHEME).trim_end_matches('/');
        let (namespace, name) = path.split_once('/').unwrap_or_default();
        if !is_object_name(namespace) || !is_object_name(name) {
            return Err(Failure::usage(
                "a k8s:// URL must have the namespace and the name of a BackupStore",
                "pass --repo k8s://NAMESPACE/NAME; `kubectl get backupstores -A` lists them",
            ));
        }
        let store = UserStore { namespace: namespace.into(), name: name.into(), endpoint: None };
        let mut parsed = Self { store, kubeconfig: None, context: None };
        for option in query.split_terminator('&') {
            match option.split_once('=').filter(|(_, value)| !value.is_empty()) {
                Some(("kubeconfig", file)) => parsed.kubeconfig = Some(file.into()),
                Some(("context", name)) => parsed.context = Some(name.into()),
                Some(("endpoint", url)) => parsed.store.endpoint = Some(url.into()),
                _ => {
                    let name = option.split('=').next().unwrap_or_default();
                    return Err(Failure::usage(
                        format!("option {name:?} of {base} is unknown or has no value"),
                        "use context=NAME, kubeconfig=FILE or endpoint=URL",
                    ));
                }
            }
        }
        Ok(parsed)
    }

    /// The store and its encoding, without private keys.
    pub(super) fn open(&self) -> Result<RepositoryAccess, Failure> {
        static HINT: Once = Once::new();
        // An address does not always show that it is internal.
        let while_waiting = WhileWaiting::tell(|waiting| {
            stderr_line!("{waiting}");
            HINT.call_once(|| {
                let help = UserStore::ENDPOINT_HELP;
                stderr_line!("note: if only the cluster can reach this store, {help}");
            });
        });
        self.request("use", async |client| self.store.open(&client, while_waiting).await)
    }

    pub(super) fn read_identities(&self) -> Result<Identities, Failure> {
        self.request("read the private key of", async |client| {
            self.store.read_identities(&client).await
        })
    }

    fn request<T: Send>(
        &self,
        action: &str,
        send: impl AsyncFnOnce(KubeClient) -> Result<T, ObjectFailure> + Send,
    ) -> Result<T, Failure> {
        let UserStore { namespace, name, .. } = &self.store;
        let subject = format!("cannot {action} BackupStore {namespace}/{name}");
        // A repository is chosen by synchronous code, which a future may have called.
        runtime::block_on_nested(async move || {
            let client =
                undelete::api::Client::new(self.kubeconfig.as_deref(), self.context.as_deref())
                    .await
                    .map_err(|error| {
                        Failure::caused(Exit::Usage, &subject, &error, CLUSTER_HELP)
                    })?;
            let subject = format!("{subject} at {}", client.server());
            let Ok(result) = tokio::time::timeout(TIMEOUT, send(client.into_kube())).await else {
                let message = format!("{subject}: Kubernetes did not respond within {TIMEOUT:?}");
                return Err(Failure::new(Exit::Unreachable, message, DIRECT_HELP));
            };
            result.map_err(|failure| explain(&subject, &failure))
        })
    }
}

fn is_object_name(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.starts_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || "-.".contains(c))
}

fn explain(subject: &str, failure: &ObjectFailure) -> Failure {
    let remedy = failure.remedy.as_str();
    let (exit, help) = match failure.reason {
        ConditionReason::Kubernetes => (Exit::Unreachable, DIRECT_HELP),
        ConditionReason::StoreUnreachable => (Exit::Unreachable, remedy),
        ConditionReason::NotAllowed => (Exit::Refused, remedy),
        ConditionReason::Settings => (Exit::Usage, remedy),
        _ => (Exit::Failed, remedy),
    };
    Failure::new(exit, format!("{subject}: {}", failure.message), help)
}
