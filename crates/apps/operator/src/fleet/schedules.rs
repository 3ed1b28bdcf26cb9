//! The EtcdBackupSchedules that a ClusterEtcdBackupSchedule stands for.

use super::{Parent, list_selected};
use crate::{
    api::{ClusterEtcdBackupSchedule, EtcdBackupSchedule, EtcdBackupScheduleSpec},
    context::OperatorContext,
    failure::Failure,
    run::watch_scopes,
};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::{ResourceExt, api::ObjectMeta};
use serde_json::json;

impl Parent for ClusterEtcdBackupSchedule {
    type Child = EtcdBackupSchedule;

    async fn list_wanted(&self, context: &OperatorContext) -> Result<Vec<Self::Child>, Failure> {
        let selector = &self.spec.selector;
        let labels = selector.match_labels.iter().flatten().count();
        if labels + selector.match_expressions.iter().flatten().count() == 0 {
            return Err(Failure::invalid(
                "spec.selector is empty, so it would select every StatefulSet",
                "add the labels of etcd's StatefulSets to spec.selector.matchLabels",
            ));
        }
        let mut wanted = Vec::new();
        for scope in watch_scopes(&context.settings) {
            for set in list_selected::<StatefulSet>(scope.api(&context.client), selector).await? {
                wanted.push(self.build_child(set)?);
            }
        }
        Ok(wanted)
    }
}

impl ClusterEtcdBackupSchedule {
    fn build_child(&self, set: ObjectMeta) -> Result<EtcdBackupSchedule, Failure> {
        let namespace = set.namespace.unwrap_or_default();
        let name = set.name.unwrap_or_default();
        let mut spec = json!(self.spec.schedule);
        let cluster = &mut spec["template"]["spec"]["cluster"];
        // The namespace keeps the name unique where BackupStores share a URL.
        cluster["name"] = json!(format!("{namespace}.{name}"));
        cluster["statefulSet"]["name"] = json!(name);
        let mut spec: EtcdBackupScheduleSpec = serde_json::from_value(spec).map_err(|error| {
            Failure::invalid(format!("the spec is invalid: {error}"), "correct it")
        })?;

        let cluster = &mut spec.template.spec.cluster;
        let tls = cluster.tls.as_mut().map(|tls| &mut tls.secret_name);
        for secret in tls.into_iter().chain(&mut cluster.auth_secret_name) {
            *secret = secret.replace("{name}", &name);
        }
        let mut schedule = EtcdBackupSchedule::new(&format!("{}-{name}", self.name_any()), spec);
        schedule.metadata.namespace = Some(namespace);
        Ok(schedule)
    }
}
