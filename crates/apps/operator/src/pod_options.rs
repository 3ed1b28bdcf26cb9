//! Adds the user's labels, annotations and pull Secrets to every pod that the operator starts.

use crate::{api::JobOptions, context::OperatorContext, failure::Failure};
use k8s_openapi::api::core::v1::{LocalObjectReference, PodTemplateSpec};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// Keys by which the operator and Kubernetes' controllers find their pods.
const RESERVED_PREFIXES: [&str; 2] = ["lifeboat.dev/", "batch.kubernetes.io/"];
const RESERVED_KEYS: [&str; 4] =
    ["app.kubernetes.io/name", "job-name", "controller-uid", "pod-template-hash"];

/// Completes the pod template of a Job or Deployment in the namespace of `owner`.
pub(crate) async fn apply(
    context: &OperatorContext,
    owner: &impl ResourceExt,
    options: Option<&JobOptions>,
    template: &mut PodTemplateSpec,
) -> Result<(), Failure> {
    let defaults = JobOptions::default();
    let options = options.unwrap_or(&defaults);
    let pull_secrets = match options.image.is_none() && options.image_pull_secrets.is_empty() {
        true => find_default_pull_secrets(context, owner).await?,
        false => options.image_pull_secrets.iter().map(|secret| secret.name.clone()).collect(),
    };
    merge(template, options, pull_secrets);
    Ok(())
}

/// The pull Secrets of the operator's image that exist in the namespace. A pod that names any pull
/// Secret, even a missing one, no longer inherits those of its ServiceAccount.
async fn find_default_pull_secrets(
    context: &OperatorContext,
    owner: &impl ResourceExt,
) -> Result<Vec<String>, Failure> {
    let namespace = owner.namespace().unwrap_or_default();
    let mut found = Vec::new();
    for name in &context.settings.image_pull_secrets {
        match context.find_secret(&namespace, name).await {
            Ok(Some(_)) => found.push(name.clone()),
            Ok(None) => {}
            Err(kube::Error::Api(status)) if status.code == 403 => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(found)
}

fn merge(template: &mut PodTemplateSpec, options: &JobOptions, pull_secrets: Vec<String>) {
    let metadata = template.metadata.get_or_insert_default();
    add_unreserved(&mut metadata.labels, &options.pod_labels);
    add_unreserved(&mut metadata.annotations, &options.pod_annotations);
    for name in pull_secrets {
        let all = template.spec.get_or_insert_default().image_pull_secrets.get_or_insert_default();
        if all.iter().all(|secret| secret.name != name) {
            all.push(LocalObjectReference { name });
        }
    }
}

fn add_unreserved(to: &mut Option<BTreeMap<String, String>>, wanted: &BTreeMap<String, String>) {
    for (key, value) in wanted {
        let is_reserved = RESERVED_KEYS.contains(&key.as_str())
            || RESERVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        if !is_reserved {
            to.get_or_insert_default().insert(key.clone(), value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn options_are_added_but_reserved_keys_are_not() {
        let mut expected = json!({
            "metadata": { "labels": { "app.kubernetes.io/name": "lifeboat" } },
            "spec": { "containers": [], "imagePullSecrets": [{ "name": "etcd" }] },
        });
        let mut template: PodTemplateSpec = from_value(expected.clone()).unwrap();
        merge(&mut template, &JobOptions::default(), Vec::new());
        assert_eq!(json!(template), expected);

        let options = json!({
            "podLabels": {
                "team": "a", "app.kubernetes.io/name": "x", "lifeboat.dev/capture": "x",
                "job-name": "x", "batch.kubernetes.io/controller-uid": "x",
            },
            "podAnnotations": { "linkerd.io/inject": "disabled", "lifeboat.dev/run": "x" },
        });
        merge(&mut template, &from_value(options).unwrap(), vec!["own".into(), "etcd".into()]);
        expected["metadata"]["labels"]["team"] = json!("a");
        expected["metadata"]["annotations"] = json!({ "linkerd.io/inject": "disabled" });
        expected["spec"]["imagePullSecrets"] = json!([{ "name": "etcd" }, { "name": "own" }]);
        assert_eq!(json!(template), expected);
    }
}
