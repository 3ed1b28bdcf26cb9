//! Turns the verdicts on the board into alarms and heartbeats.

mod alarms;
mod heartbeats;

pub(crate) use alarms::DeliveredAlarms;

use crate::runner::RunnerContext;
use heartbeats::Heartbeats;
use settings::Settings;
use std::{sync::Arc, time::Duration};
use tokio::task::JoinHandle;

/// The time between two looks at the board, which make no request.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The monitor of one version of the settings. It stops when it is dropped.
pub(crate) struct Monitor(JoinHandle<()>);

impl Monitor {
    /// It starts from the delivered alarms, and so repeats what a restart or a reload has cut off.
    pub(crate) fn start(
        settings: &Settings,
        shared: Arc<RunnerContext>,
        delivered: Arc<DeliveredAlarms>,
    ) -> Self {
        let mut heartbeats = Heartbeats::of(settings);
        let mut open = delivered.get();
        Self(tokio::spawn(async move {
            let RunnerContext { board, clock, hooks, .. } = &*shared;
            loop {
                if hooks.wants_alarms() {
                    let messages = open.update(board.list_protection(), clock.now());
                    if !messages.is_empty() {
                        delivered.set(&delivered.get().with_unconfirmed(&open));
                    }
                    for message in messages {
                        hooks.tell(&message);
                    }
                    if !hooks.has_pending_alarms() {
                        delivered.set(&open);
                    }
                }
                heartbeats.call_due(board, clock.now());
                clock.sleep(LOOK_EVERY).await;
            }
        }))
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.0.abort();
    }
}
