//! Finds the controllers that would scale a stopped StatefulSet back up.
//!
//! The StatefulSet's metadata names them, and their own objects show whether they are active. Those
//! objects may be in another cluster, or forbidden. Then the user has to declare the pause.

use super::{Commands, Obstacle, kubectl, patch};
use crate::names::is_plain_name;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DynamicObject, GroupVersionKind, ListParams},
};
use serde_json::{Value, json};

const ARGO_ID: &str = "argocd.argoproj.io/tracking-id";
const ARGO_SKIP: &str = "argocd.argoproj.io/skip-reconcile";
const FLUX_RECONCILE: &str = "kustomize.toolkit.fluxcd.io/reconcile";

/// Lists the active controllers. `suspends_owner` is whether the restore stops an owning operator.
pub(in crate::restore) async fn find_controllers(
    client: &Client,
    set: &StatefulSet,
    suspends_owner: bool,
) -> Vec<Obstacle> {
    let mut found = Vec::new();
    found.extend(find_argo_cd(client, set).await);
    found.extend(find_flux_kustomization(client, set).await);
    found.extend(find_flux_release(client, set).await);
    if !suspends_owner {
        found.extend(find_owner(client, set).await);
    }
    found
}

/// The name of the client that has last set `spec.replicas`.
pub(in crate::restore) fn find_replicas_manager(set: &StatefulSet) -> Option<&str> {
    let owners = set.managed_fields().iter().filter(|entry| {
        entry.fields_v1.as_ref().is_some_and(|fields| fields.0["f:spec"]["f:replicas"].is_object())
    });
    owners.filter_map(|entry| entry.manager.as_deref()).find(|manager| *manager != "lifeboat")
}

async fn find_argo_cd(client: &Client, set: &StatefulSet) -> Option<Obstacle> {
    let tracked = find_argo_application(set)?;
    // An Application outside Argo CD's own namespace is tracked as NAMESPACE_NAME.
    let (namespace, name) = match tracked.split_once('_') {
        Some((namespace, name)) => (Some(namespace), name),
        None => (None, tracked),
    };
    let kind = resource("argoproj.io", "v1alpha1", "Application");
    let found = read_object(client, &kind, namespace, name).await;
    if found.as_ref().is_some_and(|application| !is_automated(application)) {
        return None;
    }
    if !is_tracked(set, found.as_ref()) {
        return None;
    }
    let mut is_observable = found.is_some();
    let application = found
        .unwrap_or_else(|| DynamicObject::new(name, &kind).within(namespace.unwrap_or("argocd")));
    let annotate = kubectl("annotate", "applications.argoproj.io", &application);
    let mut pause = format!("{annotate} --overwrite {ARGO_SKIP}=true");
    let mut owners = application.owner_references().iter();
    if let Some(owner) = owners.find(|owner| owner.kind == "ApplicationSet") {
        let kind = resource("argoproj.io", "v1alpha1", "ApplicationSet");
        match read_object(client, &kind, application.namespace().as_deref(), &owner.name).await {
            Some(generator) => pause = format!("{} && {pause}", preserve_annotation(&generator)),
            None => is_observable = false,
        }
    }
    let commands = Commands { pause, resume: format!("{annotate} {ARGO_SKIP}-") };
    let who = format!("Argo CD's Application {name:?}");
    Some(controller(&who, Some(commands), "lifeboat.dev/ignore-argo-cd", is_observable))
}

/// The Application that may track the StatefulSet, by any of Argo CD's tracking methods.
pub(super) fn find_argo_application(set: &StatefulSet) -> Option<&str> {
    if let Some(id) = set.annotations().get(ARGO_ID) {
        // Operators copy the annotation from their own objects.
        return id.split_once(":apps/StatefulSet:").map(|(application, _)| application);
    }
    let labels = ["argocd.argoproj.io/instance", "app.kubernetes.io/instance"];
    labels.into_iter().find_map(|label| set.labels().get(label)).map(String::as_str)
}

/// Whether more than a label shows that Argo CD tracks the StatefulSet. Every chart sets that label.
pub(super) fn is_tracked(set: &StatefulSet, application: Option<&DynamicObject>) -> bool {
    let resources = application.and_then(|found| found.data["status"]["resources"].as_array());
    let is_listed = resources.into_iter().flatten().any(|resource| {
        resource["kind"] == "StatefulSet"
            && resource["name"] == set.name_any()
            && resource["namespace"] == json!(set.namespace())
    });
    let mut managers = set.managed_fields().iter().filter_map(|entry| entry.manager.as_deref());
    is_listed
        || set.annotations().contains_key(ARGO_ID)
        || managers.any(|manager| manager.starts_with("argocd"))
}

/// Without `selfHeal`, Argo CD still syncs a difference once for each commit, even an unrelated one.
pub(super) fn is_automated(application: &DynamicObject) -> bool {
    let automated = &application.data["spec"]["syncPolicy"]["automated"];
    automated.is_object()
        && automated["enabled"] != false
        && application.annotations().get(ARGO_SKIP).is_none_or(|value| value != "true")
}

/// The command that keeps an ApplicationSet from removing the annotation from its Applications.
fn preserve_annotation(generator: &DynamicObject) -> String {
    let preserved = &generator.data["spec"]["preservedFields"]["annotations"];
    let mut annotations = preserved.as_array().cloned().unwrap_or_default();
    annotations.retain(|annotation| annotation != ARGO_SKIP);
    annotations.push(json!(ARGO_SKIP));
    let change = json!({ "spec": { "preservedFields": { "annotations": annotations } } });
    patch("applicationsets.argoproj.io", generator, "merge", &change)
}

async fn find_flux_kustomization(client: &Client, set: &StatefulSet) -> Option<Obstacle> {
    let kind = resource("kustomize.toolkit.fluxcd.io", "v1", "Kustomization");
    let (namespace, name) = read_flux_labels(set, &kind)?;
    let found = read_object(client, &kind, Some(namespace), name).await;
    let is_disabled =
        set.annotations().get(FLUX_RECONCILE).is_some_and(|value| value == "disabled");
    if is_disabled || found.as_ref().is_some_and(is_suspended) {
        return None;
    }
    // This pauses only the StatefulSet, and no parent Kustomization reverts it.
    let annotate = kubectl("annotate", "statefulset", set);
    let commands = Commands {
        pause: format!("{annotate} --overwrite {FLUX_RECONCILE}=disabled"),
        resume: format!("{annotate} {FLUX_RECONCILE}-"),
    };
    let who = format!("Flux's Kustomization {name:?}");
    Some(controller(&who, Some(commands), "lifeboat.dev/ignore-flux", true))
}

async fn find_flux_release(client: &Client, set: &StatefulSet) -> Option<Obstacle> {
    let kind = resource("helm.toolkit.fluxcd.io", "v2", "HelmRelease");
    let (namespace, name) = read_flux_labels(set, &kind)?;
    let found = read_object(client, &kind, Some(namespace), name).await;
    if let Some(release) = &found
        && (is_suspended(release) || release.data["spec"]["driftDetection"]["mode"] != "enabled")
    {
        return None;
    }
    let release = DynamicObject::new(name, &kind).within(namespace);
    let suspend = |value: Value| {
        let change = json!({ "spec": { "suspend": value } });
        let command = patch("helmreleases.helm.toolkit.fluxcd.io", &release, "merge", &change);
        // A Kustomization reverts what kubectl has set under its own name.
        format!("{command} --field-manager flux-client-side-apply")
    };
    let commands = Commands { pause: suspend(json!(true)), resume: suspend(Value::Null) };
    let who = format!("Flux's HelmRelease {name:?}");
    Some(controller(&who, Some(commands), "lifeboat.dev/ignore-flux", found.is_some()))
}

/// The namespace and the name of the Flux object that has applied the StatefulSet.
fn read_flux_labels<'a>(set: &'a StatefulSet, kind: &ApiResource) -> Option<(&'a str, &'a str)> {
    let label = |name: &str| set.labels().get(&format!("{}/{name}", kind.group));
    Some((label("namespace")?, label("name")?))
}

fn is_suspended(object: &DynamicObject) -> bool {
    object.data["spec"]["suspend"] == true
}

async fn find_owner(client: &Client, set: &StatefulSet) -> Option<Obstacle> {
    const WAIVER: &str = "lifeboat.dev/ignore-owner";
    let owner = set.owner_references().iter().find(|owner| owner.controller == Some(true))?;
    let who = format!("the operator of {} {:?}", owner.kind, owner.name);
    let Some(deployment) = find_operator(client, set).await else {
        let mut obstacle = controller(&who, None, WAIVER, false);
        obstacle.cause += "; scale its Deployment to 0 until the restore has ended";
        return Some(obstacle);
    };
    let wanted = deployment.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
    let running = deployment.status.as_ref().and_then(|status| status.replicas).unwrap_or(0);
    let scale = kubectl("scale", "deployment", &deployment);
    let commands = (wanted > 0).then(|| Commands {
        pause: format!("{scale} --replicas 0"),
        resume: format!("{scale} --replicas {wanted}"),
    });
    (wanted > 0 || running > 0).then(|| controller(&who, commands, WAIVER, true))
}

/// Finds the Deployment that is named after a client of the StatefulSet.
async fn find_operator(client: &Client, set: &StatefulSet) -> Option<Deployment> {
    let label = set.labels().get("app.kubernetes.io/managed-by").map(String::as_str);
    let kind = ApiResource::erase::<Deployment>(&());
    // `manager` is the program of every operator that was generated by Kubebuilder.
    let names = label.into_iter().chain(find_replicas_manager(set));
    for name in names.filter(|name| *name != "manager") {
        for name in [name.to_owned(), format!("{name}-controller-manager")] {
            for namespace in [set.metadata.namespace.as_deref(), None] {
                if let Some(found) = read_object(client, &kind, namespace, &name).await {
                    return serde_json::from_value(json!(found)).ok();
                }
            }
        }
    }
    None
}

fn controller(
    who: &str,
    commands: Option<Commands>,
    waiver: &'static str,
    is_observable: bool,
) -> Obstacle {
    let cause = if is_observable {
        format!("{who} would start etcd again during the restore")
    } else {
        format!("{who} may start etcd again during the restore, and Lifeboat cannot read its state")
    };
    Obstacle { reason: "OtherController", cause, commands, waiver: Some(waiver), is_observable }
}

fn resource(group: &str, version: &str, kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind))
}

/// Reads the object of that name, if there is exactly one and the operator may list it.
async fn read_object(
    client: &Client,
    kind: &ApiResource,
    namespace: Option<&str>,
    name: &str,
) -> Option<DynamicObject> {
    // Both come from metadata that any user of the namespace can write.
    if !is_plain_name(name) || !namespace.is_none_or(is_plain_name) {
        return None;
    }
    let api: Api<DynamicObject> = match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, kind),
        None => Api::all_with(client.clone(), kind),
    };
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    let [only] = <[_; 1]>::try_from(api.list(&by_name).await.ok()?.items).ok()?;
    Some(only)
}
