//! Hides the values of Secrets.

use serde_json::Value;

use crate::UNKNOWN_FIELDS;
use crate::json::type_of;

/// The default placeholder for a hidden value.
pub const MASK: &str = "<masked>";

/// Parts of the names of annotations that copy an object or its data.
const COPYING_ANNOTATIONS: [&str; 5] = [
    "last-applied", // kubectl, Banzai Cloud's operators and others
    "kubectl.kubernetes.io/original-configuration",
    "kapp.k14s.io/original",
    "objectset.rio.cattle.io/applied", // Rancher, Fleet and k3s; compressed
    "openshift.io/token-secret.value",
];

/// Replaces each value of a core Secret with `placeholder`, and returns whether there was any.
///
/// This covers `data`, `stringData`, unknown fields, and annotations that copy the object. Key
/// names stay visible. Other objects, including custom kinds named `Secret`, are not changed.
pub fn mask_secrets(object: &mut Value, placeholder: &str) -> bool {
    type_of(object) == Some(("v1", "Secret")) && mask_as_secret(object, placeholder)
}

/// Like [`mask_secrets`], whatever the object's type is: that of a Secret can be damaged.
pub fn mask_as_secret(object: &mut Value, placeholder: &str) -> bool {
    let mut masked = false;
    for (name, field) in object.as_object_mut().into_iter().flatten() {
        masked |= match name.as_str() {
            "apiVersion" | "kind" | "type" | "immutable" => false,
            "metadata" => {
                mask_annotations(field, placeholder) | mask_unknown_fields(field, placeholder)
            }
            _ => mask_field(field, placeholder),
        };
    }
    masked
}

/// Masks each entry of a map, or any other value as a whole.
fn mask_field(field: &mut Value, placeholder: &str) -> bool {
    match field {
        Value::Null => false,
        Value::Object(entries) => {
            entries.values_mut().for_each(|value| *value = placeholder.into());
            !entries.is_empty()
        }
        _ => {
            *field = placeholder.into();
            true
        }
    }
}

fn mask_annotations(metadata: &mut Value, placeholder: &str) -> bool {
    let Some(Value::Object(annotations)) = metadata.get_mut("annotations") else { return false };
    let mut masked = false;
    for (name, value) in annotations {
        let is_copy = COPYING_ANNOTATIONS.iter().any(|part| name.contains(part));
        if is_copy || value.as_str().is_some_and(has_data_field) {
            *value = placeholder.into();
            masked = true;
        }
    }
    masked
}

/// Recognises the copies that other tools make: JSON or YAML with a field for a Secret's data.
fn has_data_field(text: &str) -> bool {
    ["\"data\"", "\"stringData\""].iter().any(|field| text.contains(field))
        || text.lines().any(|line| ["data:", "stringData:"].contains(&line.trim()))
}

fn mask_unknown_fields(value: &mut Value, placeholder: &str) -> bool {
    let mut masked = false;
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                masked |= if name == UNKNOWN_FIELDS {
                    mask_field(field, placeholder)
                } else {
                    mask_unknown_fields(field, placeholder)
                };
            }
        }
        Value::Array(items) => {
            for item in items {
                masked |= mask_unknown_fields(item, placeholder);
            }
        }
        _ => {}
    }
    masked
}
