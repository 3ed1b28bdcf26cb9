//! A person is asked, and may press Ctrl-C at any time.

use super::progress_view::ProgressView;
use crate::{
    context::CommandContext,
    interrupt::Interrupt,
    report::{Exit, Failure},
};
use recover::{Fleet, Journal, RecoveryPlan, RecoveryRun};
use std::{
    io::{self, BufRead, IsTerminal},
    sync::mpsc,
    time::Duration,
};

/// How soon a signal is noticed while a person is asked.
const SIGNAL_TICK: Duration = Duration::from_millis(100);

/// Asks a person to type the cluster's name before `what` is done.
pub(super) fn confirm_by_name(
    plan: &RecoveryPlan,
    what: &str,
    yes: bool,
    interrupt: &Interrupt,
) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    let refused = |why: &str| {
        Failure::new(
            Exit::Refused,
            why,
            "type the cluster name at the prompt, or pass --yes; nothing was stopped",
        )
    };
    if !io::stdin().is_terminal() {
        return Err(refused("cannot prompt for confirmation: standard input is not a terminal"));
    }
    crate::stderr::clear_live_table();
    stderr_text!("\nTo {what}, type the cluster name ({}): ", plan.spec.cluster);
    let typed = read_typed_line(interrupt)?;
    match typed.trim() == plan.spec.cluster {
        true => Ok(()),
        false => Err(refused("the input does not match the cluster name")),
    }
}

/// Asks the hosts whether the run can be continued here, and then `more`. Another machine may have taken it over or ended it, or
/// another run may have followed it.
pub(super) fn check_run_on_hosts<T>(
    context: &CommandContext,
    plan: &RecoveryPlan,
    journal: &Journal,
    patience: Duration,
    interrupt: &Interrupt,
    more: impl AsyncFnOnce(&RecoveryRun<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let view = ProgressView::new(&plan.spec);
    unless_interrupted(context, interrupt, async {
        let fleet = Fleet::new(&plan.spec, view.watcher())?.with_patience(patience);
        let run = RecoveryRun { plan, journal, fleet: &fleet };
        run.refuse_if_elsewhere().await?;
        run.refuse_if_overtaken().await?;
        more(&run).await
    })
}

/// Reads a line from standard input, unless a signal comes first.
fn read_typed_line(interrupt: &Interrupt) -> Result<String, Failure> {
    let (sender, typed) = mpsc::channel();
    std::thread::spawn(move || {
        let mut line = String::new();
        let read = io::stdin().lock().read_line(&mut line).map(|_| line);
        // After a signal, nobody waits for the line any more.
        let _ = sender.send(read);
    });
    loop {
        match typed.recv_timeout(SIGNAL_TICK) {
            Ok(line) => return Ok(line?),
            Err(_) if interrupt.is_requested() => {
                stderr_line!("");
                return Err(stopped_before_begin());
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => return Ok(String::new()),
        }
    }
}

/// The failure for a signal that came before anything was changed.
fn stopped_before_begin() -> Failure {
    Failure::new(
        Exit::Interrupted,
        "interrupted; nothing was changed",
        "run the same command again when you are ready",
    )
}

/// Runs the future until it ends or a signal comes.
pub(super) fn unless_interrupted<T>(
    context: &CommandContext,
    interrupt: &Interrupt,
    future: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    context.block_on(async {
        tokio::select! {
            biased;
            () = interrupt.wait() => Err(stopped_before_begin()),
            result = future => result,
        }
    })
}
