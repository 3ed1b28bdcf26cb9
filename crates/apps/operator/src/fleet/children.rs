//! Creates, updates and deletes the objects of a cluster-scoped parent, and sums up their state.

use super::Parent;
use crate::{
    admission::explain_rejection,
    api::{BackupStore, EtcdBackupSchedule, FleetStatus},
    cache::{IndexedCache, ScopeCache},
    conditions::{self, ConditionStatus},
    context::{OperatorContext, is_gone},
    controller::ManagedKind,
    decode,
    failure::{ConditionReason, Failure},
    run::watch_scopes,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, ListParams, PostParams, Preconditions},
    core::object::HasSpec,
};
use serde::Serialize;
use std::{collections::HashMap, sync::Arc};

/// A namespaced kind that a parent creates.
pub(super) trait Child: ManagedKind + HasSpec<Spec: Clone + PartialEq> + Serialize {
    /// The conditions that are true when the object does its job.
    const HEALTH: &[&str];

    fn cache(scope: &ScopeCache) -> &IndexedCache<Self>;

    fn conditions(&self) -> &[Condition];
}

impl Child for BackupStore {
    const HEALTH: &[&str] = &["Ready"];

    fn cache(scope: &ScopeCache) -> &IndexedCache<Self> {
        &scope.stores
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }
}

impl Child for EtcdBackupSchedule {
    const HEALTH: &[&str] = &["Ready", "Protected"];

    fn cache(scope: &ScopeCache) -> &IndexedCache<Self> {
        &scope.schedules
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }
}

/// The reason and the message of a parent that is not ready.
type Problem = (String, String);

/// Makes the children as wanted, and returns the parent's new status. If the wanted ones are
/// unknown, none is deleted.
pub(super) async fn reconcile_children<K: Parent>(
    context: &OperatorContext,
    parent: &K,
    wanted: Result<Vec<K::Child>, Failure>,
    before: Option<&FleetStatus>,
) -> Result<FleetStatus, Failure> {
    let mut status = before.cloned().unwrap_or_default();
    let problems = match wanted {
        Ok(wanted) => {
            let selected = wanted.len();
            let problems = apply_all(context, parent, wanted).await?;
            status.selected = Some(selected as u64);
            status.healthy = Some(selected.saturating_sub(problems.len()) as u64);
            problems
        }
        Err(failure) => vec![(failure.reason.as_str().to_owned(), failure.text())],
    };

    let kind = K::Child::kind(&());
    let (is_ready, reason, text) = match problems.as_slice() {
        [] => (true, "Ready", format!("no {kind} that this object manages has a problem")),
        [(reason, text)] => (false, reason.as_str(), text.clone()),
        [(reason, text), others @ ..] => {
            (false, reason.as_str(), format!("{text} (and {} more)", others.len()))
        }
    };
    let generation = parent.meta().generation;
    let now = Timestamp::now();
    conditions::set(&mut status.conditions, "Ready", is_ready, reason, &text, generation, now);
    status.observed_generation = generation;
    status.operator_namespace = Some(context.settings.home.clone());
    Ok(status)
}

/// Returns one problem for each child that has any.
async fn apply_all<K: Parent>(
    context: &OperatorContext,
    parent: &K,
    wanted: Vec<K::Child>,
) -> Result<Vec<Problem>, Failure> {
    let mut existing = HashMap::new();
    for scope in watch_scopes(&context.settings) {
        let cache = context.cache(scope.0.as_deref().unwrap_or_default());
        let all = K::Child::cache(&cache).find_listed("").await?;
        let own = all.into_iter().filter(|child| is_child_of(&**child, parent));
        existing.extend(own.map(|child| (describe(&*child), child)));
    }

    let mut problems = Vec::new();
    for mut child in wanted {
        let name = describe(&child);
        child.meta_mut().owner_references = Some(Vec::from_iter(parent.controller_owner_ref(&())));
        child.labels_mut().extend(context.settings.pick_selected_labels(parent));
        let problem = match apply_child(context, parent, child, existing.remove(&name)).await {
            Ok(applied) => find_problem(&applied),
            Err(failure) => Some((failure.reason.as_str().to_owned(), failure.text())),
        };
        problems.extend(problem.map(|(reason, text)| (reason, format!("{name}: {text}"))));
    }

    for child in existing.into_values() {
        let only = Preconditions { uid: child.uid(), resource_version: None };
        let params = DeleteParams { preconditions: Some(only), ..DeleteParams::background() };
        let api: Api<K::Child> = context.api_beside(&*child);
        match api.delete(&child.name_any(), &params).await {
            Err(error) if !is_gone(&error) => {
                let text = format!("cannot delete {}: {}", describe(&*child), Failure::from(error));
                problems.push((ConditionReason::Kubernetes.as_str().to_owned(), text));
            }
            _ => tracing::info!(object = describe(&*child), "deleted: it is no longer selected"),
        }
    }
    Ok(problems)
}

/// Creates the child, or updates its spec. Annotations and other labels are the user's.
async fn apply_child<K: Parent>(
    context: &OperatorContext,
    parent: &K,
    wanted: K::Child,
    cached: Option<Arc<K::Child>>,
) -> Result<K::Child, Failure> {
    let api: Api<K::Child> = context.api_beside(&wanted);
    let params = PostParams::default();
    let rejected = |error| explain_rejection(&K::Child::kind(&()), error);
    let mut found = match cached {
        Some(cached) => Arc::unwrap_or_clone(cached),
        None => match api.create(&params, &wanted).await {
            Err(kube::Error::Api(status)) if status.is_already_exists() => {
                read_own_child(&api, parent, &wanted.name_any()).await?
            }
            created => return created.map_err(rejected),
        },
    };

    let has_labels =
        wanted.labels().iter().all(|(key, value)| found.labels().get(key) == Some(value));
    if found.spec() == wanted.spec()
        && found.owner_references() == wanted.owner_references()
        && has_labels
    {
        return Ok(found);
    }
    found.spec_mut().clone_from(wanted.spec());
    found.labels_mut().extend(wanted.labels().clone());
    found.meta_mut().owner_references.clone_from(&wanted.meta().owner_references);
    api.replace(&found.name_any(), &params, &found).await.map_err(rejected)
}

/// Reads a child that the cache lacks. Fails if somebody else's object has its name.
async fn read_own_child<K: Parent>(
    api: &Api<K::Child>,
    parent: &K,
    name: &str,
) -> Result<K::Child, Failure> {
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    let found = decode::list_partial(api, &by_name).await?.pop();
    found.filter(|found| is_child_of(found, parent)).ok_or_else(|| {
        let remedy = format!("delete it, or rename this {}", K::kind(&()));
        Failure::new(ConditionReason::NameTaken, "another object already has this name", remedy)
    })
}

/// The UID is not compared, so that a recreated parent adopts its children.
fn is_child_of<K: Parent>(child: &K::Child, parent: &K) -> bool {
    let mut owners = child.owner_references().iter();
    owners.any(|owner| owner.kind == K::kind(&()) && owner.name == parent.name_any())
}

fn describe<C: Child>(child: &C) -> String {
    format!("{} {}/{}", C::kind(&()), child.namespace().unwrap_or_default(), child.name_any())
}

fn find_problem<C: Child>(child: &C) -> Option<Problem> {
    C::HEALTH.iter().find_map(|type_| {
        let condition = conditions::get(child.conditions(), type_);
        match condition.filter(|found| found.observed_generation == child.meta().generation) {
            Some(found) if found.status == ConditionStatus::True.as_str() => None,
            Some(found) => Some((found.reason.clone(), found.message.clone())),
            None => Some(("Checking".to_owned(), format!("it has no {type_} condition yet"))),
        }
    })
}
