//! The only judge of whether a cluster is protected.
//!
//! A cluster is protected if restoring `latest` now would give its data, except for the writes of
//! the last allowed interval.
//!
//! ```text
//!   repository ─▶ ClusterFacts ───┬─▶ Evidence ─┐
//!   etcd ───────▶ RunningCluster ─┘             ├─▶ judge ─▶ ClusterStatus ─▶ a writer's report
//!   settings, spec or reports ─▶ Expectations ──┤
//!   the time ───────────────────────────────────┘
//! ```
//!
//! `lifeboat status` and the console read and judge once. The daemon and the operator keep the
//! [`Evidence`], which is small, and judge it again as time passes without a store request. They
//! probe etcd in between, and store what only they know as a report, which every reader applies.
//!
//! The verdict is a list of [`Check`]s. Each needs positive evidence, and fails on a problem.
//!
//! To add a finding, add a [`FindingKind`], the check that it belongs to, and its rule: in
//! [`Evidence::new`] if it follows from stored data, in [`Evidence::on_this_host`] if it needs local
//! files, or in [`judge()`] if time alone can cause it. Front ends render every kind by its name,
//! so it reaches metrics, alerts, hooks and conditions without further code.
//!
//! **Invariant:** neither removing evidence nor adding a finding improves the verdict.
//! **Invariant:** it writes nothing and decrypts nothing.
//! **Invariant:** except for `daemon`, `host`, `recovery`, `runs`, `sheet` and the requests to etcd, the judgement is a pure function of the facts, the
//! expectations and the time.

mod authentication;
mod backups;
mod checks;
mod comparison;
mod daemon;
mod drills;
mod evidence;
mod expectations;
mod files;
mod history;
mod host;
mod judge;
mod keys;
mod lines;
mod read;
mod recovery;
mod report;
mod running;
mod runs;
mod sample;
mod search;
mod sheet;
mod writers;

#[cfg(test)]
mod tests;

pub use checks::{Check, CheckKind, CheckResult};
pub use comparison::BackupFailure;
pub use daemon::{VERSION_THREAD, find_outdated_daemon};
pub use drills::{DrillFacts, format_recovery_time};
pub use evidence::{ClusterFacts, Evidence, FactsReader, LiveCapture, read_facts};
pub use expectations::{Expectations, ExpectedHistory};
pub use host::digest_host_files;
pub use judge::judge;
pub use read::{StatusOptions, StatusSource, read_status};
pub use recovery::{report_obstacles, store_obstacles};
pub use report::{
    BackedUpCluster, ClusterStatus, Continuity, Finding, FindingKind, Lag, LastBackup, LastDrill,
    PointSource, RestorablePoint, Severity, StatusReport, UnconfiguredCluster,
};
pub use running::RunningCluster;
pub use runs::find_unfinished_run;
pub use search::{Search, search};
