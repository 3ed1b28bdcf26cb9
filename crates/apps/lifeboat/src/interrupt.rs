//! Ctrl-C, SIGTERM and SIGHUP (a session that was dropped): a command that writes stops at the next safe point and removes what it began.

use crate::{context::block_on, report::Failure};
use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGTERM},
    iterator::Signals,
};
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::Notify;

/// Whether the user wants the command to stop.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interrupt {
    requested: Arc<AtomicBool>,
    notify: Arc<Notify>,
}

impl Interrupt {
    /// Begins to listen for the signals. From now on the first one no longer ends the process by itself, but the second
    /// does.
    pub(crate) fn watch() -> io::Result<Self> {
        let this = Self::default();
        let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP])?;
        let watched = this.clone();
        // A thread of its own, because the runtime may be blocked when the second signal comes.
        std::thread::spawn(move || {
            for _ in signals.forever() {
                if watched.requested.swap(true, Ordering::Relaxed) {
                    std::process::exit(crate::report::Exit::Interrupted.code().into());
                }
                watched.notify.notify_one();
            }
        });
        Ok(this)
    }

    /// Whether a signal has come.
    pub(crate) fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Relaxed)
    }

    /// Waits until a signal comes.
    pub(crate) async fn wait(&self) {
        self.notify.notified().await;
    }

    /// Does work that leaves nothing behind when it is dropped, unless a signal comes first.
    pub(crate) async fn cut_short<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            () = self.wait() => Err(Failure::interrupted()),
            done = work => done,
        }
    }
}

/// Runs `work` to its end, or until a signal comes if signals are watched.
pub(crate) fn block_on_unless<T>(
    interrupt: Option<&Interrupt>,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    match interrupt {
        Some(interrupt) => block_on(interrupt.cut_short(work)),
        None => block_on(work),
    }
}
