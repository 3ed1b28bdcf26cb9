//! The line of a plan that shows the last drill.

use crate::context::block_on;
use history::HistoryAccess;
use jiff::Timestamp;
use recover::RecoveryPlan;
use repository::drills::DrillCause;
use status::{DrillFacts, format_recovery_time};
use std::time::Duration;
use tokio::time::timeout;
use units::ago;

/// How long the reports may take.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The drills of a cluster, or none if they were not read in time.
pub(super) struct KnownDrills(Option<(DrillFacts, Option<f64>)>);

impl KnownDrills {
    pub(super) fn read(access: &HistoryAccess) -> Self {
        let HistoryAccess { repository, cluster, .. } = access;
        let read = async {
            let facts = DrillFacts::read(repository, cluster, Timestamp::now()).await;
            let recovery = facts.read_recovery_seconds(repository, cluster).await;
            (facts, recovery)
        };
        Self(block_on(async { Ok(timeout(TIMEOUT, read).await.ok()) }).unwrap_or_default())
    }

    pub(super) fn has_failed(&self) -> bool {
        self.0.as_ref().and_then(|(facts, _)| facts.last_drill()).is_some_and(|last| !last.passed)
    }

    pub(super) fn describe(&self, plan: &RecoveryPlan, now: Timestamp) -> String {
        let read =
            self.0.as_ref().filter(|(facts, _)| facts.last.is_some() || facts.error.is_none());
        let Some((facts, recovery)) = read else {
            return "unknown: the reports could not be read".to_owned();
        };
        let passed = facts.last_passed.map(|id| {
            let time = recovery.map(|it| format!(", recovery time {}", format_recovery_time(it)));
            format!("passed {}{}", ago(id.started, now), time.unwrap_or_default())
        });
        match (facts.last_drill().filter(|last| !last.passed), passed) {
            (Some(last), passed) => format!(
                "failed {} ({}); {}",
                ago(last.started, now),
                last.cause.map_or("cause unknown", DrillCause::summary),
                passed
                    .map_or("none has passed".to_owned(), |text| format!("an earlier one {text}"))
            ),
            (None, Some(passed)) => passed,
            (None, None) => {
                let cluster = plan.backup.cluster.as_deref().unwrap_or_default();
                let drill = advice::Verb::Drill.alone().and_quoted(&plan.repository_flags());
                let command =
                    crate::selection::selection().render(&drill.and(["--cluster", cluster]));
                format!("none yet; to test a restore: {command}")
            }
        }
    }
}
