//! The Jobs of a restore: one for each step and volume.
//!
//! The pod of a Job runs on the same nodes as the StatefulSet's pods (node selector, node affinity, tolerations) and as etcd's user, with
//! the volume mounted at the same path. It has no rights in Kubernetes, and no Secrets but the store's. The first Job, the probe, has all
//! of that except the volume, and also etcd's passwords.

use super::{
    decide::{ObservedState, VolumeStep},
    layout::StatefulSetLayout,
    logins::SecretLogin,
    record,
    transfer::Transfer,
    verify::planned_cluster,
};
use crate::{
    api::{BackupStore, BumpRevision, EtcdRestore, EtcdRestoreStatus, JobOptions, RestorePhase},
    job::{build_job, build_pod},
    mounts::PodMounts,
    security::PodSecurity,
    volume::{
        DOWNLOADED, DataToBuild, Download, Login, StoreAccess, VolumeRequest, VolumeTarget,
        split_object_url,
    },
};
use k8s_openapi::api::{batch::v1::Job, core::v1::VolumeMount};
use kube::ResourceExt;
use restore::{BUMP_AUTO, bump_past, format_members};
use serde_json::json;
use std::path::PathBuf;

/// The label with the name of the restore's run.
pub(super) const RUN_LABEL: &str = "lifeboat.dev/run";
/// The label with the step.
pub(super) const STEP_LABEL: &str = "lifeboat.dev/step";
/// The label with the index of the volume.
pub(super) const VOLUME_LABEL: &str = "lifeboat.dev/volume";
/// The annotation with a hash of the options that the Job was created from.
pub(super) const FINGERPRINT_ANNOTATION: &str = "lifeboat.dev/made-from";

/// The deadline of a Job. It also ends pods that only a sidecar keeps running, if no operator deletes them.
const JOB_SECONDS: i64 = 6 * 3600;
/// Where a claim is mounted if it does not belong to a member.
const VOLUME_PATH: &str = "/volume";
/// Names in Kubernetes have at most 63 bytes, and 33 are appended.
const NAME_BYTES_MAX: usize = 30;

/// A hash of everything that the Job depends on and that can be changed. For a probe that includes the source and the
/// target.
pub(super) fn job_fingerprint(
    restore: &EtcdRestore,
    step: VolumeStep,
    image: &str,
    logins: &[SecretLogin],
) -> String {
    let spec = &restore.spec;
    let versions: Vec<_> = logins.iter().map(|login| &login.version).collect();
    let probed = (step == VolumeStep::Probe)
        .then(|| json!([spec.source, spec.target, spec.target_version, versions]));
    format!("{:016x}", crate::names::hash(&json!([image, spec.job, probed]).to_string()))
}

/// Builds the Jobs of a restore.
pub(super) struct RestoreJobBuilder<'a> {
    /// The object.
    pub(super) restore: &'a EtcdRestore,
    /// Its status.
    pub(super) status: &'a EtcdRestoreStatus,
    /// The layout of the StatefulSet, if that is the target.
    pub(super) layout: Option<&'a StatefulSetLayout<'a>>,
    /// The BackupStore, if the source is in one.
    pub(super) store: Option<&'a BackupStore>,
    /// Set if the pods get the point from the operator instead of that store.
    pub(super) transfer: Option<Transfer>,
    /// The operator's image.
    pub(super) image: &'a str,
    /// The observed state.
    pub(super) seen: &'a ObservedState,
}

/// The name of a Job.
pub(super) fn job_name(restore: &EtcdRestore, run: &str, step: VolumeStep, index: usize) -> String {
    let mut name = restore.name_any();
    name.truncate(NAME_BYTES_MAX);
    let name = name.trim_end_matches(['-', '.']);
    format!("{name}-{run}-{}-{index}", step.as_str()).replace('.', "-")
}

impl RestoreJobBuilder<'_> {
    /// Builds the Job of a step for a volume.
    ///
    /// # Errors
    /// Why the Job cannot be built.
    pub(super) fn build_job(&self, step: VolumeStep, index: usize) -> Result<Job, String> {
        let run = self.status.run.clone().unwrap_or_default();
        let volume = self.status.volumes.get(index).ok_or("volume not found")?;
        let mount = self.volume_mount(index);
        let mut files = PodMounts::default();
        if step != VolumeStep::Probe {
            let claim = json!({ "claimName": volume.claim });
            files.volumes.push(json!({ "name": mount.name, "persistentVolumeClaim": claim }));
            files.mounts.push(json!(mount));
        }
        files.mount_tmp("lifeboat-tmp");
        let fetches = step.reads_source();
        let download = self.transfer.as_ref().map(|Transfer { url, key }| Download {
            url: url.clone(),
            key: files.mount_secret("identities", &key.secret_name).join(&key.key),
        });
        let ordinal = i32::try_from(index).unwrap_or(i32::MAX);
        let request = VolumeRequest {
            run: run.clone(),
            target: self.volume_target(index, &mount),
            store: (fetches && download.is_none())
                .then(|| self.store_access(&mut files))
                .transpose()?,
            download,
            contents: fetches.then(|| self.data_to_build()).transpose()?,
            is_before_swap: step == VolumeStep::Undo
                && self.status.failure.as_ref().is_some_and(|it| it.phase < RestorePhase::Swapping),
            is_below_mount: self.layout.is_some_and(|layout| {
                layout.data_dir(ordinal) != mount.mount_path.trim_end_matches('/')
            }),
            member_id: planned_cluster(self.restore, self.status)
                .ok()
                .and_then(|planned| Some(planned.member_ids.get(&volume.member)?.to_string())),
            logins: match step {
                VolumeStep::Probe => self.mount_logins(&mut files),
                _ => Vec::new(),
            },
        };
        let request = serde_json::to_string(&request).map_err(|error| error.to_string())?;
        let defaults = JobOptions::default();
        let options = self.restore.spec.job.as_ref().unwrap_or(&defaults);
        let labels = json!({
            "app.kubernetes.io/name": "lifeboat",
            "lifeboat.dev/job": "restore",
            RUN_LABEL: run,
            STEP_LABEL: step.as_str(),
            VOLUME_LABEL: index.to_string(),
        });
        let image = options.image.as_deref().unwrap_or(self.image);
        let args = ["volume", step.as_str(), &request];
        let mut pod = build_pod(options, image, &args, &self.pod_security(options), &files);
        if let Some(layout) = self.layout {
            let etcd = layout.pod;
            let mut selector = etcd.node_selector.clone().unwrap_or_default();
            selector.extend(options.node_selector.clone());
            pod["nodeSelector"] = json!(selector);
            let tolerations = etcd.tolerations.iter().flatten().chain(&options.tolerations);
            pod["tolerations"] = json!(Vec::from_iter(tolerations));
            // Only the affinity to nodes is copied. Affinity to other pods is meant for etcd's pods.
            if let Some(nodes) = etcd.affinity.as_ref().and_then(|all| all.node_affinity.as_ref()) {
                pod["affinity"] = json!({ "nodeAffinity": nodes });
            }
            // A ReadWriteOnce volume that etcd is using can only be mounted on the same node.
            let own_pod = self.seen.find_pod(&layout.pod_name(ordinal));
            if step != VolumeStep::Probe
                && let Some(node) = own_pod.and_then(|own| own.spec.as_ref()?.node_name.as_ref())
            {
                pod["nodeName"] = json!(node);
            }
            pod["imagePullSecrets"] = json!(etcd.image_pull_secrets);
            pod["priorityClassName"] = json!(etcd.priority_class_name);
        }
        self.restore.uid().ok_or("the EtcdRestore has no UID")?;
        let name = job_name(self.restore, &run, step, index);
        let mut job = build_job(self.restore, &name, &labels, JOB_SECONDS, pod)
            .map_err(|error| error.to_string())?;
        let retries = if step == VolumeStep::Probe { 1 } else { 2 };
        job.spec.get_or_insert_default().backoff_limit = Some(retries);
        let fingerprint = job_fingerprint(self.restore, step, self.image, &self.seen.logins);
        job.annotations_mut().insert(FINGERPRINT_ANNOTATION.to_owned(), fingerprint);
        Ok(job)
    }

    /// Runs the pod as etcd's user. If that is unknown, it runs as root, because the data may belong to anybody and the
    /// new data must have the same owner.
    fn pod_security(&self, options: &JobOptions) -> PodSecurity {
        let etcd = self.layout.map(StatefulSetLayout::pod_security);
        PodSecurity::for_restore(options, etcd.unwrap_or_default())
    }

    fn mount_logins(&self, files: &mut PodMounts) -> Vec<Login> {
        let mount = |SecretLogin { login, secret, .. }: &SecretLogin| Login {
            directory: files.mount_secret(&login.name, secret),
            ..login.clone()
        };
        self.seen.logins.iter().map(mount).collect()
    }

    fn volume_mount(&self, index: usize) -> VolumeMount {
        let ordinal = i32::try_from(index).unwrap_or(i32::MAX);
        self.layout.map_or_else(
            || VolumeMount {
                name: "volume".to_owned(),
                mount_path: VOLUME_PATH.to_owned(),
                ..VolumeMount::default()
            },
            |layout| layout.mount(ordinal),
        )
    }

    fn volume_target(&self, index: usize, mount: &VolumeMount) -> VolumeTarget {
        let ordinal = i32::try_from(index).unwrap_or(i32::MAX);
        match (self.layout, &self.restore.spec.target.files) {
            (Some(layout), _) => VolumeTarget::Member {
                data_dir: layout.data_dir(ordinal).into(),
                name: self.status.volumes[index].member.clone(),
            },
            (None, Some(files)) => {
                VolumeTarget::File { path: PathBuf::from(&mount.mount_path).join(&files.path) }
            }
            (None, None) => VolumeTarget::Members { folder: mount.mount_path.clone().into() },
        }
    }

    fn store_access(&self, secrets: &mut PodMounts) -> Result<StoreAccess, String> {
        let source = self.status.source.clone().unwrap_or_default();
        if let Some(url) = &source.url {
            let (url, _) =
                split_object_url(url).ok_or_else(|| format!("{url} is not an object URL"))?;
            let credentials = source.url_credentials.as_ref();
            let credentials =
                credentials.map(|from| secrets.mount_secret("credentials", &from.secret_name));
            return Ok(StoreAccess { url, credentials, ..StoreAccess::default() });
        }
        let store = self.store.ok_or("the BackupStore no longer exists")?;
        let requires_tags = source.store.is_some_and(|point| store.requires_tags(&point.cluster));
        Ok(secrets.mount_store(&store.spec, requires_tags))
    }

    fn data_to_build(&self) -> Result<DataToBuild, String> {
        let source = self.status.source.clone().unwrap_or_default();
        let parse = |text: &str, what: &str| format!("invalid {what} name {text:?}");
        let object = match &self.transfer {
            Some(_) => Some(DOWNLOADED.to_owned()),
            None => source.url.as_deref().and_then(split_object_url).map(|(_, path)| path),
        };
        let backup = match source.store.as_ref().filter(|_| object.is_none()) {
            Some(point) => {
                let cluster =
                    point.cluster.parse().map_err(|_| parse(&point.cluster, "cluster"))?;
                Some((cluster, point.at.parse().map_err(|_| parse(&point.at, "backup"))?))
            }
            None => None,
        };
        let recorded = self.status.history.as_ref().map(|history| history.recorded_revision);
        let highest = self.status.highest_revision.or(recorded).unwrap_or_default();
        let bump = bump_past(highest, self.status.revision.unwrap_or_default(), BUMP_AUTO);
        Ok(DataToBuild {
            backup,
            object,
            initial_cluster: initial_cluster(self.restore, self.status),
            token: cluster_token(self.restore),
            target_version: self.restore.spec.target_version.clone(),
            bump: match self.restore.spec.bump_revision {
                BumpRevision::Auto => bump,
                BumpRevision::None => 0,
            },
            highest_revision: self.status.highest_revision,
            restore_key: Some(record::restore_key(self.restore)),
            accept_loss: self.restore.spec.accept_loss,
            may_repeat: record::may_repeat(self.restore),
        })
    }
}

/// The token of the new cluster. Every restore has its own, since etcd takes two clusters with the same URLs and token
/// for one.
pub(super) fn cluster_token(restore: &EtcdRestore) -> String {
    format!("lifeboat-{}", restore.uid().unwrap_or_default())
}

/// All members in the form of etcd's `--initial-cluster`.
pub(super) fn initial_cluster(restore: &EtcdRestore, status: &EtcdRestoreStatus) -> String {
    match &restore.spec.target.pvc {
        Some(pvc) => format_members(pvc.members.iter().map(|m| (&*m.name, &*m.peer_urls))),
        None => format_members(status.volumes.iter().map(|v| (&*v.member, &*v.peer_urls))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::samples;
    use serde_json::Value;

    fn written(step: VolumeStep) -> Value {
        let (restore, set) = (samples::building_restore(), samples::stateful_set());
        let target = samples::target_spec();
        let layout = StatefulSetLayout::read(&set, &target, 3).unwrap();
        let store = BackupStore::new("s3", samples::store_spec());
        let status = restore.status.as_ref().unwrap();
        let writer = RestoreJobBuilder {
            restore: &restore,
            status,
            layout: Some(&layout),
            store: Some(&store),
            transfer: None,
            image: "lifeboat:1",
            seen: &ObservedState::default(),
        };
        serde_json::to_value(writer.build_job(step, 1).unwrap()).unwrap()
    }

    #[test]
    fn a_pod_has_the_volume_where_etcd_has_it_and_runs_as_etcd_does() {
        let job = written(VolumeStep::Build);
        assert_eq!(job["metadata"]["name"], "back-0123456789-build-1");
        assert_eq!(job["metadata"]["ownerReferences"][0]["kind"], "EtcdRestore");
        let pod = &job["spec"]["template"]["spec"];
        assert_eq!(pod["volumes"][0]["persistentVolumeClaim"]["claimName"], "data-etcd-1");
        assert_eq!(pod["containers"][0]["volumeMounts"][0]["mountPath"], "/data");
        assert_eq!(pod["nodeSelector"]["disk"], "fast");
        assert_eq!(pod["securityContext"]["fsGroup"], 1001);
        assert_eq!(pod["containers"][0]["securityContext"]["runAsUser"], 1001);
        assert_eq!(pod["automountServiceAccountToken"], false);
        assert_eq!(pod["enableServiceLinks"], false);
        assert_eq!(job["spec"]["backoffLimit"], 2);
        let request: VolumeRequest =
            serde_json::from_str(pod["containers"][0]["args"][2].as_str().unwrap()).unwrap();
        let contents = request.contents.unwrap();
        assert_eq!(
            contents.initial_cluster,
            "etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380"
        );
        assert_eq!((contents.bump, contents.backup.is_some()), (1_000_000_000, true));
        let VolumeTarget::Member { data_dir, name } = request.target else { panic!("no member") };
        assert_eq!((data_dir.to_str(), name.as_str()), (Some("/data/etcd"), "etcd-1"));
    }

    #[test]
    fn a_probe_has_everything_that_a_build_has_but_the_volume() {
        let (probe, build) = (written(VolumeStep::Probe), written(VolumeStep::Build));
        assert!(!probe.to_string().contains("persistentVolumeClaim"), "{probe}");
        let parts = |job: &Value| {
            let pod = &job["spec"]["template"]["spec"];
            let container = &pod["containers"][0];
            let own = ["image", "securityContext", "resources"].map(|part| container[part].clone());
            (own, pod["nodeSelector"].clone(), pod["securityContext"].clone())
        };
        assert_eq!(parts(&probe), parts(&build));
        let request = |job: &Value| -> VolumeRequest {
            let args = &job["spec"]["template"]["spec"]["containers"][0]["args"];
            serde_json::from_str(args[2].as_str().unwrap()).unwrap()
        };
        assert_eq!(request(&probe), request(&build));
    }

    #[test]
    fn another_spec_job_makes_another_job() {
        let restore = samples::building_restore();
        let mut other = restore.clone();
        let image = Some("there/lifeboat:1".to_owned());
        other.spec.job = Some(JobOptions { image, ..JobOptions::default() });
        for step in [VolumeStep::Probe, VolumeStep::Build, VolumeStep::Undo] {
            assert_ne!(
                job_fingerprint(&restore, step, "a", &[]),
                job_fingerprint(&other, step, "a", &[])
            );
            assert_ne!(
                job_fingerprint(&restore, step, "a", &[]),
                job_fingerprint(&restore, step, "b", &[])
            );
        }
        other = restore.clone();
        other.spec.source.url = Some("s3://elsewhere/x".to_owned());
        assert_ne!(
            job_fingerprint(&restore, VolumeStep::Probe, "a", &[]),
            job_fingerprint(&other, VolumeStep::Probe, "a", &[])
        );
        assert_eq!(
            job_fingerprint(&restore, VolumeStep::Build, "a", &[]),
            job_fingerprint(&other, VolumeStep::Build, "a", &[])
        );
    }

    #[test]
    fn only_the_pods_that_fetch_have_secrets() {
        let secrets = |job: &Value| job.to_string().matches("secretName").count();
        assert_eq!(secrets(&written(VolumeStep::Build)), 1);
        assert_eq!(secrets(&written(VolumeStep::Probe)), 1);
        assert_eq!(secrets(&written(VolumeStep::Swap)), 0);
        assert!(!written(VolumeStep::Undo).to_string().contains("s3://"));
    }
}
