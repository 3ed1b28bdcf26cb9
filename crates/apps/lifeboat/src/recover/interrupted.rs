//! What `recover` reports after Ctrl-C: whether etcd is stopped, and how to continue.

use super::next_commands::NextCommands;
use crate::report::{Exit, Failure};
use recover::{EtcdState, JournalError, RunState, RunStore};

/// Describes the `run` that a command was working on.
pub(super) fn describe_run(
    runs: &RunStore,
    run: &str,
    is_rollback: bool,
    next: &NextCommands,
) -> Result<Failure, JournalError> {
    let (plan, journal) = runs.open_run(run)?;
    let members = plan.hosts().into_iter().map(|host| host.label);
    let hosts = plan.replaced_member().map_or(Vec::from_iter(members).join(", "), str::to_owned);
    let source = plan.rescue.as_ref().map_or(&hosts, |rescue| &rescue.member);
    let mut state = match journal.read_etcd_state()? {
        EtcdState::Untouched => "the run has not stopped etcd".to_owned(),
        EtcdState::SourceStopped => format!("etcd may be stopped on {source}"),
        EtcdState::Stopped | EtcdState::StoppedAgain => format!("etcd is stopped on {hosts}"),
        EtcdState::Stopping
        | EtcdState::Starting
        | EtcdState::StoppingAgain
        | EtcdState::Restarting => format!("etcd may be stopped on {hosts}"),
        EtcdState::Started => format!("etcd was started on {hosts} with the new data"),
        EtcdState::Restarted => "etcd was started on the hosts that have old data".to_owned(),
    };
    let run_state = journal.run_state()?;
    let is_open = matches!(run_state, RunState::Unfinished | RunState::RollingBack);
    if is_open && journal.has_begun("stop-clients")? {
        state += ", and its clients may be stopped";
    }
    let help = match run_state {
        _ if is_rollback => format!("to continue the rollback, run `{}`", next.rollback(run)),
        RunState::Unfinished => next.after_stop(run),
        _ => "run the same command again when you are ready".to_owned(),
    };
    Ok(Failure::new(Exit::Interrupted, format!("interrupted; no data was lost; {state}"), help))
}
