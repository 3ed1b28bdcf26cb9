//! The jobs that the command line, the daemon and the operator have in common.
//!
//! | job | entry point |
//! | --- | --- |
//! | rekey | [`rewrite::rekey_cluster`] |
//! | verify | [`verify::VerifyRequest`] |
//! | capture | [`capture::keep_capturing`] restarts [`history::capture::capture`] as needed |
//! | backup | [`backup::run()`], with [`configured_source`] and [`settings::backup_options`] |
//! | prune | [`repository::prune::PrunePlan`] |
//!
//! [`Failure`] classifies their errors for metrics and conditions. [`limits`], [`starts`] and
//! [`http`] support a process that runs jobs unattended.
//!
//! **Invariant:** the number of threads does not depend on the number of clusters. Captures share
//! a few, so a capture must not block its thread.

pub mod capture;
mod failure;
#[cfg(target_env = "gnu")]
mod heap;
pub mod http;
pub mod known;
pub mod limits;
pub mod rewrite;
pub mod scrape;
pub mod starts;
mod unattended;
pub mod verify;
mod volume;
pub mod watched;

pub use failure::{Failure, FailureReason, join_hint};
pub use unattended::{apart, lease_terms, plain_command};
pub use volume::{configured_source, configured_volume};
