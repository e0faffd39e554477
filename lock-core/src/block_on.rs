//! [`block_on`]: waits for a future by parking the thread.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

/// Wakes a parked thread. What the future calls may park the thread too, and use up the token that
/// [`Thread::unpark`] leaves: the flag keeps the wakeup.
struct ThreadWaker {
    thread: Thread,
    woken: AtomicBool,
}

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// Waits for `future` by parking this thread. The future must need no runtime; waiting for a mutex
/// of tokio needs none. Tokio's own blocking calls are not used, since they panic inside a runtime.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    // A task that calls this cannot yield, so its cooperative budget would never be refilled.
    let mut future = pin!(tokio::task::coop::unconstrained(future));
    let wakeup = Arc::new(ThreadWaker { thread: thread::current(), woken: AtomicBool::new(false) });
    let waker = Waker::from(wakeup.clone());
    let mut context = Context::from_waker(&waker);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        while !wakeup.woken.swap(false, Ordering::Acquire) {
            thread::park();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[test]
    fn a_wakeup_outlives_a_future_that_parks_the_thread_itself() {
        let mut polls = 0;
        let parks_once = poll_fn(|context| {
            polls += 1;
            if polls == 2 {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            // Returns at once, with the token of the wakeup.
            thread::park();
            Poll::Pending
        });
        block_on(parks_once);
        assert_eq!(polls, 2);
    }
}
