//! [`Rotation`]: attempts at several servers, with at most one unanswered attempt at each.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use lock_core::kit::Backoff;
use tokio::time::{Instant, sleep_until};

/// Starts an attempt at one server after another, without end.
///
/// A silent server may be dead, so the next attempt starts after a pause whether or not the last has ended. It may also
/// be slow, so its attempt continues, and it gets no other meanwhile.
pub(super) struct Rotation<'a, T> {
    /// The servers without a running attempt, in the order of their turns.
    idle: VecDeque<&'a str>,
    running: FuturesUnordered<BoxFuture<'a, (&'a str, T)>>,
    pauses: Backoff,
    next_start: Instant,
}

impl<'a, T> Rotation<'a, T> {
    pub(super) fn new(servers: Vec<&'a str>, pauses: Backoff) -> Rotation<'a, T> {
        Rotation { idle: servers.into(), running: FuturesUnordered::new(), pauses, next_start: Instant::now() }
    }

    /// Returns the server and the outcome of the next attempt that ends.
    pub(super) async fn next<F>(&mut self, attempt: impl Fn(&'a str) -> F) -> (&'a str, T)
    where
        F: Future<Output = T> + Send + 'a,
    {
        loop {
            if Instant::now() >= self.next_start
                && let Some(server) = self.idle.pop_front()
            {
                let outcome = attempt(server);
                self.running.push(Box::pin(async move { (server, outcome.await) }));
                self.next_start = Instant::now() + self.pauses.next_jittered();
            }
            tokio::select! {
                biased;
                Some((server, outcome)) = self.running.next() => {
                    self.idle.push_back(server);
                    return (server, outcome);
                }
                () = sleep_until(self.next_start), if !self.idle.is_empty() => {}
            }
        }
    }

    /// Lets the next attempt start at once.
    pub(super) fn skip_pause(&mut self) {
        self.next_start = Instant::now();
    }

    pub(super) fn has_unanswered(&self) -> bool {
        !self.running.is_empty()
    }
}

/// The pauses between attempts to open a session. With their jitter, they give every server a turn within `limit`.
pub(super) fn opening_pauses(servers: usize, limit: Duration) -> Backoff {
    const MAX_PAUSE: Duration = Duration::from_secs(1);
    let pause = MAX_PAUSE.min(limit.div_f64(2.0 * servers as f64));
    Backoff::new(pause, pause)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::{sleep, timeout};

    use super::*;

    const PAUSE: Duration = Duration::from_secs(1);

    /// Returns the servers that are asked within 30 pauses, if each takes that many pauses to fail.
    async fn asked(pauses_of: impl Fn(&str) -> u32) -> String {
        let asked = RefCell::new(String::new());
        let attempt = |server| {
            asked.borrow_mut().push_str(server);
            sleep(PAUSE * pauses_of(server))
        };
        let mut rotation = Rotation::new(vec!["a", "b", "c"], Backoff::new(PAUSE, PAUSE));
        let rotating = async {
            loop {
                rotation.next(attempt).await;
            }
        };
        _ = timeout(PAUSE * 30, rotating).await;
        asked.take()
    }

    #[tokio::test(start_paused = true)]
    async fn slow_servers_get_one_attempt_each() {
        assert_eq!(asked(|_| 100).await, "abc");
    }

    #[tokio::test(start_paused = true)]
    async fn silent_server_does_not_delay_attempts_at_the_others() {
        let asked = asked(|server| if server == "a" { 100 } else { 0 }).await;
        assert!(asked.starts_with("abcb"), "{asked}");
        assert_eq!(asked.matches('a').count(), 1, "{asked}");
        assert!((20..=31).contains(&asked.len()), "{asked}");
    }
}
