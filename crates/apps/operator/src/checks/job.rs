//! The Job of a check.
//!
//! A drill runs in the etcd image, which has no shell. An init container in Lifeboat's image
//! therefore copies Lifeboat's static binary into a volume.

use super::{
    CheckKind,
    in_pod::{CA_FILE, CheckRequest, PROGRAM_FILE},
};
use crate::{
    api::{BackupStore, CheckSpec, EtcdBackupSchedule, JobOptions},
    backup::job::JOB_LABEL,
    context::OperatorContext,
    failure::Failure,
    job::{build_job, build_pod},
    mounts::PodMounts,
    pod_options,
    schedule::{SCHEDULE_LABEL, parse_cluster_name, short_name},
    secrets::{self, SecretContent},
    security::PodSecurity,
    store::KnownRepository,
};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    batch::v1::Job,
    core::v1::{LocalObjectReference, PodSpec},
};
use kube::{Api, ResourceExt};
use repository::drills::DrillCause;
use serde_json::json;

/// Where the init container puts Lifeboat's binary.
const PROGRAM_DIR: &str = "/lifeboat-bin";

const SET_IMAGE: &str = "set spec.drill.etcdImage to the image that the cluster runs";

/// Where a drill's etcd image comes from.
pub(super) enum EtcdSource<'a> {
    Image(&'a str),
    StatefulSet(&'a str),
}

/// A drill's etcd image, and the Secrets that pull it.
pub(super) struct EtcdImage {
    name: String,
    pull_secrets: Option<Vec<LocalObjectReference>>,
}

/// Where the etcd image comes from. None for verification, which starts no etcd.
pub(super) fn etcd_source(
    schedule: &EtcdBackupSchedule,
    kind: CheckKind,
) -> Result<Option<EtcdSource<'_>>, Failure> {
    let Some(drill) = schedule.spec.drill.as_ref().filter(|_| kind == CheckKind::Drill) else {
        return Ok(None);
    };
    match (&drill.etcd_image, &schedule.spec.template.spec.cluster.stateful_set) {
        (Some(image), _) => Ok(Some(EtcdSource::Image(image))),
        (None, Some(set)) => Ok(Some(EtcdSource::StatefulSet(&set.name))),
        (None, None) => Err(Failure::settings(
            "the etcd image is unknown, because the cluster is not specified as a statefulSet",
            SET_IMAGE,
        )),
    }
}

/// The image of a pod's only container, or of the one named `etcd`.
pub(super) fn etcd_image_of(pod: PodSpec) -> Option<EtcdImage> {
    let is_alone = pod.containers.len() == 1;
    let etcd = pod.containers.into_iter().find(|found| is_alone || found.name == "etcd")?;
    Some(EtcdImage { name: etcd.image?, pull_secrets: pod.image_pull_secrets })
}

async fn find_etcd_image(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
    kind: CheckKind,
) -> Result<Option<EtcdImage>, Failure> {
    let name = match etcd_source(schedule, kind)? {
        None => return Ok(None),
        Some(EtcdSource::Image(name)) => {
            return Ok(Some(EtcdImage { name: name.to_owned(), pull_secrets: None }));
        }
        Some(EtcdSource::StatefulSet(name)) => name,
    };
    let unknown = |why| Failure::settings(format!("StatefulSet {name} {why}"), SET_IMAGE);
    let sets: Api<StatefulSet> = context.api_beside(schedule);
    let set = sets.get_opt(name).await?.ok_or_else(|| unknown("not found"))?;
    let image = set.spec.and_then(|spec| etcd_image_of(spec.template.spec?));
    image.map(Some).ok_or_else(|| unknown("has no container named etcd"))
}

/// Builds the Job if all that it needs exists. A pod with a missing Secret would only wait.
pub(super) async fn prepare_job(
    context: &OperatorContext,
    schedule: &EtcdBackupSchedule,
    kind: CheckKind,
    spec: &CheckSpec,
    name: &str,
) -> Result<Job, (DrillCause, Failure)> {
    let namespace = schedule.namespace().unwrap_or_default();
    let because = |cause| move |failure| (cause, failure);
    let store = secrets::get_store(context, &namespace, &schedule.spec.template.spec.store_name);
    let store = store.await.map_err(because(DrillCause::RepositoryError))?;
    store.check_usable_in_pods().map_err(because(DrillCause::RepositoryError))?;
    let credentials = store.spec.credentials.iter().map(|from| &from.secret_name);
    let names: Vec<_> = credentials.chain(store.spec.ca.iter().map(|ca| &ca.secret_name)).collect();
    for secret in names {
        let read = SecretContent::read(context, &namespace, secret).await;
        read.map_err(because(DrillCause::RepositoryError))?;
    }
    if let Some(from) = store.spec.encryption.as_ref().and_then(|found| found.identities.as_ref()) {
        let read = secrets::read_identities(context, &namespace, from).await;
        read.map_err(because(DrillCause::MissingIdentity))?;
    }
    let etcd = find_etcd_image(context, schedule, kind).await;
    let etcd = etcd.map_err(because(DrillCause::EtcdNotFound))?;
    let default_image = context.settings.image.as_deref();
    let job = CheckJob { schedule, kind, spec, store: &store, etcd, default_image };
    let mut job = job.build(name).map_err(because(DrillCause::Other))?;
    let template = &mut job.spec.get_or_insert_default().template;
    let applied = pod_options::apply(context, schedule, job_options(schedule, spec), template);
    applied.await.map_err(because(DrillCause::Other))?;
    Ok(job)
}

fn job_options<'a>(
    schedule: &'a EtcdBackupSchedule,
    spec: &'a CheckSpec,
) -> Option<&'a JobOptions> {
    spec.job.as_ref().or(schedule.spec.template.spec.job.as_ref())
}

/// Everything that the Job of a check is built from.
pub(super) struct CheckJob<'a> {
    pub(super) schedule: &'a EtcdBackupSchedule,
    pub(super) kind: CheckKind,
    pub(super) spec: &'a CheckSpec,
    pub(super) store: &'a BackupStore,
    pub(super) etcd: Option<EtcdImage>,
    /// The operator's image.
    pub(super) default_image: Option<&'a str>,
}

impl CheckJob<'_> {
    pub(super) fn build(self, name: &str) -> Result<Job, Failure> {
        let Self { schedule, kind, spec, store, etcd, default_image } = self;
        let broken =
            |error: serde_json::Error| Failure::of_setting("cannot create the Job", &error, "");
        let defaults = JobOptions::default();
        let options = job_options(schedule, spec).unwrap_or(&defaults);
        let image = options.image.as_deref().or(default_image).ok_or_else(|| {
            let remedy = format!("set spec.{}.job.image, or the operator's --image", kind.field());
            Failure::settings("no image is configured for Jobs", remedy)
        })?;
        let mut files = PodMounts::default();
        let request = CheckRequest {
            kind,
            job: name.to_owned(),
            cluster: parse_cluster_name(schedule)?,
            at: spec.at,
            store: files.mount_store(
                &store.spec,
                store.requires_tags(&schedule.spec.template.spec.cluster.name),
            ),
            repository: KnownRepository::recorded_in(store),
            keys_kept_elsewhere: Some(schedule.spec.keys_kept_elsewhere),
        };
        let request = serde_json::to_string(&request).map_err(broken)?;
        files.mount_tmp("lifeboat-tmp");
        if etcd.is_some() {
            let mount =
                json!({ "name": "lifeboat-bin", "mountPath": PROGRAM_DIR, "readOnly": true });
            files.volumes.push(json!({ "name": "lifeboat-bin", "emptyDir": {} }));
            files.mounts.push(mount);
        }
        let security = match etcd {
            Some(_) => PodSecurity::for_drill(options),
            None => PodSecurity::for_backup(options),
        };
        let mut pod = build_pod(options, image, &["check-job", &request], &security, &files);
        if let Some(etcd) = etcd {
            let container = &mut pod["containers"][0];
            let mut install = container.clone();
            install["name"] = json!("install");
            install["args"] = json!(["check-job", "--install", PROGRAM_DIR]);
            install["volumeMounts"] = json!([{ "name": "lifeboat-bin", "mountPath": PROGRAM_DIR }]);
            container["image"] = json!(etcd.name);
            container["command"] = json!([format!("{PROGRAM_DIR}/{PROGRAM_FILE}")]);
            container["env"] =
                json!([{ "name": "SSL_CERT_FILE", "value": format!("{PROGRAM_DIR}/{CA_FILE}") }]);
            pod["initContainers"] = json!([install]);
            pod["imagePullSecrets"] = json!(etcd.pull_secrets);
        }
        let labels = json!({
            "app.kubernetes.io/name": "lifeboat",
            JOB_LABEL: kind.field(),
            SCHEDULE_LABEL: short_name(&schedule.name_any()),
        });
        build_job(schedule, name, &labels, spec.timeout_seconds, pod).map_err(broken)
    }
}
