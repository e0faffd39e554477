//! [`ReleaseWait`]: lets the release of a dropped guard finish before the thread, or the process, goes on.

use std::time::{Duration, Instant};

use tokio::runtime::Handle;

use crate::contract::Claim;
use crate::types::{Clock, LossReason};

/// The longest wait. After it, the release continues in the background.
const TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_micros(250);

/// Waits, when dropped, until the store has answered the releases of these claims. It must be dropped after
/// their guards.
#[derive(Debug)]
pub(super) struct ReleaseWait(pub(super) Vec<Claim>);

impl Drop for ReleaseWait {
    fn drop(&mut self) {
        // A runtime's thread must not block, and may be the one that has to send the release.
        if Handle::try_current().is_ok() {
            return;
        }
        let (started, now) = (Instant::now(), Clock::system().now());
        for claim in self.0.iter().filter(|claim| claim.loss_at(now) == Some(LossReason::Released)) {
            while !claim.is_settled() && started.elapsed() < TIMEOUT {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
    }
}

// It only reads atomic flags of its claims, so a guard is as unwind safe as what it wraps.
impl std::panic::UnwindSafe for ReleaseWait {}
impl std::panic::RefUnwindSafe for ReleaseWait {}
