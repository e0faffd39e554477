//! Exponential backoff.
//!
//! `backon` would save only a few lines, and its jitter would change the pace of every retry.

use std::time::Duration;

use crate::types::random;

/// Delays that double up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    /// Starts with `first`. If the two conflict, `max` wins.
    pub fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { next: first.min(max), max }
    }

    /// For a server that is short of connections, where each attempt may take one that a holder needs.
    pub(crate) fn slow() -> Backoff {
        Backoff::new(Duration::from_millis(250), Duration::from_secs(4))
    }

    /// Returns the next delay.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next;
        self.next = delay.saturating_mul(2).min(self.max);
        delay
    }

    /// Returns the next delay plus up to half as much again, so that clients that failed together retry apart.
    pub fn next_jittered(&mut self) -> Duration {
        let delay = self.next_delay();
        delay.saturating_add((delay / 512).saturating_mul(u32::from(random::bits128() as u8)))
    }
}

impl Default for Backoff {
    /// From 10 ms to one second.
    fn default() -> Backoff {
        Backoff::new(Duration::from_millis(10), Duration::from_secs(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_adds_less_than_half() {
        let (mut plain, mut jittered) = (Backoff::default(), Backoff::default());
        for _ in 0..100 {
            let delay = plain.next_delay();
            assert!((delay..delay * 3 / 2).contains(&jittered.next_jittered()));
        }
        assert_eq!(plain.next_delay(), Duration::from_secs(1));
    }
}
