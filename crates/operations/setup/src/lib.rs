//! `lifeboat init`: protects the etcd that runs on this host.
//!
//! ```text
//!   host ───────────────▶ LocalEtcd ───┐
//!   cluster ────────────▶ LiveCluster ─┼─▶ config ─▶ Settings ─▶ SetupPlan ─▶ apply ─▶ first_backup, first_drill
//!   join ───────────────▶ cluster name ┘                             └──────▶ sheet
//! ```
//!
//! The service and the recovery sheet are derived from the config file, whether it was just
//! generated or already existed. A second run therefore finds nothing to change.
//!
//! [`ConfigCheck`] tests a config file, in the sandbox of the service if that uses the file.
//!
//! **Invariants:** an existing config file or key is never replaced. Planning changes nothing. A
//! setup that fails is undone, except for a new key, which stored backups may already need.

mod apply;
mod authentication;
mod change;
mod check;
mod cluster;
mod config;
mod credentials;
mod error;
mod first_backup;
mod first_drill;
mod host;
mod import;
mod include;
mod join;
mod key;
mod local_repository;
mod plan;
mod policy;
mod sandbox;
mod service;
mod sheet;
mod warning;

use settings::DEFAULT_FILE as CONFIG_FILE;

pub use change::{Change, FileContent};
pub use check::{
    ConfigCheck, HookResult, load_inside_service, notify_as_service, probe_inside_service,
};
pub use credentials::list_store_variables;
pub use error::SetupError;
pub use first_drill::FirstDrill;
pub use import::{ImportOutcome, SnapshotImport};
pub use plan::{SetupPlan, SetupRequest};
pub use policy::{BackupPolicy, PolicyRequest};
pub use service::UNIT;
pub use sheet::location::add_options;
pub use warning::SetupWarning;

/// The private key, unless only public keys were given.
pub const KEY_FILE: &str = "/etc/lifeboat/key.txt";

/// The recovery sheet, which cannot be generated while etcd is down.
pub const SHEET_FILE: &str = "/etc/lifeboat/recovery-sheet.txt";

const WRITER_KEY_FILE: &str = "/etc/lifeboat/writer-key.txt";

const PASSWORD_FILE: &str = "/etc/lifeboat/etcd-password";
