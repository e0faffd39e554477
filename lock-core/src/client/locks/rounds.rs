//! [`Rounds`]: calls for many names, as many at a time as the store serves promptly.
//!
//! No fixed number suits every store. One that batches answers 128 calls in a round trip. One with a few connections
//! or a rate limit queues them, so that the last ones time out, and the handle's other callers wait behind them.
//!
//! A round's *spread*, the time from its first answer to its last, tells them apart. It is the time that calls have
//! waited for each other, and does not depend on the distance to the server.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::support::erased;

/// Even one connection, 200 ms from its server, answers this many calls within the default timeout.
const SAFE_SIZE: usize = 8;
/// Rounds up to this size only have to stay clear of timeouts. Far from the server, names that need more calls than
/// others cause a wide spread too, which must not slow a report to a crawl.
const SMALL_SIZE: usize = 16;
const MAX_SMALL_SPREAD: Duration = Duration::from_secs(2);
/// Larger rounds must hardly delay other callers.
const MAX_SIZE: usize = 128;
const MAX_LARGE_SPREAD: Duration = Duration::from_millis(200);

/// Makes a call for each of many names, in rounds of concurrent calls.
#[derive(Debug)]
pub struct Rounds<'a, N> {
    names: &'a [N],
    size: RoundSize,
}

impl<'a, N: Sync> Rounds<'a, N> {
    /// Prepares the rounds, and calls nothing yet.
    pub fn of(names: &'a [N]) -> Rounds<'a, N> {
        Rounds { names, size: RoundSize::starting_at(SAFE_SIZE) }
    }

    /// Makes the calls for the next names, and returns those names with their outputs, in order. Returns `None` if no
    /// name is left.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the names of its round are skipped.
    pub fn call_next<'r, T, F>(&'r mut self, mut call: impl FnMut(&'a N) -> F) -> BoxFuture<'r, Option<Vec<(&'a N, T)>>>
    where
        T: Send + 'r,
        F: Future<Output = T> + Send + 'r,
    {
        let (names, later) = self.names.split_at(self.size.get().min(self.names.len()));
        self.names = later;
        let calls = erased::join_all(names.iter().map(|name| call(name).map(|output| (output, Instant::now()))));
        let size = &mut self.size;
        Box::pin(async move {
            let (outputs, times): (Vec<T>, Vec<Instant>) = calls.await.into_iter().unzip();
            let first = times.iter().min()?;
            size.adjust(first.elapsed());
            Some(names.iter().zip(outputs).collect())
        })
    }
}

/// The number of calls in the next round.
#[derive(Debug)]
pub(super) struct RoundSize {
    size: usize,
    /// It falls after a round that was too large. Otherwise every other round would hit a server's rate limit again.
    largest: usize,
}

impl RoundSize {
    pub(super) fn starting_at(size: usize) -> RoundSize {
        RoundSize { size, largest: MAX_SIZE }
    }

    pub(super) fn get(&self) -> usize {
        self.size
    }

    /// Notes the spread of a round. The size doubles if twice that spread would be tolerable.
    pub(super) fn adjust(&mut self, spread: Duration) {
        if spread > max_spread(self.size) {
            self.largest = (self.size / 2).max(SAFE_SIZE);
        } else if 2 * spread <= max_spread(2 * self.size) {
            self.size *= 2;
        }
        self.size = self.size.min(self.largest);
    }
}

fn max_spread(size: usize) -> Duration {
    if size <= SMALL_SIZE { MAX_SMALL_SPREAD } else { MAX_LARGE_SPREAD }
}
