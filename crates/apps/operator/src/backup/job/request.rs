//! The pod of an attempt, and the request that it gets.

use crate::{
    api::{
        BackupStore, ClusterAccess, ClusterTls, EtcdBackup, EtcdBackupSpec, HashMismatch,
        JobOptions,
    },
    backup::{
        cluster_name, manifest_tool,
        volume_snapshot::{MountedSnapshot, SnapshotMounts},
    },
    cluster::{self, MemberChoice},
    context::OperatorContext,
    failure::Failure,
    job::build_pod,
    mounts::PodMounts,
    schedule::{RetentionRules, name_owner},
    secrets::{self, SecretContent},
    security::PodSecurity,
    store::KnownRepository,
    volume::StoreAccess,
};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// What a pod is to back up, and where to. It holds no secrets: those are mounted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRequest {
    /// The cluster's name in the store.
    pub cluster: String,
    /// URLs of the cluster's members.
    pub endpoints: Vec<String>,
    /// The volume snapshot to read instead. `endpoints` is then empty, so an older image fails.
    pub volume_snapshot: Option<MountedSnapshot>,
    /// How to use TLS with them.
    pub tls: Option<ClusterTls>,
    /// Where the Secret with the certificates is mounted.
    pub tls_folder: Option<PathBuf>,
    /// Where the Secret with etcd's user is mounted.
    pub user_folder: Option<PathBuf>,
    /// The key of the user name in that Secret, unless it is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username_key: Option<String>,
    /// The same for the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_key: Option<String>,
    /// The name of the BackupStore, for messages.
    pub store_name: String,
    /// How to open the store.
    pub store: StoreAccess,
    /// The repository that must be in the store. None before the first backup.
    pub repository: Option<KnownRepository>,
    /// Which old backups may be deleted if the store is full.
    pub retention: Option<RetentionRules>,
    /// The public keys that the backup is encrypted to.
    pub recipients: Vec<String>,
    /// The mounted file with the key that tags it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer_key: Option<PathBuf>,
    /// Whether an unencrypted backup is allowed after an encrypted one.
    pub unencrypted: bool,
    /// The zstd compression level.
    pub compression_level: i32,
    /// The most bytes per second to upload.
    pub bandwidth_limit: Option<String>,
    /// What to do when the members' data differ.
    pub hash_mismatch: HashMismatch,
    /// Who makes the backup, for its manifest.
    pub tool: String,
    /// The object that has requested it, for its manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// The name of an attempt's Job.
pub(in crate::backup) fn job_name(backup: &EtcdBackup, attempt: u32) -> String {
    let whole = backup.name_any();
    let mut readable = whole.replace('.', "-");
    readable.truncate(40);
    let hash = crate::names::short_hash(&backup.uid().unwrap_or(whole));
    format!("{}-{hash}-{attempt}", readable.trim_end_matches('-'))
}

/// Collects everything that the pod of an attempt must know.
pub(super) async fn build_request(
    context: &OperatorContext,
    backup: &EtcdBackup,
    snapshots: Option<SnapshotMounts>,
) -> Result<RequestWithSecrets, Failure> {
    let namespace = backup.namespace().unwrap_or_default();
    let spec = backup.spec_in_force();
    let found = secrets::get_store(context, &namespace, &spec.store_name).await?;
    let cluster = &cluster_name(backup)?.to_string();
    let build =
        |etcd| RequestWithSecrets::new(context, spec, cluster, &found, etcd, MemberChoice::Ready);
    let mut request = match &snapshots {
        None => build(Some(&spec.cluster)).await?,
        Some(import) if import.source.before.is_none() => build(None).await?,
        // The pod compares the snapshot with the members. If they are gone, it may be the last
        // copy.
        Some(_) => match build(Some(&spec.cluster)).await {
            Ok(request) => request,
            Err(_) => build(None).await?,
        },
    };

    if let Some(snapshots) = &snapshots {
        let endpoints = std::mem::take(&mut request.backup.endpoints);
        request.backup.volume_snapshot =
            Some(MountedSnapshot { endpoints, ..snapshots.source.clone() });
    }
    request.backup.retention = RetentionRules::for_backup(context, backup).await?;
    request.backup.tool = manifest_tool(backup);
    request.backup.owner = Some(name_owner(backup));
    Ok(RequestWithSecrets { snapshots, ..request })
}

/// Where a Secret is mounted in the pod.
fn secret_mount_path(what: &str) -> PathBuf {
    Path::new("/etc/lifeboat").join(what)
}

/// A request and the Secrets to mount for it.
pub(crate) struct RequestWithSecrets {
    pub(crate) backup: BackupRequest,
    snapshots: Option<SnapshotMounts>,
    /// The name of each mount with the name of its Secret.
    secrets: Vec<(&'static str, String)>,
}

impl RequestWithSecrets {
    /// What backups and captures both need: access to the store, and to etcd if `etcd` is set.
    pub(crate) async fn new(
        context: &OperatorContext,
        spec: &EtcdBackupSpec,
        cluster: &str,
        found: &BackupStore,
        etcd: Option<&ClusterAccess>,
        members: MemberChoice,
    ) -> Result<Self, Failure> {
        found.check_usable_in_pods()?;
        let (namespace, store) = (found.namespace().unwrap_or_default(), &found.spec);
        let tls = etcd.and_then(|etcd| etcd.tls.as_ref());
        let auth_secret_name = etcd.and_then(|etcd| etcd.auth_secret_name.as_ref());
        let (recipients, tag_keys) = secrets::read_keys(context, found).await?;
        let writer_key = secrets::provide_writer_key(context, found, &tag_keys, cluster).await?;
        let backup = BackupRequest {
            cluster: cluster.to_owned(),
            endpoints: match etcd {
                Some(etcd) => cluster::member_urls(context, &namespace, etcd, members).await?,
                None => Vec::new(),
            },
            volume_snapshot: None,
            tls: tls.cloned(),
            tls_folder: tls.map(|_| secret_mount_path("tls")),
            user_folder: auth_secret_name.map(|_| secret_mount_path("user")),
            username_key: etcd.and_then(|etcd| etcd.auth_username_key.clone()),
            password_key: etcd.and_then(|etcd| etcd.auth_password_key.clone()),
            store_name: spec.store_name.clone(),
            store: StoreAccess {
                url: store.url.clone(),
                options: store.options.clone(),
                credentials: store.credentials.as_ref().map(|_| secret_mount_path("credentials")),
                ca: store.ca.as_ref().map(|ca| secret_mount_path("ca").join(&ca.key)),
                ..StoreAccess::default()
            },
            repository: KnownRepository::recorded_in(found),
            retention: None,
            recipients: recipients.keys(),
            writer_key: writer_key
                .as_ref()
                .map(|_| secret_mount_path("writer-key").join(secrets::WRITER_KEY)),
            unencrypted: store.unencrypted,
            compression_level: store.compression_level,
            bandwidth_limit: store.bandwidth_limit.clone(),
            hash_mismatch: spec.hash_mismatch,
            tool: String::new(),
            owner: None,
        };
        let secrets = [
            ("tls", tls.map(|tls| tls.secret_name.clone())),
            ("user", auth_secret_name.cloned()),
            ("writer-key", writer_key),
            ("credentials", store.credentials.as_ref().map(|from| from.secret_name.clone())),
            ("ca", store.ca.as_ref().map(|from| from.secret_name.clone())),
        ];
        let secrets = secrets.into_iter().filter_map(|(what, secret)| Some((what, secret?)));
        Ok(Self { backup, snapshots: None, secrets: secrets.collect() })
    }

    /// Fails if a Secret is missing. Its pod would wait without saying for what.
    pub(crate) async fn check_secrets(
        &self,
        context: &OperatorContext,
        namespace: &str,
    ) -> Result<(), Failure> {
        for (_, secret) in &self.secrets {
            SecretContent::read(context, namespace, secret).await?;
        }
        Ok(())
    }

    /// The spec of a pod that runs Lifeboat with `args`. Fails only if no image is configured.
    pub(crate) fn pod_spec(
        &self,
        context: &OperatorContext,
        spec: &EtcdBackupSpec,
        args: &[&str],
    ) -> Result<Value, Failure> {
        let defaults = JobOptions::default();
        let options = spec.job.as_ref().unwrap_or(&defaults);
        let image =
            options.image.as_ref().or(context.settings.image.as_ref()).ok_or_else(|| {
                Failure::settings(
                    "no image is configured for Jobs",
                    "set spec.job.image, or the operator's --image or LIFEBOAT_IMAGE",
                )
            })?;
        let mut files = PodMounts::default();
        for (what, secret) in &self.secrets {
            let path = secret_mount_path(what);
            files.volumes.push(json!({ "name": what, "secret": { "secretName": secret } }));
            files.mounts.push(json!({ "name": what, "mountPath": path, "readOnly": true }));
        }
        files.mount_tmp("tmp");
        let mut security = PodSecurity::for_backup(options);
        if let Some(snapshots) = &self.snapshots {
            files.volumes.extend_from_slice(&snapshots.volumes);
            files.mounts.extend_from_slice(&snapshots.mounts);
            security = snapshots.security.clone();
        }
        Ok(build_pod(options, image, args, &security, &files))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_attempt_has_a_job_of_its_own_whose_name_fits_a_label() {
        let spec = json!({
            "cluster": { "name": "prod", "endpoints": ["http://e:2379"] }, "storeName": "s",
        });
        let mut backup = EtcdBackup::new("", serde_json::from_value(spec).unwrap());
        backup.metadata.name = Some("nightly.".repeat(20));
        backup.metadata.uid = Some("u1".to_owned());
        let first = job_name(&backup, 1);
        assert!(first.len() <= 63 && !first.contains('.'), "{first}");
        assert_ne!(first, job_name(&backup, 2));
        backup.metadata.uid = Some("u2".to_owned());
        assert_ne!(first, job_name(&backup, 1), "an object of the same name is another one");
    }
}
