//! What threads ask a [`Validity`].

use std::time::Duration;

use crate::block_on::block_on;
use crate::locks::Validity;
use crate::runtime;
use crate::types::LossReason;

impl Validity {
    /// Blocks the thread for `time`, or until the lease is lost. Use it to pause blocking work, or in a
    /// thread that must react to the loss. Like [`std::thread::sleep`], it must not be used in async code.
    ///
    /// # Errors
    ///
    /// Returns the reason as soon as the lease is lost.
    pub fn sleep_blocking(&self, time: Duration) -> Result<(), LossReason> {
        let Ok(background) = runtime::background() else {
            std::thread::sleep(time);
            return self.check();
        };
        let _inside = background.enter();
        // The timer must be created inside the runtime.
        block_on(async { tokio::time::timeout(time, self.lost()).await }).map_or_else(|_| self.check(), Err)
    }
}
