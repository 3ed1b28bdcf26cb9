//! Commands and flags for what the data directory of a member still knows.

mod args;
mod backups;
mod log;
mod rancher;
mod repair;
mod report;
mod salvage;
mod unread_wal;

pub(crate) use args::{BaseArgs, HEADING, StateArgs};
pub(crate) use backups::{FileBackup, RepositoryBackups};
pub(crate) use log::LogArgs;
pub(crate) use repair::RepairArgs;
pub(crate) use report::{StateJson, print_first_findings, report_state};
pub(crate) use unread_wal::refuse_unread_wal;
