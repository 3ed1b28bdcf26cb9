//! The logins that must work on the restored data: the operator's, and that of etcd's own pods.

use crate::{api::ClusterAccess, context::OperatorContext, failure::Failure, volume::Login};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, PodSpec};
use kube::ResourceExt;
use std::path::Path;

/// The name of the login that verifies the restored cluster.
pub(super) const OPERATOR: &str = "operator-login";

/// The name of the login of the start script and the probes in Bitnami's chart.
const PODS: &str = "pod-login";

/// A login, and the Secret that has its password.
#[derive(Clone, Debug, Default)]
pub struct SecretLogin {
    /// What the probe is given, except for the directory.
    pub login: Login,
    /// The Secret's name.
    pub secret: String,
    /// The Secret's resource version, so that the probe is repeated after a correction.
    pub version: Option<String>,
    /// When the Secret was last written by a client that manages its data.
    pub changed: Option<Timestamp>,
}

/// Lists the logins whose Secrets exist.
pub(super) async fn list_logins(
    context: &OperatorContext,
    namespace: &str,
    cluster: &ClusterAccess,
    pod: &PodSpec,
) -> Result<Vec<SecretLogin>, Failure> {
    let own = cluster.auth_secret_name.clone().map(|secret| {
        let login = Login {
            name: OPERATOR.to_owned(),
            username_key: cluster.auth_username_key.clone(),
            password_key: cluster.auth_password_key.clone(),
            ..Login::default()
        };
        (secret, login)
    });
    let root = pod.containers.iter().find_map(|container| find_root_password(pod, container));
    let root = root.map(|(secret, key)| {
        let login = Login {
            name: PODS.to_owned(),
            user: Some("root".to_owned()),
            password_key: Some(key),
            ..Login::default()
        };
        (secret, login)
    });

    let mut logins = Vec::new();
    for (secret, login) in own.into_iter().chain(root) {
        let Some(found) = context.find_secret(namespace, &secret).await? else { continue };
        let writers = found.managed_fields().iter().filter(|entry| {
            entry.fields_v1.as_ref().is_some_and(|fields| fields.0["f:data"].is_object())
        });
        let changed = writers.filter_map(|entry| Some(entry.time.as_ref()?.0)).max();
        logins.push(SecretLogin { login, secret, version: found.resource_version(), changed });
    }
    Ok(logins)
}

/// The Secret and the key from which Bitnami's image reads root's password.
fn find_root_password(pod: &PodSpec, container: &Container) -> Option<(String, String)> {
    let variable = |name: &str| container.env.iter().flatten().find(|found| found.name == name);
    if let Some(password) = variable("ETCD_ROOT_PASSWORD") {
        let from = password.value_from.as_ref()?.secret_key_ref.as_ref()?;
        return Some((from.name.clone(), from.key.clone()));
    }
    let file = Path::new(variable("ETCD_ROOT_PASSWORD_FILE")?.value.as_ref()?);
    let mut mounts = container.volume_mounts.iter().flatten();
    let mount = mounts.find(|mount| file.parent() == Some(Path::new(&mount.mount_path)))?;
    let volume = pod.volumes.iter().flatten().find(|volume| volume.name == mount.name)?;
    let [source] = volume.projected.as_ref()?.sources.as_deref()? else { return None };
    Some((source.secret.as_ref()?.name.clone(), file.file_name()?.to_str()?.to_owned()))
}
