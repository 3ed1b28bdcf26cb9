//! Undoes one change. What it has deleted is an ordinary undelete; its edits are added to that.

pub(crate) mod judge;
pub(crate) mod merge;

use std::collections::{BTreeMap, HashMap, HashSet};

use etcd_schema::KeyValue;
use inspect::{Changeset, Edit, Inspector, Selection, Timeline, View};
use kube_objects::convert_to_stable;
use serde_json::Value;

use crate::{
    backup::{self, Backup, Object},
    collect::{Collected, Item, OwnerIndex, Role, State, collect},
    error::UndeleteError,
    holds::has_state,
    object::{self, SERVICES},
    plan::{ObjectId, Warning},
    prepare,
    since::open_states,
};

/// The kinds that stop working if an object that they refer to is deleted.
const USERS: [&str; 5] = ["cronjobs", "daemonsets", "deployments", "ingresses", "statefulsets"];

/// What a change has done to an object. [`Object::value`] is the version before it, if any.
#[derive(Clone)]
pub struct Edited {
    /// The version after the change.
    pub after: Value,
    /// How that came about.
    pub origin: Origin,
    /// An object with data, or one that is not part of the change, that would be deleted with it.
    pub dependent: Option<ObjectId>,
    /// An object that is not part of the change, and refers to this new one.
    pub user: Option<ObjectId>,
}

/// How a change has written an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// It did not exist.
    Created,
    /// It was updated in place.
    Updated,
    /// It was deleted and created again, or became immutable.
    Recreated,
}

// Omits the value, which may be a Secret.
impl std::fmt::Debug for Edited {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.origin.fmt(f)
    }
}

impl Edited {
    /// Reverts the change in the live object.
    pub(crate) fn revert(&self, it: &Object, live: &Value) -> merge::Reverted {
        let (mut before, mut after) = (it.value.clone(), self.after.clone());
        if before["apiVersion"] != after["apiVersion"] && !it.is_custom {
            convert_to_stable(&mut after);
        }
        if self.origin == Origin::Recreated && it.id.resource == SERVICES {
            [&mut before, &mut after].into_iter().for_each(prepare::release_cluster_ip);
        }
        merge::revert([&before, &after], live, it.id.resource == object::SECRETS)
    }
}

/// Reads the objects of a change, which [`Timeline::find_change`] has returned.
pub async fn read_change(
    inspector: &Inspector,
    timeline: &Timeline,
    selection: &Selection,
    change: &Changeset,
) -> Result<Backup, UndeleteError> {
    let mut states = open_states(inspector, timeline, selection, &change.deletions).await?;
    let mut view = timeline.view().clone();
    // A StatefulSet is collected with its claims, so that it does not get empty ones.
    for edit in change.edits.iter().filter(|edit| has_deleted_claims(&view, edit) == Some(true)) {
        let before = inspector.view(&edit.when.before.at).await?;
        states.push(State::of_keys(before, vec![edit.key.clone()]));
    }
    states.iter().for_each(|state| view.learn_from(&state.view));
    let Collected { items, mut warnings } = collect(&states)?;
    let mut items: BTreeMap<_, _> = items.into_iter().map(|it| (it.kv.key, it)).collect();
    let deleted: HashSet<_> = change.deletions.iter().map(|it| &it.key).collect();
    let mut edits = Vec::new();
    for edit in &change.edits {
        let [before, after] = edit.values.as_ref().ok_or(UndeleteError::ChangeTooLarge)?;
        let id = ObjectId::from(&edit.object);
        let to_kv = |value| KeyValue { key: &edit.key, value, ..KeyValue::default() };
        let (origin, stored) = match (edit.old, items.get(&edit.key[..])) {
            (Some(_), _) => (Origin::Updated, to_kv(before)),
            (None, Some(old)) if deleted.contains(&edit.key) => (Origin::Recreated, old.kv),
            (None, _) => (Origin::Created, to_kv(after)),
        };
        items.insert(&edit.key, Item { kv: stored, id: Some(id.clone()), role: Role::Selected });
        let after = backup::check(&id, view.object(&to_kv(after)));
        edits.push((id, origin, after));
    }
    let count = change.count_inexact();
    warnings.extend((count > 0).then_some(Warning::ChangedInGap { count }));
    warnings.extend(change.may_continue.then_some(Warning::ChangeMayContinue));
    warnings.extend((!change.is_start_known).then_some(Warning::ChangeStartUnknown));
    warnings.extend((change.omitted > 0).then_some(Warning::NotSelected { count: change.omitted }));
    let collected = Collected { items: items.into_values().collect(), warnings };
    let mut backup = Backup::read(&view, &collected)?;
    backup.is_undo = true;

    let owned = OwnerIndex::build(&view, view.catalog()?, collected.items.iter());
    let has_created = edits.iter().any(|(_, origin, _)| *origin == Origin::Created);
    let users = if has_created { find_users(&view, &backup)? } else { HashMap::new() };
    for (id, origin, after) in edits {
        let Some(position) = backup.position(&id) else { continue };
        let after = after.unwrap_or_else(|cause| {
            backup.objects[position].unreadable = Some(cause);
            Value::Null
        });
        let dependent = find_dependent(&view, &backup, &owned, &after);
        let is_frozen = origin == Origin::Updated
            && after["immutable"] == true
            && backup.objects[position].value["immutable"] != true;
        let origin = if is_frozen { Origin::Recreated } else { origin };
        let user = users.get(&id).filter(|_| origin == Origin::Created).cloned();
        backup.edits.insert(id, Edited { after, origin, dependent, user });
    }
    Ok(backup)
}

/// Whether an edit has scaled a StatefulSet down under `whenScaled: Delete`.
fn has_deleted_claims(view: &View, edit: &Edit) -> Option<bool> {
    let values = edit.values.as_ref().filter(|_| edit.object.resource == object::STATEFUL_SETS)?;
    let decode =
        |value| view.object(&KeyValue { key: &edit.key, value, ..KeyValue::default() }).ok()?;
    let (before, after) = (decode(&values[0])?, decode(&values[1])?);
    Some(object::would_delete_claims(&ObjectId::from(&edit.object), &after, &before))
}

/// Finds the workloads and Ingresses outside the change, by the objects that they refer to.
fn find_users(view: &View, backup: &Backup) -> Result<HashMap<ObjectId, ObjectId>, UndeleteError> {
    let (catalog, mut users) = (view.catalog()?, HashMap::new());
    let namespaces: HashSet<_> =
        backup.objects().iter().filter_map(|it| it.id.namespace.as_deref()).collect();
    let kinds = USERS.iter().filter_map(|kind| catalog.find(kind).ok());
    let prefixes =
        kinds.flat_map(|kind| namespaces.iter().map(|it| catalog.key_prefix(kind, Some(it))));
    for kv in prefixes.flat_map(|prefix| view.keys().range(&prefix)) {
        let user = view.locate(kv.key).map(ObjectId::from).filter(|id| backup.get(id).is_none());
        let (Some(user), Ok(Some(value))) = (user, view.object(&kv)) else { continue };
        let mut pending = vec![("", &value["spec"])];
        while let Some((field, value)) = pending.pop() {
            let resource = match field {
                "configMap" | "configMapKeyRef" | "configMapRef" => "configmaps",
                "imagePullSecrets" | "secret" | "secretKeyRef" | "secretName" | "secretRef" => {
                    object::SECRETS
                }
                "service" => SERVICES,
                "serviceAccountName" => object::ACCOUNTS,
                _ => "",
            };
            if let Some(name) =
                value.as_str().or(value["name"].as_str()).filter(|_| !resource.is_empty())
            {
                users
                    .insert(ObjectId::new(resource, user.namespace.as_deref(), name), user.clone());
            }
            pending.extend(object::list(value).iter().map(|item| (field, item)));
            pending.extend(value.as_object().into_iter().flatten().map(|(name, it)| (&**name, it)));
        }
    }
    Ok(users)
}

/// Searches what an object owns in the latest stored state. Pods only own short-lived claims.
fn find_dependent<'v>(
    view: &'v View,
    backup: &Backup,
    owned: &OwnerIndex<'v>,
    owner: &Value,
) -> Option<ObjectId> {
    let (mut pending, mut seen) = (vec![object::uid(owner).to_owned()], HashSet::new());
    while let Some(uid) = pending.pop() {
        for kv in owned.by_owner.get(&uid).into_iter().flatten().filter(|kv| seen.insert(kv.key)) {
            let id = ObjectId::from(view.locate(kv.key)?);
            let value = view.metadata(kv).ok().flatten().unwrap_or_default();
            let is_later = object::controller(&value).is_none() && backup.get(&id).is_none();
            if has_state(&id) || is_later {
                return Some(id);
            }
            pending.extend((id.resource != object::PODS).then(|| object::uid(&value).to_owned()));
        }
    }
    None
}
