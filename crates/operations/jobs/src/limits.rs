//! Keeps a long-running process within its limits on threads, open files and memory.
//!
//! The shipped systemd unit allows 256 threads. Their number does not grow with cores or clusters:
//!
//! | threads | at most |
//! | --- | --- |
//! | the main runtime and its blocking pool | 4 + 64 |
//! | history captures and their blocking pools | 3 + 96 |
//! | each running backup, verification or drill | about 10 |
//! | each stalled backup: about four per unresponsive repository | about 10 |
//!
//! A blocking task that waits for another one in its pool can deadlock a full pool. Such work must
//! run through [`apart`](crate::apart), or be limited to fewer tasks than the pool has
//! threads.

use advice::{Advice, advise};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use settings::Settings;
use std::{io, sync::OnceLock};
use tokio::runtime::{Builder, Runtime};

const WORKER_THREADS_MAX: usize = 4;
const BLOCKING_THREADS_MAX: usize = 64;

/// Two watches, the journal, and an upload or a spool file.
const FILES_PER_CAPTURE: usize = 4;
const FILES_PER_BACKUP: usize = 16;
const FILES_PER_PROCESS: usize = 32;

/// The limit on open files before it was raised.
static INHERITED_FILE_LIMIT: OnceLock<Rlimit> = OnceLock::new();

/// Builds the runtime of a long-running process, and raises its soft limit on open files to the
/// hard limit.
pub fn prepare_runtime() -> io::Result<Runtime> {
    let inherited = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: inherited.maximum, ..inherited };
    if raised != inherited && setrlimit(Resource::Nofile, raised).is_ok() {
        INHERITED_FILE_LIMIT.get_or_init(|| inherited);
    }
    #[cfg(target_env = "gnu")]
    crate::heap::limit_arenas();
    let runtime = Builder::new_multi_thread()
        .thread_name(status::VERSION_THREAD)
        .worker_threads(count_cores().min(WORKER_THREADS_MAX))
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .enable_all()
        .build()?;
    #[cfg(target_env = "gnu")]
    runtime.spawn(crate::heap::trim_periodically());
    Ok(runtime)
}

pub(crate) fn count_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs a child with the original limit. Under a high one, programs that use `select` can fail,
/// and those that close every possible descriptor are slow.
#[expect(unsafe_code, reason = "the limit must change between fork and exec")]
pub(crate) fn restore_file_limit(command: &mut tokio::process::Command) {
    let Some(&inherited) = INHERITED_FILE_LIMIT.get() else { return };
    let restore = move || {
        // This fails only if the hard limit was lowered since, and the command must still run.
        let _ = setrlimit(Resource::Nofile, inherited);
        Ok(())
    };
    // SAFETY: the closure makes one system call. It takes no lock and does not allocate.
    unsafe { command.pre_exec(restore) };
}

fn read_file_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

const RAISE_FILE_LIMIT: Advice =
    advise!("raise the hard limit on open files (LimitNOFILE= in a systemd unit), then restart");

/// Logs a warning if the settings need more open files than the process may have.
pub fn warn_if_file_limit_is_low(settings: &Settings) {
    let captures: usize =
        settings.clusters.iter().map(|cluster| cluster.history_repositories().len()).sum();
    let backups = settings.parallel_backups.min(settings.clusters.len());
    let needed = FILES_PER_PROCESS + captures * FILES_PER_CAPTURE + backups * FILES_PER_BACKUP;
    let limit = read_file_limit();
    if limit < needed as u64 {
        tracing::warn!(
            help = settings::in_settings(&RAISE_FILE_LIMIT),
            "the limit of {limit} open files is too low: these settings need about {needed}"
        );
    }
}

/// If an error or panic message shows that a limit was reached, returns the message with that
/// limit named, and the advice that replaces the error's own.
///
/// It reads the text because storage and gRPC libraries keep only that of an OS error.
pub(crate) fn explain_limit(error: &str) -> Option<(String, Advice)> {
    let has_errno = |errno: rustix::io::Errno| {
        let code = errno.raw_os_error();
        error.contains(&format!("(os error {code})")) || error.contains(&format!("code: {code},"))
    };
    if has_errno(rustix::io::Errno::MFILE) {
        let text = format!("reached the limit of {} open files: {error}", read_file_limit());
        return Some((text, RAISE_FILE_LIMIT));
    }
    has_errno(rustix::io::Errno::AGAIN).then(|| {
        let advice = advise!(
            "raise the task limit (TasksMax= in a systemd unit, or `ulimit -u`)",
            "run fewer backups in parallel"
        );
        (format!("reached the limit on threads and processes: {error}"), advice)
    })
}

#[cfg(test)]
mod tests {
    use crate::Failure;
    use std::io::Error;

    #[test]
    fn a_thread_that_cannot_start_is_not_reported_as_a_bug() {
        let again = Error::from(rustix::io::Errno::AGAIN);
        let panic = format!("failed to spawn thread: {again:?}");
        for failure in [Failure::from(&again), Failure::of_caught(Box::new(panic))] {
            assert!(failure.with_hint().contains("TasksMax="), "{failure:?}");
        }
        assert!(Failure::of_caught(Box::new("a bug")).error.contains("internal error"));
    }
}
