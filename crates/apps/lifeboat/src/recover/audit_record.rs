//! Describes a run for its audit record.

use super::rollback_note::{find_cluster_name, list_stores};
use crate::{audit_trail, context::CommandContext};
use recover::RecoveryPlan;

/// Starts the record of a recovery or a replacement.
pub(super) fn record_run(context: &CommandContext, plan: &RecoveryPlan) {
    let operation = if plan.replace.is_some() { "recover replace" } else { "recover run" };
    begin(operation, context, plan);
}

/// Starts the record of the rollback of either.
pub(super) fn record_rollback(context: &CommandContext, plan: &RecoveryPlan) {
    begin("recover rollback", context, plan);
}

fn begin(operation: &'static str, context: &CommandContext, plan: &RecoveryPlan) {
    let Some(cluster) = find_cluster_name(plan) else { return };
    let subject = format!("run {}: {}", plan.run, describe_data(plan));
    let context = context.clone();
    let plan = plan.clone();
    audit_trail::begin_with(operation, subject, move || {
        let stores = list_stores(&context, &plan, &cluster).into_iter();
        stores.map(|store| Ok((store?, cluster.clone()))).collect()
    });
}

fn describe_data(plan: &RecoveryPlan) -> String {
    match (&plan.replace, &plan.rescue, &plan.backup.name, plan.backup.revision) {
        (Some(replacement), ..) => format!("member {}", replacement.member),
        _ if plan.files_only => "host files".to_owned(),
        (_, Some(rescue), ..) => format!("data of member {}", rescue.member),
        (_, _, Some(name), Some(revision)) => format!("point {name}@{revision}"),
        (_, _, Some(name), None) => format!("point {name}"),
        (_, _, None, _) => "a snapshot file".to_owned(),
    }
}
