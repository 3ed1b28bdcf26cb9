//! The asynchronous runtime that all blocking code of a command shares.
//!
//! Its worker drives connections and timers at all times. So a connection stays usable from one
//! step to the next, also across a prompt, and any number of threads can wait at once.
//!
//! It is never shut down: a name server or a file system may block one of its threads forever.

use std::{pin::Pin, sync::LazyLock};
use tokio::runtime::{Builder, Runtime};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    runtime.expect("a runtime needs only a thread and a file descriptor")
});

/// Runs `future` on this thread until it ends. Blocking code that a future calls may use this too,
/// if that future is also run by this function.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut output = None;
    run(Box::pin(async { output = Some(future.await) }));
    output.expect("the future has ended")
}

/// Not generic, so that the scheduler is compiled once instead of for each caller.
fn run(future: Pin<Box<dyn Future<Output = ()> + '_>>) {
    tokio::task::block_in_place(|| RUNTIME.block_on(future));
}
