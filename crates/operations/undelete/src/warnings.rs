//! Finds the ways in which a plan's result may surprise the user.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet},
};

use advice::quote;
use inspect::View;
use kube_objects::Catalog;
use repository::lineage::is_bump;
use serde_json::{Value, json};

use crate::{
    backup::Object,
    collect::Role,
    external,
    object::{self, ACCOUNTS, CRDS, SECRETS, SERVICES, VOLUMES, list, text},
    plan::{Action, ObjectId, SourcePoint, Warning},
    planner::{self, Planner},
};

pub(crate) fn of(planner: &Planner<'_>, source: &SourcePoint) -> Vec<Warning> {
    let mut warnings = Vec::from_iter(about_cluster(planner));
    let is_other_cluster = matches!(warnings[..], [Warning::OtherCluster { .. }]);
    let mut written = Vec::new();
    for (it, action) in planner.backup.objects().iter().zip(&planner.actions) {
        if it.id.resource == VOLUMES {
            let live_claim =
                object::claim_of(&it.value).and_then(|id| planner.live.objects.get(&id));
            warnings.extend(live_claim.and_then(|live| about_claim(&it.value, live, source, "")));
            about_volume(planner, it, action, is_other_cluster, &mut warnings);
        }
        let live = planner.live.objects.get(&it.id);
        if action.writes() && *action != Action::Delete || action.is_left() {
            let can_check = !planner.is_for_files && !is_other_cluster;
            warnings.extend(external::warn(it, live, can_check));
        }
        warnings.extend(about_controlled_fields(planner, it, action));
        match (action, live) {
            (Action::Create | Action::Replace, live) => {
                about_written(planner, it, live.is_none(), &mut warnings);
                written.push(it);
            }
            (Action::Revert { .. } | Action::Delete, _) => {
                warnings.extend(about_schema(planner, it));
                written.push(it);
            }
            (Action::Exists | Action::Differs { .. }, Some(live)) => {
                about_existing(planner, it, live, &mut warnings);
            }
            _ => {}
        }
    }
    let values = written.iter().map(|it| &it.value);
    warnings.extend(about_gitops(&planner.backup.argo_applications, values));
    let created = written.iter().filter(|it| planner.action(&it.id) == Some(&Action::Create));
    let created: Vec<&Object> = created.copied().collect();
    warnings.extend(about_addresses(planner, &created, is_other_cluster));
    warnings.extend(about_statuses(planner, &created));
    warnings.extend(about_webhooks(planner, &created));

    let count = |is_counted: &dyn Fn(&Object) -> bool| {
        Some(written.iter().filter(|it| is_counted(it)).count()).filter(|&count| count > 0)
    };
    let is_new_account =
        |it: &Object| it.id.resource == ACCOUNTS && planner.action(&it.id) == Some(&Action::Create);
    warnings.extend(count(&is_new_account).map(|_| Warning::TokensInvalid));
    if planner.is_for_files {
        let secrets = count(&|it| it.id.resource == SECRETS);
        let linked = count(&|it| {
            !object::owners(&it.value).is_empty() || it.is_custom && it.value["status"].is_object()
        });
        let volumes = written.iter().filter(|it| it.id.resource == VOLUMES);
        warnings.extend(volumes.map(|it| Warning::ManualRebind { volume: it.id.name.clone() }));
        warnings.extend(linked.map(|count| Warning::LinksOmitted { count }));
        warnings.extend(secrets.map(|count| Warning::SecretsInFiles { count }));
    }
    warnings
}

pub(crate) fn about_cluster(planner: &Planner<'_>) -> Option<Warning> {
    match (planner.backup.cluster_uid.clone(), planner.live.cluster_uid.clone()) {
        _ if planner.is_for_files => None,
        (Some(backup_uid), Some(live_uid)) if backup_uid == live_uid => {
            let (stored, live) = planner.backup.latest_revision.zip(planner.live.revision)?;
            is_bump(stored, live).then_some(Warning::RestoredCluster)
        }
        (Some(backup_uid), Some(live_uid)) => Some(Warning::OtherCluster { backup_uid, live_uid }),
        _ => {
            // A user who cannot read kube-system may see another object that has kept its uid.
            let is_same = |it: &Object| {
                let live = planner.live.objects.get(&it.id);
                live.is_some_and(|live| object::uid(live) == object::uid(&it.value))
            };
            (!planner.backup.objects().iter().any(is_same)).then_some(Warning::UnverifiedCluster)
        }
    }
}

/// The fields of a change that an undo leaves to the controller that has set them since.
fn about_controlled_fields(
    planner: &Planner<'_>,
    stored: &Object,
    action: &Action,
) -> Vec<Warning> {
    let id = &stored.id;
    let edit = planner.backup.edits.get(id).zip(planner.live.objects.get(id));
    let is_compared =
        matches!(action, Action::Revert { .. } | Action::Conflict { .. } | Action::Undone);
    let Some((edited, live)) = edit.filter(|_| is_compared) else { return Vec::new() };
    let fields = edited.revert(stored, live).left.into_iter();
    fields.map(|field| Warning::LeftToController { object: id.clone(), field }).collect()
}

/// The API server drops the fields of custom resources that a reverted schema does not have.
fn about_schema(planner: &Planner<'_>, it: &Object) -> Option<Warning> {
    let edited = planner.backup.edits.get(&it.id).filter(|_| it.id.resource == CRDS)?;
    let mut fields = BTreeSet::new();
    for version in list(&edited.after["spec"]["versions"]) {
        let mut former = list(&it.value["spec"]["versions"]).iter();
        let Some(former) = former.find(|former| former["name"] == version["name"]) else {
            continue;
        };
        let [before, after] = [former, version].map(|it| &it["schema"]["openAPIV3Schema"]);
        find_new_fields(before, after, "", &mut fields);
    }
    let (object, fields) = (it.id.clone(), Vec::from_iter(fields));
    (!fields.is_empty()).then_some(Warning::SchemaReverted { object, fields })
}

/// Collects the paths of the fields that the schema `after` keeps, and `before` prunes.
fn find_new_fields(before: &Value, after: &Value, path: &str, found: &mut BTreeSet<String>) {
    let keeps_unknown = |schema: &Value| schema["x-kubernetes-preserve-unknown-fields"] == true;
    if keeps_unknown(after) && !keeps_unknown(before) {
        found.insert(format!("{path}.*"));
    }
    let named = after["properties"].as_object().into_iter().flatten();
    let named = named.map(|(name, new)| (name.as_str(), &before["properties"][name], new));
    let elements = ["items", "additionalProperties"].map(|key| ("*", &before[key], &after[key]));
    for (name, old, new) in named.chain(elements).filter(|(_, _, new)| new.is_object()) {
        let path = format!("{path}.{name}");
        if !old.is_null() {
            find_new_fields(old, new, &path, found);
        } else if !keeps_unknown(before) && before["additionalProperties"].is_null() {
            found.insert(path);
        }
    }
}

/// Warns if a stored volume's claim exists, but has another volume. The command names the point,
/// because after the new claim is deleted, the default point is the one that has the new claim.
pub(crate) fn about_claim(
    volume: &Value,
    live_claim: &Value,
    source: &SourcePoint,
    flags: &str,
) -> Option<Warning> {
    let (claim, volume) = (object::claim_of(volume)?, text(&volume["metadata"]["name"]));
    let command = source.command("pvc", Some(claim.namespace.as_deref()?), &claim.name) + flags;
    (live_claim["spec"]["volumeName"] != volume).then(|| Warning::ClaimUsesOtherVolume {
        claim,
        volume: volume.to_owned(),
        command,
    })
}

fn about_volume(
    planner: &Planner<'_>,
    it: &Object,
    action: &Action,
    is_other_cluster: bool,
    warnings: &mut Vec<Warning>,
) {
    let volume = || it.id.name.clone();
    let claim = object::claim_of(&it.value);
    let live_claim = claim.as_ref().and_then(|claim| planner.live.objects.get(claim));
    let uses_volume = live_claim.map(|claim| claim["spec"]["volumeName"] == it.id.name);
    if !matches!(action, Action::Create | Action::Rebind) {
        return;
    }
    let policy = object::reclaim_policy(planner.live.objects.get(&it.id).unwrap_or(&it.value));
    if policy == "Retain" {
        return;
    }
    if planner.is_for_files {
        warnings.push(Warning::DataMayBeGone { volume: volume(), policy: policy.to_owned() });
    } else if uses_volume != Some(true) && !is_other_cluster {
        warnings.push(Warning::DataProbablyGone { volume: volume() });
    }
    let gets_claim = claim.is_some_and(|claim| planner.action(&claim) == Some(&Action::Create));
    let is_bound_afterwards = gets_claim || uses_volume == Some(true);
    if planner.is_for_files || is_other_cluster || !is_bound_afterwards {
        warnings.push(Warning::VolumeRetained { volume: volume(), policy: policy.to_owned() });
    }
}

fn about_written(planner: &Planner<'_>, it: &Object, is_new: bool, warnings: &mut Vec<Warning>) {
    let (backup, object) = (planner.backup, || it.id.clone());
    if object::is_terminating(&it.value) {
        warnings.push(Warning::AlreadyDeleting { object: object() });
    }
    if it.id.resource == "nodes" && it.value["spec"]["unschedulable"] == true {
        warnings.push(Warning::Cordoned { node: it.id.name.clone() });
    }
    if object::runs_again(&it.id, &it.value) {
        warnings.push(Warning::RunsAgain { object: object() });
    }
    if let Some(volume) = object::volume_of(&it.id, &it.value)
        && backup.get(&volume).is_none()
    {
        warnings.push(Warning::VolumeMissing { claim: object(), volume: volume.name });
    }
    for owner in object::owners(&it.value).iter().filter(|_| is_new && !planner.is_for_files) {
        let will_exist = backup.owners.get(text(&owner["uid"])).is_some_and(|id| {
            let live = planner.live.objects.get(id);
            live.is_some_and(|live| !object::is_terminating(live))
                || planner.action(id).is_some_and(|action| action.writes() || action.is_problem())
        });
        if !will_exist {
            let owner = format!("{} {}", text(&owner["kind"]), text(&owner["name"]));
            warnings.push(Warning::OwnerMissing { object: object(), owner });
        }
    }
}

/// A server-side dry run would not do: it misses a taken cluster IP, and fails while the namespace
/// is missing.
fn about_addresses(
    planner: &Planner<'_>,
    created: &[&Object],
    is_other_cluster: bool,
) -> Vec<Warning> {
    let holders = planner.live.find_address_holders();
    // In another cluster, a Service gets a new cluster IP.
    let kept_addresses = if is_other_cluster { object::node_ports } else { object::addresses };
    let mut warnings = Vec::new();
    for it in created.iter().filter(|it| it.id.resource == SERVICES) {
        let mut named = BTreeSet::new();
        for address in kept_addresses(&it.value) {
            let Some(metadata) = holders.get(&address).map(|it| &it["metadata"]) else { continue };
            let holder =
                ObjectId::new(SERVICES, metadata["namespace"].as_str(), text(&metadata["name"]));
            if named.insert(holder.clone()) {
                warnings.push(Warning::AddressTaken { object: it.id.clone(), address, holder });
            }
        }
    }
    warnings
}

/// The server drops the status of a new custom resource if its CRD has the status subresource.
fn about_statuses(planner: &Planner<'_>, created: &[&Object]) -> Option<Warning> {
    let has_subresource = |it: &Object| {
        let crd = planner.backup.get(&ObjectId::new(CRDS, None, &it.id.resource));
        crd.is_none_or(|crd| {
            let mut specs = list(&crd.value["spec"]["versions"]).iter().chain([&crd.value["spec"]]);
            specs.any(|spec| spec["subresources"]["status"].is_object())
        })
    };
    let delayed = created
        .iter()
        .filter(|it| it.is_custom && it.value["status"].is_object() && has_subresource(it));
    let resources: BTreeSet<_> = delayed.clone().map(|it| it.id.resource.clone()).collect();
    let (count, resources) = (delayed.count(), Vec::from_iter(resources));
    (count > 0).then_some(Warning::StatusDelayed { count, resources })
}

/// A webhook's configuration is cluster-scoped, so it outlives the namespace of its server. It may
/// also admit the workload and reject its Pods, which no response would show.
fn about_webhooks(planner: &Planner<'_>, created: &[&Object]) -> Vec<Warning> {
    let mut resources: BTreeSet<_> = created.iter().map(|it| it.id.split_resource()).collect();
    resources.insert((object::PODS, ""));
    let applies = |rule: &Value| {
        let has = |field: &str, name: &str| {
            list(&rule[field]).iter().any(|it| ["*", "*/*", name].contains(&text(it)))
        };
        resources.iter().any(|&(plural, group)| has("resources", plural) && has("apiGroups", group))
    };
    let mut warnings = Vec::new();
    for (configuration, value) in &planner.live.webhook_configurations {
        for webhook in list(&value["webhooks"]) {
            if webhook["failurePolicy"] != "Ignore"
                && list(&webhook["rules"]).iter().any(applies)
                && is_server_among(planner, &webhook["clientConfig"]["service"], created)
            {
                let webhook = text(&webhook["name"]).to_owned();
                let patch = json!({"webhooks": [{"name": webhook, "failurePolicy": "Ignore"}]});
                let target = format!("{}/{}", configuration.split_resource().0, configuration.name);
                let command =
                    format!("kubectl patch {} -p {}", quote(&target), quote(&patch.to_string()));
                let configuration = configuration.clone();
                warnings.push(Warning::WebhookWithoutServer { configuration, webhook, command });
            }
        }
    }
    warnings
}

/// Whether the Service that a webhook calls is created, or a workload that it selects.
fn is_server_among(planner: &Planner<'_>, reference: &Value, created: &[&Object]) -> bool {
    let id = ObjectId::new(SERVICES, Some(text(&reference["namespace"])), text(&reference["name"]));
    let is_it = |service: &&Value| {
        ["namespace", "name"].iter().all(|field| service["metadata"][*field] == reference[*field])
    };
    let selector = planner.live.services.iter().find(is_it).map(|it| &it["spec"]["selector"]);
    let selects = |it: &Object| {
        let labels = &it.value["spec"]["template"]["metadata"]["labels"];
        selector.is_some_and(|selector| selector.is_object() && object::contains(labels, selector))
    };
    created.iter().any(|it| it.id == id || it.id.namespace == id.namespace && selects(it))
}

fn about_existing(planner: &Planner<'_>, it: &Object, live: &Value, warnings: &mut Vec<Warning>) {
    if planner.replace
        && it.role != Role::Needed
        && !planner::is_replaceable(&it.id, &it.value)
        && !planner::is_rollout_history(&it.id, &it.value)
        && planner::differs(it, live)
    {
        warnings.push(Warning::NotReplaced { object: it.id.clone() });
    }
}

/// The names of all Argo CD Applications.
pub(crate) fn argo_applications(view: &View, catalog: &Catalog) -> BTreeSet<String> {
    let keys = view.keys().range(&[catalog.prefix(), b"/argoproj.io/applications/"].concat());
    keys.filter_map(|kv| Some(catalog.locate(kv.key)?.name.to_owned())).collect()
}

/// Only the metadata of the written objects is read.
pub(crate) fn about_gitops(
    argo_applications: &BTreeSet<String>,
    written: impl Iterator<Item = impl Borrow<Value>>,
) -> Vec<Warning> {
    let mut counts = BTreeMap::new();
    // Owned objects inherit the labels, but are not pruned.
    let unowned = written.filter(|it| object::owners(it.borrow()).is_empty());
    for application in unowned.filter_map(|it| gitops_application(argo_applications, it.borrow())) {
        *counts.entry(application).or_default() += 1;
    }
    let warning = |((tool, application), count)| Warning::GitOps { tool, application, count };
    counts.into_iter().map(warning).collect()
}

/// The tool that would prune the object, and the name of its unit of deployment.
fn gitops_application(
    argo_applications: &BTreeSet<String>,
    value: &Value,
) -> Option<(&'static str, String)> {
    let label = |name: &str| value["metadata"]["labels"][name].as_str();
    let annotation = |name: &str| object::annotation(value, name);

    let prune = "kustomize.toolkit.fluxcd.io/prune";
    let is_kept = [label(prune), annotation(prune)].contains(&Some("disabled"));
    for (kind, group) in [("Kustomization", "kustomize"), ("HelmRelease", "helm")] {
        if let Some(name) = label(&format!("{group}.toolkit.fluxcd.io/name")).filter(|_| !is_kept) {
            return Some(("Flux", format!("{kind} {name}")));
        }
    }

    let options = annotation("argocd.argoproj.io/sync-options").unwrap_or_default();
    let tracked = annotation("argocd.argoproj.io/tracking-id").and_then(|id| id.split(':').next());
    // Helm charts set this label too, so it only counts if such an Application exists.
    let instance = label("app.kubernetes.io/instance");
    let instance = instance.filter(|name| argo_applications.contains(*name));
    let name = tracked.or(label("argocd.argoproj.io/instance")).or(instance)?;
    (!options.contains("Prune=false")).then(|| ("Argo CD", format!("Application {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fields_that_the_former_schema_prunes_are_found() {
        let spec = |fields: Value| json!({"properties": {"spec": {"properties": fields}}});
        let open = json!({"x-kubernetes-preserve-unknown-fields": true});
        let (narrow, wide) = (spec(json!({"a": {}})), spec(json!({"a": {}, "b": {}})));
        let list = |items: &Value| spec(json!({"list": {"items": items}}));
        for (before, after, expected) in [
            (&narrow, &wide, ".spec.b"),
            (&wide, &narrow, ""),
            (&open, &wide, ""),
            (&narrow, &open, ".*"),
            (&list(&narrow), &list(&wide), ".spec.list.*.spec.b"),
        ] {
            let mut found = BTreeSet::new();
            find_new_fields(before, after, "", &mut found);
            assert_eq!(Vec::from_iter(found).join(" "), expected);
        }
    }
}
