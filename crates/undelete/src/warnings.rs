//! Finds the ways in which a plan's result may surprise the user.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::{
    backup::{Backup, Object},
    collect::Role,
    object::{self, ACCOUNTS, JOBS, SECRETS, SERVICES, VOLUMES, list, text},
    plan::{Action, ObjectId, Warning},
    planner::{self, Planner},
};

pub(crate) fn of(planner: &Planner<'_>) -> Vec<Warning> {
    let mut warnings = Vec::from_iter(about_cluster(planner));
    let is_other_cluster = matches!(warnings[..], [Warning::OtherCluster { .. }]);
    let mut written = Vec::new();
    for (it, action) in planner.backup.objects().iter().zip(&planner.actions) {
        if it.id.resource == VOLUMES {
            about_volume(planner, it, action, is_other_cluster, &mut warnings);
        }
        match (action, planner.live.objects.get(&it.id)) {
            (Action::Create | Action::Replace, live) => {
                about_written(planner, it, live.is_none(), &mut warnings);
                written.push(it);
            }
            (Action::Exists, Some(live)) => about_existing(planner, it, live, &mut warnings),
            _ => {}
        }
    }
    warnings.extend(about_gitops(planner.backup, &written));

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
        warnings.extend(count(&|it| it.id.resource == VOLUMES).map(|_| Warning::ManualRebind));
        warnings.extend(linked.map(|count| Warning::LinksOmitted { count }));
        warnings.extend(secrets.map(|count| Warning::SecretsInFiles { count }));
    }
    warnings
}

fn about_cluster(planner: &Planner<'_>) -> Option<Warning> {
    match (planner.backup.cluster_uid.clone(), planner.live.cluster_uid.clone()) {
        _ if planner.is_for_files => None,
        (Some(backup_uid), Some(live_uid)) => {
            (backup_uid != live_uid).then_some(Warning::OtherCluster { backup_uid, live_uid })
        }
        _ => Some(Warning::UnverifiedCluster),
    }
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
    if let (Some(claim), Some(false)) = (&claim, uses_volume) {
        warnings.push(Warning::ClaimUsesOtherVolume { claim: claim.clone(), volume: volume() });
    }
    if !matches!(action, Action::Create | Action::Rebind) {
        return;
    }
    let policy = object::reclaim_policy(planner.live.objects.get(&it.id).unwrap_or(&it.value));
    if policy == "Retain" {
        return;
    }
    if uses_volume != Some(true) && !is_other_cluster {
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
    if it.id.resource == JOBS && !object::is_finished_job(&it.value) {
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
    if it.id.resource == SERVICES && is_new {
        // In another cluster, the Service gets a new cluster IP.
        let keeps_ips = !matches!(about_cluster(planner), Some(Warning::OtherCluster { .. }));
        let mut wanted = addresses(&it.value);
        wanted.retain(|address| keeps_ips || !address.starts_with("cluster IP"));
        for service in &planner.live.services {
            let metadata = &service["metadata"];
            let holder =
                ObjectId::new(SERVICES, metadata["namespace"].as_str(), text(&metadata["name"]));
            let taken = addresses(service).into_iter().find(|address| wanted.contains(address));
            warnings.extend(taken.map(|address| Warning::AddressTaken {
                object: object(),
                address,
                holder,
            }));
        }
    }
}

/// The cluster IPs and node ports of a Service. A server-side dry run would not do: it misses a
/// taken cluster IP, and fails while the namespace is missing.
fn addresses(service: &Value) -> Vec<String> {
    let spec = &service["spec"];
    let ips = list(&spec["clusterIPs"]).iter().chain([&spec["clusterIP"]]).map(text);
    let ips = ips.filter(|ip| !["", "None"].contains(ip)).map(|ip| format!("cluster IP {ip}"));
    let ports = list(&spec["ports"]).iter().map(|port| &port["nodePort"]);
    let ports = ports.chain([&spec["healthCheckNodePort"]]).filter_map(Value::as_u64);
    ips.chain(ports.filter(|&port| port > 0).map(|port| format!("node port {port}"))).collect()
}

fn about_existing(planner: &Planner<'_>, it: &Object, live: &Value, warnings: &mut Vec<Warning>) {
    let is_deleted = |owner: &Value| {
        let id = planner.backup.owners.get(text(&owner["uid"]));
        id.is_some_and(|id| planner.action(id) == Some(&Action::Create))
    };
    let owners = object::owners(live);
    if !owners.is_empty() && owners.iter().all(is_deleted) {
        warnings.push(Warning::AboutToBeCollected { object: it.id.clone() });
    }
    if planner.replace
        && it.role != Role::Needed
        && !planner::is_replaceable(it)
        && !planner::is_rollout_history(it)
        && planner::differs(it, live)
    {
        warnings.push(Warning::NotReplaced { object: it.id.clone() });
    }
}

fn about_gitops(backup: &Backup, written: &[&Object]) -> Vec<Warning> {
    let mut counts = BTreeMap::new();
    // Owned objects inherit the labels, but are not pruned.
    let unowned = written.iter().filter(|it| object::owners(&it.value).is_empty());
    for application in unowned.filter_map(|it| gitops_application(backup, &it.value)) {
        *counts.entry(application).or_default() += 1;
    }
    let warning = |((tool, application), count)| Warning::GitOps { tool, application, count };
    counts.into_iter().map(warning).collect()
}

/// The tool that would prune the object, and the name of its unit of deployment.
fn gitops_application(backup: &Backup, value: &Value) -> Option<(&'static str, String)> {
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
    let instance = instance.filter(|name| backup.argo_applications.contains(*name));
    let name = tracked.or(label("argocd.argoproj.io/instance")).or(instance)?;
    (!options.contains("Prune=false")).then(|| ("Argo CD", format!("Application {name}")))
}
