//! [`Retry`]: exponential backoff between attempts of an idempotent call.

use std::time::Duration;

use super::validity::Validity;
use crate::internal::Backoff;
use crate::runtime;
use crate::types::{Clock, Error, Moment, Result};

/// Decides whether a call is tried again, and when.
pub(crate) struct Retry<'a> {
    clock: &'a Clock,
    lease: Option<&'a Validity>,
    deadline: Option<Moment>,
    backoff: Backoff,
}

impl<'a> Retry<'a> {
    /// Retries until `lease`, if there is one, is lost.
    pub(crate) fn new(clock: &'a Clock, lease: Option<&'a Validity>) -> Retry<'a> {
        Retry { clock, lease, deadline: None, backoff: Backoff::default() }
    }

    /// Also stops once `timeout` has passed.
    pub(crate) fn timeout(self, timeout: Duration) -> Retry<'a> {
        Retry { deadline: Some(self.clock.now().after(timeout)), ..self }
    }

    /// Sleeps until the next attempt is due. Fails with the loss of the lease, or with `error` after the timeout.
    pub(crate) async fn back_off(&mut self, error: Error) -> Result<()> {
        if let Some(lease) = self.lease {
            lease.require()?;
        }
        let now = self.clock.now();
        if self.deadline.is_some_and(|deadline| now >= deadline) {
            return Err(error);
        }
        let next_attempt = now.after(self.backoff.next_delay());
        runtime::on_any_runtime(self.clock.sleep_until(next_attempt)).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ErrorKind;

    #[tokio::test(start_paused = true)]
    async fn delays_double_up_to_a_second_and_the_timeout_returns_the_error() {
        let (clock, _) = Clock::for_tests();
        let (mut retry, mut delays) = (Retry::new(&clock, None).timeout(Duration::from_secs(3)), Vec::new());
        let error = loop {
            let started = clock.now();
            match retry.back_off(Error::refused(ErrorKind::Unavailable, "down")).await {
                Ok(()) => delays.push(clock.now().since(started).as_millis()),
                Err(error) => break error,
            }
        };
        assert_eq!(delays, [10, 20, 40, 80, 160, 320, 640, 1_000, 1_000]);
        assert_eq!(error.kind(), ErrorKind::Unavailable);
    }
}
