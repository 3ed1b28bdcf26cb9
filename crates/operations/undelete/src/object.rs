//! Reads the fields of Kubernetes objects that link them to each other.

use inspect::Release;
pub(crate) use inspect::is_finished_job;
use serde_json::Value;

use crate::plan::ObjectId;

pub(crate) const ACCOUNTS: &str = "serviceaccounts";
pub(crate) const ADMISSION_GROUP: &str = "admissionregistration.k8s.io";
pub(crate) const CLAIMS: &str = "persistentvolumeclaims";
pub(crate) const CRDS: &str = "customresourcedefinitions.apiextensions.k8s.io";
pub(crate) const EVENTS: [&str; 2] = ["events", "events.events.k8s.io"];
pub(crate) const JOBS: &str = "jobs.batch";
pub(crate) const NAMESPACES: &str = "namespaces";
pub(crate) const NODES: &str = "nodes";
pub(crate) const PODS: &str = "pods";
pub(crate) const REPLICA_SETS: &str = "replicasets.apps";
pub(crate) const SECRETS: &str = "secrets";
pub(crate) const SERVICES: &str = "services";
pub(crate) const STATEFUL_SETS: &str = "statefulsets.apps";
pub(crate) const VOLUMES: &str = "persistentvolumes";

/// The immutable fields that a Node gets when it registers.
pub(crate) const NODE_ASSIGNMENTS: [&str; 3] = ["podCIDR", "podCIDRs", "providerID"];

/// The field manager of all writes. The last write to an object removes it from `managedFields`,
/// so it marks the objects that an interrupted run left unfinished. An annotation cannot do that:
/// controllers copy annotations to the objects that they own.
pub(crate) const MANAGER: &str = "lifeboat-undelete";

/// The mark where [`MANAGER`] might not be recorded: in an object without other fields, or in an
/// existing one without `managedFields`.
pub(crate) const UNFINISHED_ANNOTATION: &str = "lifeboat.dev/undelete-unfinished";

/// The reclaim policy that a volume gets back once it is bound.
pub(crate) const POLICY_ANNOTATION: &str = "lifeboat.dev/original-reclaim-policy";

/// The string, or an empty one for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The items of a list, or none for any other value.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

pub(crate) fn owners(object: &Value) -> &[Value] {
    list(&object["metadata"]["ownerReferences"])
}

/// Whether the object refers to an owner of that kind and name. A restored owner has a new uid.
pub(crate) fn has_owner(object: &Value, owner: &Value) -> bool {
    owners(object).iter().any(|own| own["kind"] == owner["kind"] && own["name"] == owner["name"])
}

/// Whether it is a ClusterRole whose rules a controller computes.
pub(crate) fn is_aggregated(object: &Value) -> bool {
    object["kind"] == "ClusterRole" && object["aggregationRule"].is_object()
}

pub(crate) fn controller(object: &Value) -> Option<&Value> {
    owners(object).iter().find(|owner| owner["controller"] == true)
}

/// Events and controlled Pods. They are never created through the API server, and may outnumber all
/// other objects.
pub(crate) fn is_disposable(id: &ObjectId, object: &Value) -> bool {
    EVENTS.contains(&id.resource.as_str()) || id.resource == PODS && controller(object).is_some()
}

pub(crate) fn annotation<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][name].as_str()
}

/// The Helm release and the revision that the object records.
pub(crate) fn record_of(id: &ObjectId) -> Option<(Release, u32)> {
    Release::of_record(&id.resource, id.namespace.as_deref(), &id.name)
}

/// The volume of a claim.
pub(crate) fn volume_of(id: &ObjectId, object: &Value) -> Option<ObjectId> {
    let name = text(&object["spec"]["volumeName"]);
    (id.resource == CLAIMS && !name.is_empty()).then(|| ObjectId::new(VOLUMES, None, name))
}

/// The name of the service account, if the object is a token Secret.
pub(crate) fn account_of_token<'a>(id: &ObjectId, object: &'a Value) -> Option<&'a str> {
    let is_token =
        id.resource == SECRETS && object["type"] == "kubernetes.io/service-account-token";
    annotation(object, "kubernetes.io/service-account.name").filter(|_| is_token)
}

/// A StatefulSet's claims, without the ordinals that end their names.
pub(crate) fn claim_prefixes(id: &ObjectId, object: &Value) -> Vec<ObjectId> {
    let templates = list(&object["spec"]["volumeClaimTemplates"]).iter();
    let prefix = |template: &Value| {
        let name = format!("{}-{}-", text(&template["metadata"]["name"]), id.name);
        ObjectId::new(CLAIMS, id.namespace.as_deref(), &name)
    };
    templates.filter(|_| id.resource == STATEFUL_SETS).map(prefix).collect()
}

/// Whether replacing a StatefulSet removes replicas whose claims its controller then deletes.
pub(crate) fn would_delete_claims(id: &ObjectId, stored: &Value, live: &Value) -> bool {
    let deletes =
        |set: &Value| set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete";
    let start = |set: &Value| set["spec"]["ordinals"]["start"].as_i64().unwrap_or(0);
    let replicas = |set: &Value| set["spec"]["replicas"].as_i64().unwrap_or(1);
    // The status counts the Pods of a scale-down that is in progress.
    let running = replicas(live).max(live["status"]["replicas"].as_i64().unwrap_or(0));
    let end = |set: &Value, count: i64| start(set).saturating_add(count);
    id.resource == STATEFUL_SETS
        && (deletes(stored) || deletes(live))
        && !list(&live["spec"]["volumeClaimTemplates"]).is_empty()
        && running > 0
        && (start(stored) > start(live) || end(stored, replicas(stored)) < end(live, running))
}

/// Whether a live volume is the stored one, or was recreated for the same storage.
pub(crate) fn is_same_volume(stored: &Value, live: &Value) -> bool {
    uid(stored) == uid(live) || is_equal(&volume_source(stored), &volume_source(live))
}

/// The part of a volume's spec that identifies its storage.
fn volume_source(volume: &Value) -> Value {
    let mut spec = volume["spec"].clone();
    let settings = [
        "accessModes",
        "capacity",
        "claimRef",
        "mountOptions",
        "persistentVolumeReclaimPolicy",
        "storageClassName",
        "volumeAttributesClassName",
        "volumeMode",
    ];
    remove(&mut spec, "", &settings);
    remove_where(&mut spec, "/csi", |field| !["driver", "volumeHandle"].contains(&field));
    // The same path on another node is another disk.
    if spec["local"].is_null() && spec["hostPath"].is_null() {
        remove(&mut spec, "", &["nodeAffinity"]);
    }
    spec
}

/// The cluster IPs and node ports of a Service.
pub(crate) fn addresses(service: &Value) -> Vec<String> {
    let spec = &service["spec"];
    let ips = list(&spec["clusterIPs"]).iter().chain([&spec["clusterIP"]]).map(text);
    let ips = ips.filter(|ip| !["", "None"].contains(ip)).map(|ip| format!("cluster IP {ip}"));
    ips.chain(node_ports(service)).collect()
}

/// Those of a Service's [`addresses`] that are node ports.
pub(crate) fn node_ports(service: &Value) -> Vec<String> {
    let spec = &service["spec"];
    let ports = list(&spec["ports"]).iter().map(|port| &port["nodePort"]);
    let ports = ports.chain([&spec["healthCheckNodePort"]]).filter_map(Value::as_u64);
    ports.filter(|&port| port > 0).map(|port| format!("node port {port}")).collect()
}

/// The claim that a volume is bound to or reserved for.
pub(crate) fn claim_of(volume: &Value) -> Option<ObjectId> {
    let claim = &volume["spec"]["claimRef"];
    let name = claim["name"].as_str().filter(|name| !name.is_empty())?;
    Some(ObjectId::new(CLAIMS, claim["namespace"].as_str(), name))
}

pub(crate) fn reclaim_policy(volume: &Value) -> &str {
    volume["spec"]["persistentVolumeReclaimPolicy"].as_str().unwrap_or("Retain")
}

pub(crate) fn is_terminating(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

pub(crate) fn is_unfinished(object: &Value) -> bool {
    list(&object["metadata"]["managedFields"]).iter().any(|entry| entry["manager"] == MANAGER)
        || annotation(object, UNFINISHED_ANNOTATION).is_some()
}

/// The account that a controller creates in every namespace.
pub(crate) fn is_default_account(id: &ObjectId) -> bool {
    id.resource == ACCOUNTS && id.name == "default"
}

/// Whether it is a Job that a controller deletes some time after it has finished.
#[cfg(feature = "api")]
pub(crate) fn is_expiring_job(id: &ObjectId, object: &Value) -> bool {
    id.resource == JOBS
        && (object["spec"]["ttlSecondsAfterFinished"].is_number()
            || controller(object).is_some_and(|owner| owner["kind"] == "CronJob"))
}

pub(crate) fn is_finished_pod(pod: &Value) -> bool {
    ["Succeeded", "Failed"].contains(&text(&pod["status"]["phase"]))
}

/// Whether this is a Job or a bare Pod that is meant to run once, and had not finished.
pub(crate) fn runs_again(id: &ObjectId, object: &Value) -> bool {
    match id.resource.as_str() {
        JOBS => !is_finished_job(object),
        PODS => {
            ["Never", "OnFailure"].contains(&text(&object["spec"]["restartPolicy"]))
                && controller(object).is_none()
                && !is_finished_pod(object)
        }
        _ => false,
    }
}

/// Unlike `==`, this treats null and absent fields as equal.
pub(crate) fn is_equal(a: &Value, b: &Value) -> bool {
    contains(a, b) && contains(b, a)
}

/// Whether `whole` has every field of `part`, with the same value.
pub(crate) fn contains(whole: &Value, part: &Value) -> bool {
    match part {
        Value::Object(fields) => fields.iter().all(|(name, field)| contains(&whole[name], field)),
        _ => whole == part,
    }
}

/// Removes the fields of the map at a JSON pointer for which `is_removed` holds.
pub(crate) fn remove_where(object: &mut Value, pointer: &str, is_removed: impl Fn(&str) -> bool) {
    if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
        fields.retain(|name, _| !is_removed(name));
    }
}

/// The items of the list at a JSON pointer.
pub(crate) fn items_mut<'a>(object: &'a mut Value, pointer: &str) -> &'a mut [Value] {
    object
        .pointer_mut(pointer)
        .and_then(Value::as_array_mut)
        .map(Vec::as_mut_slice)
        .unwrap_or_default()
}

pub(crate) fn remove(object: &mut Value, pointer: &str, names: &[&str]) {
    remove_where(object, pointer, |name| names.contains(&name));
}
