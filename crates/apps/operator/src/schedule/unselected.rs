//! Withdraws the verdicts of a schedule whose labels no longer match this operator's selector.
//!
//! Another operator that selects it replaces them. If there is none, it must not look protected.

use super::{
    ready::{PROTECTED, READY},
    recording::RECORDING,
};
use crate::{
    api::EtcdBackupSchedule,
    conditions::{self, ConditionStatus},
    context::{OperatorContext, write_status},
};
use jiff::Timestamp;
use kube::{Resource, ResourceExt, runtime::watcher::Event};
use std::sync::Arc;

const REASON: &str = "NoOperator";

/// Returns the handler of watch events. A watch reports such a schedule as deleted.
pub(super) fn handle_events(
    context: Arc<OperatorContext>,
) -> impl Fn(&Event<EtcdBackupSchedule>) + Send + 'static {
    move |event| {
        if let Event::Delete(schedule) = event
            && !context.settings.selector.is_empty()
        {
            tokio::spawn(withdraw_verdicts(context.clone(), schedule.clone()));
        }
    }
}

async fn withdraw_verdicts(context: Arc<OperatorContext>, schedule: EtcdBackupSchedule) {
    let mut status = schedule.status.clone().unwrap_or_default();
    let text = format!(
        "the labels no longer match the operator with the selector {:?}, and no other operator has taken over; correct them, or start an operator that selects them",
        context.settings.selector
    );
    let generation = schedule.meta().generation;
    for type_ in [READY, PROTECTED, RECORDING] {
        if conditions::get(&status.conditions, type_).is_some() {
            let unknown = ConditionStatus::Unknown;
            let now = Timestamp::now();
            conditions::set(&mut status.conditions, type_, unknown, REASON, &text, generation, now);
        }
    }
    status.attention = Some(REASON.to_owned());
    // This fails for a schedule that was really deleted.
    if write_status(&context.client, &schedule, &status).await.is_ok() {
        tracing::info!(schedule = schedule.name_any(), "no longer selected by this operator");
    }
}
