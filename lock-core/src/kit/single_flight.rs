//! [`SingleFlight`]: shares one call among concurrent callers.
//!
//! This is a background task and a [`Notify`]. Tokio's `OnceCell` would cancel the call when its first caller is
//! dropped, and would keep the result for later callers. A `watch` channel would wake the callers in random order.

use std::sync::{Arc, Mutex, OnceLock};

use tokio::sync::Notify;

use crate::support::erased;
use crate::support::runtime;
use crate::types::sync::locked;
use crate::types::{Effect, Error, ErrorKind, Result};

/// Shares one call among concurrent callers: the first starts it, and the others wait for its result.
///
/// The call runs in the background, so a caller that is dropped, or whose runtime is idle, delays no other.
#[derive(Debug)]
pub struct SingleFlight<T> {
    in_flight: Arc<Slot<T>>,
}

type Slot<T> = Mutex<Option<Arc<Flight<T>>>>;

/// One call.
#[derive(Debug)]
struct Flight<T> {
    result: OnceLock<Result<T>>,
    ended: Notify,
}

/// Ends a flight when its task is dropped, which includes a panic and a cancellation.
struct Delivery<T> {
    slot: Arc<Slot<T>>,
    flight: Arc<Flight<T>>,
    result: Option<Result<T>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> SingleFlight<T> {
        SingleFlight { in_flight: Arc::default() }
    }
}

impl<T: Clone + Send + Sync + 'static> SingleFlight<T> {
    /// The result of the call in flight, or of `call` if there is none. A result that was delivered
    /// is not kept: the next caller starts another call.
    ///
    /// # Errors
    ///
    /// That of the call; [`Unavailable`](ErrorKind::Unavailable) if its task was cancelled.
    ///
    /// # Cancel safety
    ///
    /// The call continues.
    pub async fn run<F>(&self, call: impl FnOnce() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let flight = self.join(call)?;
        loop {
            // Registered before the check, so that no notification is missed.
            let ended = flight.ended.notified();
            if let Some(result) = flight.result.get() {
                return result.clone();
            }
            ended.await;
        }
    }

    fn join<F>(&self, call: impl FnOnce() -> F) -> Result<Arc<Flight<T>>>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let background = runtime::for_engine()?;
        let mut in_flight = locked(&self.in_flight);
        if let Some(flight) = &*in_flight {
            return Ok(flight.clone());
        }
        let call = call();
        let flight = Arc::new(Flight { result: OnceLock::new(), ended: Notify::new() });
        *in_flight = Some(flight.clone());
        // A runtime that is shutting down drops the task at once, and its delivery then locks the slot.
        drop(in_flight);
        let delivery = Delivery { slot: self.in_flight.clone(), flight: flight.clone(), result: None };
        erased::spawn(&background, Box::pin(delivery.deliver(call)));
        Ok(flight)
    }
}

impl<T> Delivery<T> {
    async fn deliver(mut self, call: impl Future<Output = Result<T>>) {
        self.result = Some(call.await);
    }
}

impl<T> Drop for Delivery<T> {
    fn drop(&mut self) {
        // Clear the slot before delivering, so that later callers start a new call and this result is not retained.
        drop(locked(&self.slot).take());
        self.flight.result.get_or_init(|| self.result.take().unwrap_or_else(|| Err(cancelled())));
        self.flight.ended.notify_waiters();
    }
}

fn cancelled() -> Error {
    Error::new(ErrorKind::Unavailable, Effect::Unknown, "a background call was cancelled; the outcome is unknown")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_concurrent_callers_share_a_call() {
        let (flight, calls) = (Arc::new(SingleFlight::default()), Arc::new(AtomicUsize::new(0)));
        let call = || {
            let calls = calls.clone();
            async move {
                tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                Ok(calls.fetch_add(1, Ordering::SeqCst) + 1)
            }
        };
        let both = tokio::join!(flight.run(call), flight.run(call));
        assert_eq!((both.0.expect("an answer"), both.1.expect("an answer")), (1, 1));
        assert_eq!(flight.run(call).await.expect("an answer"), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn call_continues_after_its_first_caller_is_dropped() {
        let flight = SingleFlight::default();
        let call = || async {
            tokio::time::sleep(std::time::Duration::from_secs(2)).await;
            Ok("answer")
        };
        let first = tokio::time::timeout(std::time::Duration::from_secs(1), flight.run(call)).await;
        assert!(first.is_err());
        let second = flight.run(|| async { Ok("another call") }).await;
        assert_eq!(second.expect("an answer"), "answer");
    }

    #[tokio::test(start_paused = true)]
    async fn callers_resume_in_order_of_arrival() {
        let flight = Arc::new(SingleFlight::default());
        let resumed = Arc::new(Mutex::new(Vec::new()));
        let mut callers = tokio::task::JoinSet::new();
        for number in 0..20 {
            let flight = flight.clone();
            let resumed = resumed.clone();
            callers.spawn(async move {
                let call = || async {
                    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                    Ok(())
                };
                flight.run(call).await.expect("an answer");
                locked(&resumed).push(number);
            });
        }
        callers.join_all().await;
        assert_eq!(*locked(&resumed), Vec::from_iter(0..20));
    }

    #[tokio::test(start_paused = true)]
    async fn delivered_result_is_not_retained() {
        let flight = SingleFlight::default();
        let result = flight.run(|| async { Ok(Arc::new(())) }).await.expect("an answer");
        assert_eq!(Arc::strong_count(&result), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn panic_fails_one_call_only() {
        let flight = SingleFlight::<u8>::default();
        let broken = flight.run(|| async { panic!("BUG: on purpose") }).await;
        assert!(broken.expect_err("it panicked").may_have_taken_effect());
        assert_eq!(flight.run(|| async { Ok(1) }).await.expect("an answer"), 1);
    }
}
