//! Whether each cluster is protected, judged from its repositories alone.
//!
//! ```text
//!   repository ─▶ ClusterFacts ─┐
//!   settings ───▶ Expectations ─┼─▶ judge ─▶ ClusterStatus ─▶ StatusReport
//!   the time ───────────────────┘
//! ```
//!
//! **Invariant:** it writes nothing, needs no private key and does not contact etcd.
//! **Invariant:** the judgement is a pure function of the facts, the expectations and the time.

mod backups;
mod drills;
mod expectations;
mod history;
mod judge;
mod read;
mod report;

#[cfg(test)]
mod tests;

pub use drills::DrillFacts;
pub use judge::ClusterFacts;
pub use read::{StatusOptions, StatusSource, read_facts, read_status};
pub use report::{
    ClusterStatus, Finding, FindingKind, LastBackup, LastDrill, PointSource, RestorablePoint,
    Severity, StatusReport, UnconfiguredCluster,
};
