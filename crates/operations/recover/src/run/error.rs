//! Why a run stopped, and what to do next.

use crate::{
    build::BuildError,
    claim::{HELD, RunElsewhere},
    journal::JournalError,
    replace::{DENIED, ReplaceError},
    spec_changes::SpecChanged,
    text::indent_lines,
};
use advice::{Advice, Explain, FailureKind, advise};
use etcd_schema::ClusterId;
use hosts::{facts::RunClaim, ssh::HostError};
use std::io;

/// Why a run stopped. Completed steps stay complete, and the next attempt continues after them.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum RunError {
    /// A rollback would split the cluster.
    #[error("{} joined after this run, and would keep serving the new data", members.join(", "))]
    Joined {
        /// Their names.
        members: Vec<String>,
    },
    /// A member does not start with its new data.
    #[error("{label}: etcd has exited: {cause}")]
    Exited {
        /// The member.
        label: String,
        /// The error in its log.
        cause: String,
    },
    /// At least one host has failed.
    #[error("{step}: {}", join_failures(failures))]
    Hosts { step: String, failures: Vec<HostError> },
    /// The new cluster differs from what was built.
    #[error("the new cluster failed verification:{}", indent_lines(faults))]
    Cluster { faults: Vec<String> },
    /// The cluster has not made a change that it was asked for.
    #[error("{step}:{}", indent_lines(why))]
    Member { step: String, why: Vec<String> },
    /// A file to be sent cannot be written on this machine.
    #[error("cannot write to {}", path.display())]
    Write { path: std::path::PathBuf, source: io::Error },
    /// The journal cannot be read or written.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The built data cannot be read back.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// The files of the members do not give the state that was asked for.
    #[error(transparent)]
    MemberData(#[from] Box<data_dir::OfflineError>),
    /// The Kubernetes encryption configuration cannot be loaded.
    #[error(transparent)]
    EncryptionConfig(#[from] kube_encryption::ConfigError),
    /// The member's data cannot be restored, and the run was rolled back.
    #[error(transparent)]
    SourceUnusable(Box<Self>),
    /// The fetched data is older than the backup, and the run was rolled back.
    #[error(transparent)]
    SourceBehind(Box<crate::MemberDataError>),
    /// The fetched data has losses that are not accepted, and the run was rolled back.
    #[error(transparent)]
    SourceIncomplete(advice::LossRefused),
    /// `latest` no longer means the planned point. [`give_up`](super::RecoveryRun::give_up) ends
    /// the run.
    #[error("run {run} is outdated: {why}")]
    PointOutdated { run: String, why: String },
    /// The members that the run leaves out have come back since the plan.
    #[error("{0}")]
    Split(String),
    /// A dry run that must copy nothing cannot query this host.
    #[error("the check would copy lifeboat to {host}")]
    AgentNotProvided {
        /// The host's name or address.
        host: String,
    },
    /// The member cannot be replaced.
    #[error(transparent)]
    Replace(#[from] ReplaceError),
    /// The new cluster could not be verified.
    #[error(
        "the backup has authentication enabled, but no etcd user is configured; nothing was stopped"
    )]
    NoEtcdUser,
    /// The run must end first.
    #[error("run {run}, which {}, is unfinished", describe_purpose(replaces.as_deref()))]
    Unfinished { run: String, replaces: Option<String> },
    /// The rollback must end first.
    #[error("run {run} is being rolled back")]
    RollingBack { run: String },
    /// The run cannot be rolled back.
    #[error("run {run} {how}")]
    Committed { run: String, how: String, replaces: Option<String> },
    /// The run cannot be committed. `followed` is the earlier run whose data is in place.
    #[error("run {run} {how}")]
    RolledBack { run: String, how: String, followed: Option<String> },
    /// The run cannot be resumed with this cluster file.
    #[error(transparent)]
    SpecChanged(#[from] SpecChanged),
    /// The replacement cannot be resumed.
    #[error("the cluster membership has changed since run {run} started")]
    MembershipChanged { run: String },
    /// A later run has replaced the data of this one.
    #[error("{}: the current data is not from this run, although this run moved the old data aside: {}", hosts.join(", "), describe_later_runs(later))]
    Overtaken {
        hosts: Vec<String>,
        /// The runs that have put the data there, as far as the hosts know.
        later: Vec<RunClaim>,
        /// Whether one of these runs is final.
        is_final: bool,
    },
    /// Another run has put its data on the hosts since this one was planned.
    #[error("{}: another run has replaced the data since run {run} started: {}", hosts.join(", "), join_claims(later))]
    Stale { run: String, hosts: Vec<String>, later: Vec<RunClaim> },
    /// The run was continued or ended by another machine.
    #[error("run {run} {how}")]
    Elsewhere { run: String, how: RunElsewhere },
    /// After a rollback, the new cluster still answers.
    #[error("{}: the NEW cluster, {cluster_id}, is still serving, although the old data is back in place", members.join(", "))]
    StillNew { members: Vec<String>, cluster_id: ClusterId },
    /// After a rollback, a member has other data than the run had kept.
    #[error(
        "the run was rolled back, but etcd does not have the old data:{}",
        indent_lines(faults)
    )]
    NotOldData { faults: Vec<String> },
    /// The API server did not suspend the jobs.
    #[error("cannot suspend the CronJobs and Jobs, so the controllers were not started: {cause}")]
    NotSuspended { cause: String },
    /// There is no place for the sockets of ssh's shared connections.
    #[error("cannot create a directory in /tmp for SSH control sockets")]
    Connections(#[source] io::Error),
}

impl RunError {
    /// Whether another run was faster, and holds a host or has put its data there.
    pub fn is_preempted(&self) -> bool {
        match self {
            Self::Hosts { failures, .. } => {
                failures.iter().any(|failure| failure.exit_code() == Some(HELD))
            }
            Self::Stale { .. } => true,
            _ => false,
        }
    }

    /// Whether a file was damaged during the transfer, even when it was sent again.
    pub fn is_damaged_in_transit(&self) -> bool {
        let Self::Hosts { failures, .. } = self else { return false };
        failures.iter().any(|failure| matches!(failure, HostError::Damaged { .. }))
    }
}

impl Explain for RunError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Journal(error) => error.kind(),
            Self::Build(error) => error.kind(),
            Self::MemberData(error) => error.kind(),
            Self::EncryptionConfig(error) => error.kind(),
            Self::Cluster { .. } | Self::Exited { .. } | Self::NotOldData { .. } => {
                FailureKind::Damaged
            }
            Self::SourceUnusable(error) => error.kind(),
            Self::SourceIncomplete(error) => error.kind(),
            Self::SourceBehind(_) | Self::AgentNotProvided { .. } => FailureKind::Refused,
            Self::Replace(error) => error.kind(),
            Self::Overtaken { .. }
            | Self::Elsewhere { .. }
            | Self::Joined { .. }
            | Self::NoEtcdUser
            | Self::PointOutdated { .. }
            | Self::Split(_)
            | Self::Unfinished { .. }
            | Self::RollingBack { .. }
            | Self::Committed { .. }
            | Self::RolledBack { .. }
            | Self::SpecChanged(_)
            | Self::MembershipChanged { .. } => FailureKind::Refused,
            _ if self.is_preempted() => FailureKind::Refused,
            Self::Hosts { failures, .. } if failures.iter().any(HostError::is_unreachable) => {
                FailureKind::ClusterUnreachable
            }
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Hosts { failures, .. } => {
                failures.first().map_or(Advice::NONE, HostError::advice)
            }
            Self::Joined { .. } => advise!("first run `lifeboat recover rollback` on their hosts, or stop etcd there"),
            Self::Exited { .. } => advise!(
                "fix the cause, then run the same command to resume; `lifeboat recover rollback` \
                 undoes the run"
            ),
            Self::Cluster { .. } => advise!(
                "check the etcd logs on the hosts; `lifeboat recover run` verifies again, \
                 `lifeboat recover rollback` restores the old cluster"
            ),
            Self::Member { .. } => advise!(
                "check the etcd logs on the hosts; run the same command to resume, or `lifeboat \
                 recover rollback` to undo the reversible steps"
            ),
            Self::NotSuspended { .. } => advise!("to try again, run the same command; to let the jobs run, add `--suspend-jobs=false`"),
            Self::Write { .. } => advise!("check the directory's permissions and free disk space"),
            Self::Journal(error) => error.advice(),
            Self::Build(error) => error.advice(),
            Self::MemberData(error) => error.advice(),
            Self::EncryptionConfig(error) => error.advice(),
            Self::SourceUnusable(error) => error.advice(),
            Self::SourceIncomplete(error) => error.advice(),
            Self::SourceBehind(_) => advise!("restore the backup, or name the member"),
            Self::AgentNotProvided { .. } => advise!("use an ordinary dry run"),
            Self::Replace(error) => error.advice(),
            Self::PointOutdated { .. } => advise!(
                "no data was replaced; repeat the command that started the run, to restore the latest point"
            ),
            Self::Split(_) => advise!(
                "no data was replaced; run `lifeboat recover rollback`, or stop etcd on those hosts and repeat the command"
            ),
            Self::NoEtcdUser => advise!(DENIED),
            Self::Unfinished { .. } => advise!("resume that run, or roll it back"),
            Self::RollingBack { run } => advise!("finish the rollback: `lifeboat recover rollback {}`").about(run),
            Self::Committed { replaces: None, .. } => advise!(
                "the old data is still on the hosts; to move it back manually, see docs/recover/steps.md"
            ),
            Self::Committed { replaces: Some(member), .. } => advise!(
                "a removed member cannot rejoin an etcd cluster, so its old data is unusable; to \
                 replace {} again, run `lifeboat recover replace`"
            )
            .about(member),
            Self::RolledBack { followed: Some(run), .. } => advise!("the earlier run {} is in place: `lifeboat recover commit {}` commits it").about(run),
Self::RolledBack { .. } => {
advise!("there is nothing to commit: the old data is in place")
            }
            Self::SpecChanged(changed) => advise!(
                "nothing was changed; to resume, revert the cluster file; to use the changed file, \
                 run `lifeboat recover rollback {}` and start again"
            ).about(&changed.run),
            Self::MembershipChanged { run } => advise!("run `lifeboat recover rollback {}`, then start again").about(run),
            Self::Overtaken { is_final: true, .. } => advise!(
                "nothing was changed, and no action is needed: the later run was committed, so \
                 this run is closed. Its old data is still on the hosts; to move it back \
                 manually, see docs/recover/steps.md"
            ),
            Self::Overtaken { .. } => advise!(
                "nothing was changed; roll back the later run first, on the machine that \
                 started it (if that machine is unavailable, use `lifeboat recover adopt`); to \
                 list past runs on a host: `ls -d DATA-DIR.lifeboat-* DATA-DIR/*.lifeboat-*`"
            ),
            Self::Elsewhere { how: RunElsewhere::TakenBack { .. }, .. } => {
                advise!("nothing was changed; `lifeboat recover run` or `replace` starts a new run")
            }
            Self::Elsewhere { how: RunElsewhere::Committed { .. }, .. } => advise!(
                "nothing was changed, and the run is complete; `lifeboat recover run` or `replace` starts a new run"
            ),
            Self::Elsewhere { how: RunElsewhere::TakenOver { .. }, run } => advise!(
                "nothing was changed; finish the run on that machine, or adopt it again on this \
                 one: `lifeboat recover adopt {}`"
            )
            .about(run),
            Self::Stale { run, .. } => advise!(
                "nothing was changed; this run's plan is out of date. Roll the run back, then start again: `lifeboat recover rollback {}`"
            )
            .about(run),
            Self::StillNew { .. } => advise!(
                "an etcd process is running outside its service: stop it manually (`pgrep -a etcd`), then run the same command again"
            ),
            Self::NotOldData { .. } => advise!(
                "check whether etcd's start script empties or replaces the data directory, or selects \
                 another one; then run `lifeboat doctor` on that host"
            ),
            Self::Connections(_) => advise!("check the permissions and free disk space of /tmp"),
        }
    }
}

fn describe_later_runs(later: &[RunClaim]) -> String {
    match later {
        [] => "it was replaced by a later run or manually".to_owned(),
        later => {
            format!("it was replaced by a later run: {}", join_claims(later))
        }
    }
}

fn join_claims(claims: &[RunClaim]) -> String {
    let texts: Vec<_> = claims.iter().map(ToString::to_string).collect();
    texts.join("; ")
}

fn join_failures(failures: &[HostError]) -> String {
    let texts: Vec<_> = failures.iter().map(ToString::to_string).collect();
    if texts.len() == 1 { texts.concat() } else { indent_lines(&texts) }
}

fn describe_purpose(replaces: Option<&str>) -> String {
    replaces.map_or("recovers the whole cluster".to_owned(), |member| format!("replaces {member}"))
}
