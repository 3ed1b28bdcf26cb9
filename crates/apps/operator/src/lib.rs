//! Backups and restores of etcd as Kubernetes objects.
//!
//! ```text
//!   object ─▶ decide: a pure function ─▶ act: a backup, a Job, a patch ─▶ status, conditions, events
//! ```
//!
//! * [`api`] has the objects, [`crds`] their definitions and the reference page.
//! * [`backup`], [`schedule`], [`store`] and [`restore`] are the controllers, [`compat`] the one for objects of the CoreOS operator.
//!   [`run`](mod@run) starts them where this operator leads ([`lease`]).
//! * `fleet` creates the stores and schedules that the cluster-scoped kinds select.
//! * [`checks`] runs the restore drills and the verification of a schedule.
//! * [`volume`] is what the pods of a restore do. It knows nothing of Kubernetes.
//! * [`secrets`] and [`files`] turn Secrets into what the libraries take; [`limits`] is what objects may use of the operator.

pub mod api;
pub mod crds;

mod admission;
mod attempt;
pub mod backup;
mod cache;
mod captures;
pub mod checks;
mod client;
pub mod cluster;
pub mod compat;
pub mod conditions;
pub mod context;
pub mod controller;
mod decode;
pub mod error;
pub mod failure;
mod fair_queue;
pub mod files;
mod fleet;
mod help;
mod http;
mod job;
pub mod lease;
pub mod limits;
pub mod metrics;
mod mounts;
mod names;
mod pod_options;
mod pods;
pub mod restore;
pub mod run;
pub mod schedule;
pub mod secrets;
mod security;
pub mod store;
pub mod volume;
pub mod watch_failures;

pub use client::{create_client, process_identity};
