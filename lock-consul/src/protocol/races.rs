//! [`Races`]: the retries of a compare-and-swap that other clients keep winning.

use std::time::Duration;

use lock_core::{Error, ErrorKind, LockName, Result, random};
use tokio::time::Instant;

/// A call gives up only after both this many attempts and this time.
const MIN_ATTEMPTS: u32 = 8;
const MIN_TIME: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// The lost races of one call.
pub(crate) struct Races {
    lost: u32,
    started: Instant,
    attempt_started: Instant,
}

impl Races {
    pub(crate) fn new() -> Races {
        Races { lost: 0, started: Instant::now(), attempt_started: Instant::now() }
    }

    /// Pauses for a random time so that the losers do not collide again, or fails with a retryable error.
    pub(crate) async fn lost(&mut self, name: &LockName) -> Result<()> {
        self.lost += 1;
        if self.lost >= MIN_ATTEMPTS && self.started.elapsed() >= MIN_TIME {
            let text = format!("too many clients are changing the semaphore \"{name}\" at once; try again");
            return Err(Error::refused(ErrorKind::Unavailable, text));
        }
        let longest = (self.attempt_started.elapsed() * self.lost).min(MAX_PAUSE);
        tokio::time::sleep(longest * u32::from(random::bits128() as u8) / 256).await;
        self.attempt_started = Instant::now();
        Ok(())
    }
}
