//! [`wait_for`]: waits for a future on the caller's thread.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use tokio::runtime::Handle;

use crate::support::block_on::block_on;
use crate::support::runtime;
use crate::types::{Error, Result};

/// Waits for `future` on this thread, with the timers and connections of the background runtime, because the caller's
/// runtime may be idle meanwhile.
///
/// # Errors
///
/// Those of the future; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) on a thread that must not
/// wait. Then the future was not polled.
pub(super) fn wait_for<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    let background = runtime::background()?;
    let wait = || {
        // Entered until the future is dropped, since it may hand a call in flight to the runtime.
        let _inside = background.enter();
        block_on(future)
    };
    match Handle::try_current() {
        Err(_) => wait(),
        Ok(_) => in_place(wait).unwrap_or_else(|| Err(refusal())),
    }
}

/// Runs `wait` after the other tasks of this thread were moved to another one; `None` if they
/// cannot be moved. On a thread without tasks, such as one of `spawn_blocking`, it only runs it.
fn in_place<T>(wait: impl FnOnce() -> T) -> Option<T> {
    let mut started = false;
    // Tokio reports only by a panic that the tasks cannot be moved. The panic is printed, and is fatal with
    // `panic = "abort"`.
    let waited = catch_unwind(AssertUnwindSafe(|| {
        tokio::task::block_in_place(|| {
            started = true;
            wait()
        })
    }));
    match waited {
        Ok(output) => Some(output),
        Err(_) if !started => None,
        Err(panic) => resume_unwind(panic),
    }
}

fn refusal() -> Error {
    Error::invalid_config(
        "a blocking call would stall the async runtime on this thread; use the async API, or call it inside \
         tokio::task::spawn_blocking",
    )
}
