//! Why a run stopped, and what to do next.

use crate::{
    build::BuildError,
    claim::{HELD, RunClaim, RunElsewhere},
    journal::JournalError,
    ssh::HostError,
    text::indent_lines,
};
use advice::{Advice, Explain, FailureKind, advise};
use etcd_schema::ClusterId;
use std::io;

/// Why a run stopped. Completed steps stay complete, and the next attempt continues after them.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum RunError {
    /// At least one host has failed.
    #[error("{step}: {}", join_failures(failures))]
    Hosts { step: String, failures: Vec<HostError> },
    /// The new cluster differs from what was built.
    #[error("the new cluster is not as it should be:{}", indent_lines(faults))]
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
    /// Hosts need data, but none were built.
    #[error("hosts need data, but none were built")]
    NothingBuilt,
    /// A later run has replaced the data of this one.
    #[error("{}: the data in place are not those of this run, though it has set older ones aside: {}", hosts.join(", "), describe_later_runs(later))]
    Overtaken {
        hosts: Vec<String>,
        /// The runs that have put the data there, as far as the hosts know.
        later: Vec<RunClaim>,
        /// Whether one of these runs is final.
        is_final: bool,
    },
    /// Another run has put its data on the hosts since this one was planned.
    #[error("{}: another run has put its data there since run {run} was begun: {}", hosts.join(", "), join_claims(later))]
    Stale { run: String, hosts: Vec<String>, later: Vec<RunClaim> },
    /// The run was continued or ended by another machine.
    #[error("run {run} {}", describe_elsewhere(how))]
    Elsewhere { run: String, how: RunElsewhere },
    /// After a rollback, the new cluster still answers.
    #[error("{}: the NEW cluster, {cluster_id}, serves there still, though the old data are back in place", members.join(", "))]
    StillNew { members: Vec<String>, cluster_id: ClusterId },
    /// There is no place for the sockets of ssh's shared connections.
    #[error("cannot make a folder in /tmp for ssh's connections")]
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

    /// Whether a host could not be reached.
    pub fn is_unreachable(&self) -> bool {
        let Self::Hosts { failures, .. } = self else { return false };
        failures.iter().any(|failure| {
            matches!(failure, HostError::Unreachable { .. } | HostError::Silent { .. })
        })
    }
}

impl Explain for RunError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Build(error) => error.kind(),
            Self::MemberData(error) => error.kind(),
            Self::Cluster { .. } => FailureKind::Damaged,
            Self::Overtaken { .. } | Self::Elsewhere { .. } => FailureKind::Refused,
            _ if self.is_preempted() => FailureKind::Refused,
            _ if self.is_unreachable() => FailureKind::ClusterUnreachable,
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Hosts { failures, .. } => {
                failures.first().map_or(Advice::NONE, HostError::advice)
            }
            Self::Cluster { .. } => advise!(
                "see etcd's logs on the hosts; `lifeboat recover run` asks again, `lifeboat recover rollback` brings the old cluster back"
            ),
            Self::Member { .. } => advise!(
                "see etcd's logs on the hosts; the same command goes on from there, `lifeboat recover rollback` takes back what can be taken back"
            ),
            Self::Write { .. } => advise!("check the folder's permissions and free space"),
            Self::Journal(error) => error.advice(),
            Self::Build(error) => error.advice(),
Self::MemberData(error) => error.advice(),
            Self::NothingBuilt => advise!("run the same command again"),
            Self::Overtaken { is_final: true, .. } => advise!(
                "nothing was changed, and nothing needs to be: that run was committed, so this one is over. Its old data are where they were set aside; docs/recover/steps.md says how to put them back by hand"
            ),
            Self::Overtaken { .. } => advise!(
                "nothing was changed. The later run is to be taken back first, on the machine that began it (if that is gone: `lifeboat recover adopt`); `ls -d DATA-DIR.lifeboat-* DATA-DIR/*.lifeboat-*` on a host tells which runs there were"
            ),
            Self::Elsewhere { how: RunElsewhere::TakenBack { .. }, .. } => {
                advise!("nothing was changed; `lifeboat recover run` or `replace` begins anew")
            }
            Self::Elsewhere { how: RunElsewhere::Committed { .. }, .. } => advise!(
                "nothing was changed; there is nothing left to do for it, and `lifeboat recover run` or `replace` begins anew"
            ),
            Self::Elsewhere { how: RunElsewhere::TakenOver { .. }, run } => advise!(
                "nothing was changed; finish it there, or take it back to this machine: `lifeboat recover adopt CLUSTER.yaml {}`"
            )
            .about(run),
            Self::Stale { run, .. } => advise!(
                "nothing was changed; what this run was to lose and to keep is not true any more. Take it back, and begin anew: `lifeboat recover rollback {}`"
            )
            .about(run),
            Self::StillNew { .. } => advise!(
                "an etcd runs there that its service does not know of: stop it by hand (`pgrep -a etcd`), and run the same command again"
            ),
            Self::Connections(_) => advise!("make room in /tmp, or let yourself write there"),
        }
    }
}

fn describe_elsewhere(how: &RunElsewhere) -> String {
    let (what, description) = match how {
        RunElsewhere::TakenBack { description, .. } => ("was taken back", description),
        RunElsewhere::Committed { description } => ("was committed", description),
        RunElsewhere::TakenOver { description } => ("was taken over", description),
    };
    format!("{what}, {description}")
}

fn describe_later_runs(later: &[RunClaim]) -> String {
    match later {
        [] => "a later run, or somebody by hand, has put them there".to_owned(),
        later => {
            format!("a later run has put them there: {}", join_claims(later))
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
