use super::{
    controllers::{find_argo_application, is_automated, is_tracked},
    scripts::find_stop_hook,
};
use crate::restore::samples;
use serde_json::{from_value, json};

#[test]
fn argo_cd_is_recognised_by_each_tracking_method() {
    let tracked = |id| json!({ "annotations": { "argocd.argoproj.io/tracking-id": id } });
    let labelled = |manager| {
        json!({
            "labels": { "app.kubernetes.io/instance": "shop" },
            "managedFields": [{ "manager": manager }],
        })
    };
    for (metadata, expected) in [
        (tracked("shop:apps/StatefulSet:prod/etcd"), Some("shop")),
        (tracked("shop:milvus.io/Milvus:prod/milvus"), None),
        (labelled("argocd-controller"), Some("shop")),
        (labelled("helm"), None),
    ] {
        let set = from_value(json!({ "metadata": metadata })).unwrap();
        let found = find_argo_application(&set).filter(|_| is_tracked(&set, None));
        assert_eq!(found, expected, "{metadata}");
    }
}

#[test]
fn every_active_automated_application_is_an_obstacle() {
    for (automated, skips, expected) in [
        (json!({ "selfHeal": true }), "false", true),
        (json!({ "selfHeal": true }), "true", false),
        (json!({ "selfHeal": true, "enabled": false }), "false", false),
        (json!({ "selfHeal": false }), "false", true),
        (json!({}), "false", true),
        (json!(null), "false", false),
    ] {
        let application = json!({
            "metadata": { "annotations": { "argocd.argoproj.io/skip-reconcile": skips } },
            "spec": { "syncPolicy": { "automated": automated } },
        });
        assert_eq!(is_automated(&from_value(application).unwrap()), expected, "{automated}");
    }
}

#[test]
fn stop_hook_is_an_obstacle_if_it_may_change_the_data() {
    for (command, expected) in [
        (json!(["/bin/sh", "-c", "sleep 5"]), false),
        (json!(["/opt/bitnami/scripts/etcd/prestop.sh"]), false),
        (json!(["/scripts/prestop-hook.sh"]), true),
        (json!(["sh", "-ec", "etcdctl member remove $(id)"]), true),
        (json!(["sh", "-ec", "sync;/bin/rm -rf /var/run/etcd/*"]), true),
    ] {
        let pod = samples::pod_with_hook(0, &command);
        let template = pod.spec.as_ref().unwrap().containers[0].clone();
        let found = find_stop_hook(&samples::stateful_set(), &template, &[pod]);
        assert_eq!(found.is_some(), expected, "{command}");
    }
}

#[test]
fn adopted_release_is_tracked_if_the_application_lists_it() {
    for (namespace, expected) in [("prod", true), ("staging", false)] {
        let resources = json!([{ "kind": "StatefulSet", "name": "etcd", "namespace": namespace }]);
        let application = json!({ "metadata": {}, "status": { "resources": resources } });
        let application = from_value(application).unwrap();
        assert_eq!(is_tracked(&samples::stateful_set(), Some(&application)), expected);
    }
}
