//! The CustomResourceDefinitions of our kinds.
//!
//! ```text
//!   api/*.rs ──derive──▶ what kube generates ──tidy──▶ structural schema ──▶ lifeboat crds, the chart, docs/
//! ```
//!
//! The definitions are valid from Kubernetes 1.20 on. Validation rules in CEL, which came with 1.25, are added only on request:
//! older servers refuse or silently drop them. Without the rules, the operator itself ignores changes that they would refuse.
//!
//! Each definition has a version in the annotation [`SCHEMA_ANNOTATION`]. An operator that finds an older definition asks for an
//! update ([`check_crd`]), as the API server would silently drop the fields that it lacks.

mod missing_fields;
#[cfg(test)]
mod reference;
mod tidy;

use crate::api::{
    BackupStore, ClusterBackupStore, ClusterEtcdBackupSchedule, EtcdBackup, EtcdBackupSchedule,
    EtcdRestore, coreos::CoreosBackup,
};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{CustomResourceExt, ResourceExt};
use serde_json::{Value, json};

/// The annotation with the schema version of a definition.
pub const SCHEMA_ANNOTATION: &str = "lifeboat.dev/schema";

/// The schema version of this program. It is raised when a definition changes in a way that the
/// operator depends on, except for a new field: missing fields are found by comparison.
pub const SCHEMA: u32 = 1;

/// The first line of every file with the definitions.
const HEADER: &str = "# Lifeboat CRDs, as printed by `lifeboat crds`. Generated from the doc comments in crates/apps/operator/src/api.\n";

/// Which validation rules the definitions have besides their schemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidationRules {
    /// None: works with every Kubernetes since 1.20.
    Structural,
    /// The spec of an EtcdBackup and the target of an EtcdRestore cannot be changed. Written in CEL, which needs
    /// Kubernetes 1.25.
    Cel,
}

/// Why the definitions in a cluster do not fit this program.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CrdProblem {
    /// The kind is not defined.
    #[error("CRD {0} is not installed")]
    Missing(String),
    /// The definition is older than this program.
    #[error("CRD {name} {}, but this operator requires schema {SCHEMA}", describe_schema_version(*found))]
    Older {
        /// The name of the definition.
        name: String,
        /// Its schema version, or 0 if it has none.
        found: u32,
    },
    /// The definition has no such field, although its version is new enough.
    #[error("CRD {name} is missing the field {field}")]
    Lacks {
        /// The name of the definition.
        name: String,
        /// The path of the field.
        field: String,
    },
}

fn describe_schema_version(found: u32) -> String {
    match found {
        0 => format!("has no annotation {SCHEMA_ANNOTATION}"),
        found => format!("has schema {found}"),
    }
}

impl CrdProblem {
    /// Tells how to update the definitions.
    pub fn remedy(&self) -> &'static str {
        let (Self::Missing(name) | Self::Older { name, .. } | Self::Lacks { name, .. }) = self;
        match name == coreos_crd_name() {
            true => {
                "apply the CRDs for this version: lifeboat crds --coreos-compat | kubectl apply --server-side --force-conflicts -f -"
            }
            false => {
                "apply the CRDs for this version: lifeboat crds | kubectl apply --server-side --force-conflicts -f -"
            }
        }
    }
}

/// The names of the definitions, as `kubectl get crd` lists them.
pub fn crd_names() -> [&'static str; 6] {
    [
        BackupStore::crd_name(),
        EtcdBackup::crd_name(),
        EtcdBackupSchedule::crd_name(),
        EtcdRestore::crd_name(),
        ClusterBackupStore::crd_name(),
        ClusterEtcdBackupSchedule::crd_name(),
    ]
}

/// The name of the definition for users of the CoreOS operator.
pub fn coreos_crd_name() -> &'static str {
    CoreosBackup::crd_name()
}

/// Checks that a definition in the cluster is new enough. Newer ones are fine, as fields are added but never removed.
pub fn check_crd(name: &str, found: Option<&CustomResourceDefinition>) -> Result<(), CrdProblem> {
    let definition = found.ok_or_else(|| CrdProblem::Missing(name.to_owned()))?;
    let number = definition.annotations().get(SCHEMA_ANNOTATION);
    let found = number.and_then(|number| number.parse().ok()).unwrap_or(0);
    if found < SCHEMA {
        return Err(CrdProblem::Older { name: name.to_owned(), found });
    }
    let ours = match name == coreos_crd_name() {
        true => Some(coreos_definition()),
        false => {
            let mut all = definitions(ValidationRules::Structural).into_iter();
            all.find(|ours| ours["metadata"]["name"] == name)
        }
    };
    let theirs = serde_json::to_value(definition).expect("a definition can be written as JSON");
    match ours.and_then(|ours| missing_fields::first_missing_field(&ours, &theirs)) {
        Some(field) => Err(CrdProblem::Lacks { name: name.to_owned(), field }),
        None => Ok(()),
    }
}

/// Builds the definitions, in the order of [`crd_names`].
pub fn definitions(rules: ValidationRules) -> Vec<Value> {
    let derived = [
        BackupStore::crd(),
        EtcdBackup::crd(),
        EtcdBackupSchedule::crd(),
        EtcdRestore::crd(),
        ClusterBackupStore::crd(),
        ClusterEtcdBackupSchedule::crd(),
    ];
    derived.iter().map(|derived| build_definition(derived, rules)).collect()
}

/// Prints the definitions as YAML for `kubectl apply --server-side -f -`.
pub fn crds_yaml(rules: ValidationRules) -> String {
    let mut text = HEADER.to_owned();
    for definition in definitions(rules) {
        text += &yaml_document(&definition);
    }
    text
}

/// Builds the definition of the CoreOS operator's `EtcdBackup`.
pub fn coreos_definition() -> Value {
    let mut made = build_definition(&CoreosBackup::crd(), ValidationRules::Structural);
    // The definition of the CoreOS operator set this to true, and applying another definition without the field would
    // not change that.
    made["spec"]["preserveUnknownFields"] = json!(false);
    // The CoreOS operator wrote null for an absent time, and Kubernetes 1.20 stores null for an empty reason. If the
    // schema refused null, the status of such objects could not be written.
    let schema = &mut made["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    for time in ["lastSuccessDate", "lastExecutionDate", "Reason"] {
        schema["properties"]["status"]["properties"][time]["nullable"] = json!(true);
    }
    // Kubernetes 1.20 takes an empty default for null, and refuses it.
    let reason = &mut schema["properties"]["status"]["properties"]["Reason"];
    reason.as_object_mut().map(|reason| reason.remove("default"));
    made
}

/// Prints that definition as YAML, to be appended to the others or applied alone.
pub fn coreos_yaml() -> String {
    yaml_document(&coreos_definition())
}

fn yaml_document(definition: &Value) -> String {
    "---\n".to_owned() + &serde_saphyr::to_string(definition).expect("JSON can be written as YAML")
}

fn build_definition(derived: &CustomResourceDefinition, rules: ValidationRules) -> Value {
    let mut made = serde_json::to_value(derived).expect("a definition can be written as JSON");
    made["metadata"]["annotations"] = json!({ SCHEMA_ANNOTATION: SCHEMA.to_string() });
    made["metadata"]["labels"] = json!({ "app.kubernetes.io/name": "lifeboat" });
    let schema = &mut made["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    tidy::tidy_schema(schema);
    let spec = &mut schema["properties"]["spec"];
    match derived.spec.names.kind.as_str() {
        "EtcdRestore" => require_schedule_or_full_spec(spec),
        "ClusterEtcdBackupSchedule" => omit_cluster_identity(spec),
        _ => {}
    }
    match (rules, derived.spec.names.kind.as_str()) {
        (ValidationRules::Cel, "EtcdBackup") => {
            add_immutable_rule(spec, "spec is immutable: create a new EtcdBackup");
        }
        (ValidationRules::Cel, "EtcdRestore") => {
            let target = &mut spec["properties"]["target"];
            add_immutable_rule(target, "spec.target is immutable: create a new EtcdRestore");
        }
        _ => {}
    }
    made
}

/// Adds the rule that only a restore with a schedule may omit its store and its target.
fn require_schedule_or_full_spec(spec: &mut Value) {
    let complete = json!({ "required": ["name", "cluster"] });
    spec["anyOf"] = json!([
        {
            "required": ["source", "target"],
            "properties": {
                "source": { "properties": { "store": complete } },
                "target": { "properties": { "statefulSet": complete } },
            },
        },
        { "required": ["scheduleName"] },
    ]);
}

/// Removes the fields of a schedule's template that each selected StatefulSet supplies.
fn omit_cluster_identity(spec: &mut Value) {
    let backup = &mut spec["properties"]["template"]["properties"]["spec"];
    backup["required"] = json!(["storeName"]);
    let cluster = &mut backup["properties"]["cluster"];
    cluster["description"] = json!("How to connect to each StatefulSet.");
    omit_fields(cluster, &["name", "endpoints", "service"]);
    omit_fields(&mut cluster["properties"]["statefulSet"], &["name"]);
}

/// Removes fields from an object's schema, and makes the others optional.
fn omit_fields(schema: &mut Value, fields: &[&str]) {
    let object = "an object's schema has properties";
    schema.as_object_mut().expect(object).retain(|key, _| key != "required" && key != "oneOf");
    let properties = schema["properties"].as_object_mut().expect(object);
    properties.retain(|name, _| !fields.contains(&name.as_str()));
}

/// Adds the rule that a part of a spec cannot be changed.
fn add_immutable_rule(part: &mut Value, message: &str) {
    part["x-kubernetes-validations"] = json!([{ "rule": "self == oldSelf", "message": message }]);
}

#[cfg(test)]
mod tests;
