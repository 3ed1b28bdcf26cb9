//! The asynchronous runtime that all blocking code of a command shares, so that a connection stays
//! usable from one step to the next.
//!
//! It has no worker thread: a thread that waits also drives the connections. Handing each message
//! of a snapshot to another thread would cost more than it saves.
//!
//! It is never shut down: a name server or a file system may block one of its threads forever.

use std::{panic::resume_unwind, pin::Pin, sync::LazyLock, thread};
use tokio::runtime::{Builder, Runtime};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(build);

fn build() -> Runtime {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime needs only a file descriptor")
}

/// Runs `future` on this thread until it ends. Several threads may do that at once.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut output = None;
    run(Box::pin(async { output = Some(future.await) }));
    output.expect("the future has ended")
}

/// Not generic, so that the scheduler is compiled once instead of for each caller.
fn run(future: Pin<Box<dyn Future<Output = ()> + '_>>) {
    RUNTIME.block_on(future);
}

/// Like [`block_on`], for blocking code that a future may have called. The shared runtime is then
/// stalled, so the work gets one of its own, and its connections end with it.
pub fn block_on_nested<T: Send>(work: impl AsyncFnOnce() -> T + Send) -> T {
    let run = || {
        let runtime = build();
        let output = runtime.block_on(work());
        runtime.shutdown_background();
        output
    };
    thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|panic| resume_unwind(panic))
}
