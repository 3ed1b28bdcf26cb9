//! `lifeboat init`: protects the etcd that runs on this host.
//!
//! ```text
//!   request, config file ─┐
//!   host, cluster ────────┼─▶ Draft ─▶ SetupPlan ─▶ apply ─▶ first_backup, first_drill
//!   repositories ─────────┘                └──────▶ sheet
//! ```
//!
//! The draft is the config file that the host should have: a new one, or the existing one with the
//! request applied. The service and the recovery sheet are derived from it, and the plan has
//! whatever differs from the host. A second run therefore finds nothing to change.
//!
//! [`ConfigCheck`] tests a config file, in the sandbox of the service if that uses the file.
//!
//! **Invariants:** a setting that the request does not name stays as it is. Planning changes
//! nothing. A change that deletes backups, or gives up a repository or a private key, is a
//! [`KnownLoss`](advice::KnownLoss). A setup that fails is undone, except for a new key, which
//! stored backups may already need.

mod apply;
mod authentication;
mod change;
mod check;
mod cluster;
mod config;
mod connect;
mod credentials;
mod draft;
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
mod removal;
mod repositories;
mod request;
mod sandbox;
mod service;
mod service_user;
mod sheet;
mod warning;

use settings::DEFAULT_FILE as CONFIG_FILE;

pub use apply::SheetState;
pub use change::{Change, FileContent, Step};
pub use check::{
    ConfigCheck, HookResult, load_inside_service, notify_as_service, probe_inside_service,
};
pub use credentials::list_store_variables;
pub use error::SetupError;
pub use first_drill::FirstDrill;
pub use import::{ImportOutcome, SnapshotImport};
pub use key::lacks_key_file;
pub use plan::SetupPlan;
pub use policy::{BackupPolicy, PolicyRequest};
pub use removal::Removal;
pub use repositories::has_repository;
pub use request::SetupRequest;
pub use service::UNIT;
pub use sheet::location::add_options;
pub use warning::SetupWarning;

/// The private key, unless only public keys were given.
pub const KEY_FILE: &str = "/etc/lifeboat/key.txt";

/// The recovery sheet, which cannot be generated while etcd is down.
pub const SHEET_FILE: &str = "/etc/lifeboat/recovery-sheet.txt";

const WRITER_KEY_FILE: &str = "/etc/lifeboat/writer-key.txt";

const PASSWORD_FILE: &str = "/etc/lifeboat/etcd-password";
