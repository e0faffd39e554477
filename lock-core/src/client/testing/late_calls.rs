//! [`LateCalls`]: delayed and duplicated calls.

use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Sleep;

use crate::support::runtime;

/// Delayed and duplicated calls, which run even if their caller is gone.
#[derive(Debug, Default)]
pub(super) struct LateCalls {
    /// The number of unfinished calls.
    count: watch::Sender<usize>,
}

impl LateCalls {
    /// Makes this call after a while; the reply is discarded.
    pub(super) fn spawn_after(&self, time: Duration, call: impl Future<Output: Send> + Send + 'static) {
        self.count.send_modify(|count| *count += 1);
        let count = self.count.clone();
        tokio::spawn(async move {
            sleep(time).await;
            let _ = call.await;
            count.send_modify(|count| *count -= 1);
        });
    }

    /// Waits until all have ended.
    pub(super) async fn end(&self) {
        let ended = self.count.subscribe().wait_for(|count| *count == 0).await.map(drop);
        ended.expect("BUG: `self` owns the sender");
    }
}

/// Sleeps on the engine's timers. A call may outlive its caller's runtime, whose timers would then panic.
pub(super) fn sleep(time: Duration) -> Sleep {
    let runtime = runtime::for_engine().ok();
    let _inside = runtime.as_ref().map(Handle::enter);
    tokio::time::sleep(time)
}
