//! `lifeboat serve`: schedules, retention, verification, hooks, metrics and health, from one YAML file.
//!
//! ```text
//!   settings ▶ serve ──┬─▶ runner, one per cluster ──▶ Jobs (backup, verify, prune) ──▶ stores
//!                      │        │ schedule says when       │ LiveJobs calls the `jobs` crate
//!                      │        ▼
//!                      │     Board ──▶ monitor ──▶ hooks ──▶ commands, webhooks
//!                      │        ▼          └─────▶ heartbeats
//!                      └─▶ http: metrics, /status
//! ```
//!
//! * Runs of one cluster into one repository never overlap. A store or cluster that fails, or does not answer, holds up
//!   nobody else.
//! * What must hold for two daemons of one cluster is the store's to guarantee ([`repository::lease`]), not this crate's.
//! * Settings that are wrong change nothing: a running daemon keeps what it has.

pub mod board;
pub mod console;
pub mod hooks;
pub mod http;
pub mod jobs;
mod logs;
pub mod metrics;
mod monitor;
pub mod runner;
mod serve;
mod tls;

pub use logs::start_logging;
pub use serve::{DaemonSignal, ServeError, Signals, serve};
pub use tls::TlsError;
