//! Decodes each object of a list or watch separately, so that one cannot hide the others.
//!
//! kube's `DeserializeGuard` is not enough: it fails on invalid metadata, such as a timestamp at
//! the end of year 9999, and does not name the field.

mod report;

pub(crate) use report::DecodeReporter;

use crate::restore::decide::FINALIZER;
use kube::{
    Api, Resource,
    api::{ListParams, ObjectList, ObjectMeta},
    core::Request,
};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Map, Value, json};
use serde_path_to_error::{Path, Segment};
use std::borrow::Cow;

/// The condition that an object has, as `False`, while it cannot be decoded.
const DECODED: &str = "Decoded";

/// How many invalid fields are removed to read the rest of an object.
const REMOVED_FIELDS_MAX: usize = 16;

/// An object as the API server sent it.
#[derive(Clone, Debug)]
pub(crate) struct Decoded<K> {
    metadata: ObjectMeta,
    /// The object without its invalid fields, unless it requires one of them.
    partial: Option<K>,
    /// The first invalid field, and what is wrong with it.
    error: Option<String>,
    /// Whether that field is in the status.
    is_error_in_status: bool,
    /// The status as it was sent, if the object is invalid or is still marked as such.
    status: Option<Value>,
}

/// Skips the field sets of `managedFields`, which can be nested too deeply to parse.
#[derive(Deserialize, Serialize)]
struct RawObject {
    metadata: RawMetadata,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct RawMetadata {
    managed_fields: Option<Vec<RawManager>>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Deserialize, Serialize)]
struct RawManager {
    time: Option<String>,
}

impl<K> Decoded<K> {
    /// Returns the object if all of it is valid. Only such a spec may be acted on.
    pub(crate) fn into_valid(self) -> Option<K> {
        self.partial.filter(|_| self.error.is_none())
    }

    /// Returns what can be read of the object, to observe that it exists and what it uses.
    pub(crate) fn into_partial(self) -> Option<K> {
        self.partial
    }

    /// Returns true for an undecodable EtcdRestore that may have stopped etcd.
    fn is_stalled_restore(&self) -> bool {
        let phase = self.status.as_ref().and_then(|status| status["phase"].as_str());
        self.error.is_some()
            && self.metadata.finalizers.iter().flatten().any(|it| it == FINALIZER)
            && !matches!(phase, None | Some("Pending" | "Checking" | "Succeeded" | "Failed"))
    }
}

impl<'de, K: DeserializeOwned> Deserialize<'de> for Decoded<K> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let object = json!(RawObject::deserialize(from)?);
        let mut metadata = object["metadata"].clone();
        metadata["managedFields"].take();
        let metadata = decode_partially(metadata).0.unwrap_or_default();
        let status = object["status"].clone();
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let is_marked = conditions.any(|condition| condition["type"] == DECODED);
        let (partial, error) = decode_partially(object);
        let status = (is_marked || error.is_some()).then_some(status);
        let is_error_in_status = error.as_ref().is_some_and(|field| field.is_in_status);
        let error = error.map(|field| field.description);
        Ok(Self { metadata, partial, error, is_error_in_status, status })
    }
}

struct InvalidField {
    description: String,
    is_in_status: bool,
}

/// Removes invalid fields until the rest can be decoded. Also describes the first of them.
fn decode_partially<T: DeserializeOwned>(mut value: Value) -> (Option<T>, Option<InvalidField>) {
    let mut first_error = None;
    for _ in 0..=REMOVED_FIELDS_MAX {
        let error = match serde_path_to_error::deserialize(&value) {
            Ok(decoded) => return (Some(decoded), first_error),
            Err(error) => error,
        };
        let (path, cause) = (error.path().to_string(), error.inner().to_string());
        let field = if path == "." { "the object" } else { &path };
        let top = error.path().iter().next();
        first_error.get_or_insert_with(|| InvalidField {
            description: format!("{field:.200}: {cause:.300}"),
            is_in_status: matches!(top, Some(Segment::Map { key }) if key == "status"),
        });
        if remove_field(&mut value, error.path()).is_none() {
            break;
        }
    }
    (None, first_error)
}

/// Removes a field or a list item. Returns `None` if the path does not lead to one.
fn remove_field(mut value: &mut Value, path: &Path) -> Option<Value> {
    let mut segments = path.iter();
    let last = segments.next_back()?;
    for segment in segments {
        value = match segment {
            Segment::Seq { index } => value.get_mut(*index)?,
            Segment::Map { key } | Segment::Enum { variant: key } => value.get_mut(key)?,
            Segment::Unknown => return None,
        };
    }
    match (value, last) {
        (Value::Array(items), &Segment::Seq { index }) if index < items.len() => {
            Some(items.remove(index))
        }
        (Value::Object(fields), Segment::Map { key } | Segment::Enum { variant: key }) => {
            fields.remove(key)
        }
        _ => None,
    }
}

impl<K: Resource> Resource for Decoded<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(of: &K::DynamicType) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &K::DynamicType) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &K::DynamicType) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &K::DynamicType) -> Cow<'_, str> {
        K::plural(of)
    }

    fn metadata_api() -> bool {
        K::metadata_api()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

/// Lists the objects that are entirely valid, to act on their specs.
pub(crate) async fn list_valid<K>(api: &Api<K>, params: &ListParams) -> kube::Result<Vec<K>>
where
    K: Resource + Clone + DeserializeOwned,
{
    Ok(list(api, params).await?.into_iter().filter_map(Decoded::into_valid).collect())
}

/// Lists objects without their invalid fields, to observe them. Fails instead of hiding the target
/// of a running restore.
pub(crate) async fn list_partial<K>(api: &Api<K>, params: &ListParams) -> kube::Result<Vec<K>>
where
    K: Resource + Clone + DeserializeOwned,
{
    let objects = list(api, params).await?;
    for object in objects.iter().filter(|object| object.is_stalled_restore()) {
        let error = object.error.as_deref().unwrap_or_default();
        if object.partial.is_none() || object.is_error_in_status {
            let name = object.metadata.name.as_deref().unwrap_or_default();
            let message = format!("running EtcdRestore {name}: {error}");
            return Err(kube::Error::SerdeError(serde_json::Error::custom(message)));
        }
    }
    Ok(objects.into_iter().filter_map(Decoded::into_partial).collect())
}

async fn list<K>(api: &Api<K>, params: &ListParams) -> kube::Result<Vec<Decoded<K>>>
where
    K: Resource + Clone + DeserializeOwned,
{
    let request =
        Request::new(api.resource_url()).list(params).map_err(kube::Error::BuildRequest)?;
    Ok(api.clone().into_client().request::<ObjectList<_>>(request).await?.items)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{EtcdBackupSchedule, EtcdRestore};
    use k8s_openapi::api::core::v1::Pod;
    use kube::{ResourceExt, api::WatchEvent};

    const LATE: &str = "9999-12-31T23:59:59Z";

    #[test]
    fn an_invalid_field_is_named_and_the_object_is_not_acted_on() {
        for (part, field, value, named) in [
            (
                "spec",
                "retention",
                json!({ "keepLast": 9_999_999_999_u64 }),
                "spec.retention.keepLast: ",
            ),
            ("spec", "jitterSeconds", json!(1e19), "spec.jitterSeconds: "),
            ("spec", "template", json!({}), "spec.template: missing field"),
            ("status", "lastSuccessTime", json!(LATE), "status.lastSuccessTime: "),
            ("metadata", "deletionTimestamp", json!(LATE), "metadata.deletionTimestamp: "),
            (
                "metadata",
                "managedFields",
                json!([{}, { "time": LATE }]),
                "metadata.managedFields[1].time: ",
            ),
        ] {
            let template = json!({ "spec": { "storeName": "s", "cluster": { "name": "c" } } });
            let mut object = json!({
                "metadata": { "name": "a", "labels": {} },
                "spec": { "schedule": "@daily", "template": template },
            });
            let decode =
                |object: &Value| Decoded::<EtcdBackupSchedule>::deserialize(object).unwrap();
            assert!(decode(&object).into_valid().is_some());
            object[part][field] = value;
            let decoded = decode(&object);
            assert!(decoded.error.as_ref().unwrap().starts_with(named), "{decoded:?}");
            assert_eq!(decoded.name_any(), "a");
            assert!(decoded.into_valid().is_none());
        }
    }

    #[test]
    fn a_pod_with_invalid_metadata_is_still_observed() {
        let nested = format!("{}{{}}{}", r#"{"f:a":"#.repeat(500), "}".repeat(500));
        let event = format!(
            r#"{{"type": "ADDED", "object": {{"spec": {{"nodeName": "n"}},
            "metadata": {{"managedFields": [{{"time": "{LATE}", "fieldsV1": {nested}}}]}}}}}}"#
        );
        let event: WatchEvent<Decoded<Pod>> = serde_json::from_str(&event).unwrap();
        let WatchEvent::Added(pod) = event else { panic!("{event:?}") };
        assert_eq!(pod.into_partial().unwrap().spec.unwrap().node_name.unwrap(), "n");
    }

    #[test]
    fn a_restore_is_stalled_in_any_phase_that_may_have_stopped_etcd() {
        for (phase, is_stalled) in [("Checking", false), ("Failed", false), ("Other", true)] {
            let metadata = json!({ "finalizers": [FINALIZER] });
            let object = json!({ "metadata": metadata, "status": { "phase": phase } });
            let decoded = Decoded::<EtcdRestore>::deserialize(&object).unwrap();
            assert_eq!(decoded.is_stalled_restore(), is_stalled, "{phase}");
        }
    }
}
