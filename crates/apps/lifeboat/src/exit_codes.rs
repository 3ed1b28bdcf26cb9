//! How a command ends: Lifeboat's own exit codes, or those of the etcd tool whose place it takes.
//!
//! etcd's tools have few, and they say less than Lifeboat's own:
//!
//! ```text
//!   0    done; also when `endpoint hashkv` finds members that differ
//!   1    failed
//!   2    user or password refused, except by `snapshot save`
//!   4    no such --write-out; `cluster-health` found no members
//!   5    `snapshot save` failed; `cluster-health` found a member that is not healthy
//!   128  a file's name or a certificate is missing
//! ```

use crate::{
    context::connection::HalfIdentity,
    live::{UnansweredEndpoints, is_refused_login},
    report::{Exit, Failure},
};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use etcd_live::LiveError;
use snapshot::SaveError;
use std::process::ExitCode;

const FAILED: u8 = 1;
const NOT_LET_IN: u8 = 2;
const UNKNOWN_FORMAT: u8 = 4;
const NO_MEMBERS: u8 = 4;
const NOT_SAVED: u8 = 5;
const NOT_HEALTHY: u8 = 5;
const BAD_ARGUMENTS: u8 = 128;

/// Whose exit codes a command ends with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitCodes {
    /// Lifeboat's own, which `docs/reference/commands.md` lists.
    Lifeboat,
    /// Those of `etcdctl snapshot save`.
    SnapshotSave,
    /// Those of `etcdctl cluster-health`.
    ClusterHealth,
    /// Those of `etcdctl endpoint hashkv`, which compares nothing.
    HashKv,
    /// Those of all other commands of etcd's tools.
    EtcdTool,
}

impl ExitCodes {
    /// Prints why the command failed, and returns its exit code.
    pub(crate) fn report(self, failure: &Failure) -> ExitCode {
        failure.print();
        ExitCode::from(self.code_of(failure))
    }

    /// The exit code of a command that has done its work, but printed a warning.
    pub(crate) fn of_warning(self) -> ExitCode {
        ExitCode::from(match self {
            Self::Lifeboat => Exit::Attention.code(),
            Self::SnapshotSave => NOT_SAVED,
            Self::ClusterHealth => NOT_HEALTHY,
            Self::HashKv | Self::EtcdTool => FAILED,
        })
    }

    fn code_of(self, failure: &Failure) -> u8 {
        match (self, failure.exit) {
            (Self::Lifeboat, exit) | (_, exit @ Exit::Interrupted) => exit.code(),
            _ if is_about_certificates(failure) => BAD_ARGUMENTS,
            (Self::SnapshotSave, _) => NOT_SAVED,
            (Self::ClusterHealth, Exit::Refused) => NOT_HEALTHY,
            (Self::ClusterHealth, _) => NO_MEMBERS,
            (Self::HashKv, Exit::Damaged) => 0,
            (Self::HashKv | Self::EtcdTool, _) if is_about_login(failure) => NOT_LET_IN,
            (Self::HashKv | Self::EtcdTool, _) => FAILED,
        }
    }
}

fn is_about_certificates(failure: &Failure) -> bool {
    failure.error.is::<HalfIdentity>()
        || matches!(find_live_error(failure), Some(LiveError::Setup(_)))
}

fn is_about_login(failure: &Failure) -> bool {
    match failure.error.downcast_ref::<UnansweredEndpoints>() {
        Some(unanswered) => unanswered.is_about_login,
        None => find_live_error(failure).is_some_and(is_refused_login),
    }
}

/// The error of the connection to etcd, if that is why the command failed.
fn find_live_error(failure: &Failure) -> Option<&LiveError> {
    match failure.error.downcast_ref() {
        Some(SaveError::Live(error)) => Some(error),
        _ => failure.error.downcast_ref(),
    }
}

/// The exit code of etcd's tools for a command line that is wrong, or asks for help.
pub(crate) fn etcd_code_of_usage(error: &clap::Error) -> u8 {
    let argument = match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(argument)) => argument.as_str(),
        _ => "",
    };
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => 0,
        ErrorKind::MissingRequiredArgument => BAD_ARGUMENTS,
        ErrorKind::UnknownArgument if !argument.starts_with('-') => BAD_ARGUMENTS,
        ErrorKind::InvalidValue if argument.starts_with("--write-out") => UNKNOWN_FORMAT,
        _ => FAILED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcds_tools_have_one_code_for_many_reasons() {
        let damaged = Failure::damaged("damaged", "");
        assert_eq!(ExitCodes::Lifeboat.code_of(&damaged), 3);
        assert_eq!(ExitCodes::EtcdTool.code_of(&damaged), FAILED);
        assert_eq!(ExitCodes::SnapshotSave.code_of(&damaged), NOT_SAVED);
        assert_eq!(ExitCodes::HashKv.code_of(&damaged), 0);
        let degraded = Failure::new(Exit::Refused, "cluster is degraded", "");
        assert_eq!(ExitCodes::ClusterHealth.code_of(&degraded), NOT_HEALTHY);
        assert_eq!(ExitCodes::ClusterHealth.code_of(&Failure::interrupted()), 130);
    }
}
