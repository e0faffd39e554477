//! Work that finishes even if its caller is dropped or not polled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::task::JoinHandle;

/// Runs `work` in a task of the current runtime. With a `started` flag, dropping the caller aborts the work until
/// the work has set that flag.
pub(super) async fn run_detached<T: Send + 'static>(
    action: &'static str,
    started: Option<Arc<AtomicBool>>,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let mut task = Task { handle: tokio::spawn(work), started };
    (&mut task.handle).await.unwrap_or_else(|_| {
        let text = format!("redis: the runtime shut down while {action}; the outcome is unknown");
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    })
}

struct Task<T> {
    handle: JoinHandle<T>,
    started: Option<Arc<AtomicBool>>,
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if self.started.as_ref().is_some_and(|started| !started.load(Ordering::Acquire)) {
            self.handle.abort();
        }
    }
}
