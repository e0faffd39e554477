//! [`Canary`]: measures stalls of a real server, which the kernel's counters can miss on a virtual machine.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use lock_core::kit::locked;
use lock_core::{LockStore, Locks};
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_millis(250);
/// A cycle that takes longer than this is a stall.
const MAX_CYCLE_TIME: Duration = Duration::from_millis(500);

/// Takes and releases a free lock over and over, on a deployment that has neither faults nor other clients.
#[derive(Default)]
pub(crate) struct Canary {
    last_stall: Mutex<Option<Instant>>,
}

impl Canary {
    pub(crate) async fn run(&self, store: Arc<dyn LockStore>, is_over: impl Fn() -> bool) {
        let locks = Locks::builder_of(store).build();
        while !is_over() {
            let mut cycle = pin!(async {
                // Only the time matters here. The seeds report errors.
                if let Ok(Some(guard)) = locks.lock("canary").try_acquire().await {
                    let _ = guard.release().await;
                }
            });
            while timeout(MAX_CYCLE_TIME, &mut cycle).await.is_err() {
                *locked(&self.last_stall) = Some(Instant::now());
            }
            sleep(INTERVAL).await;
        }
        locks.close().await;
    }

    pub(crate) fn has_stalled_since(&self, time: Instant) -> bool {
        *locked(&self.last_stall) >= Some(time)
    }
}
