//! [`block_on`]: waits for a future by parking the thread.
//!
//! The `block_on` of `futures-lite` caches its parker in a thread-local, so it aborts the process when called
//! from the destructor of an older one. This version creates a parker for each call.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// Waits for `future` by parking this thread. The future must need no runtime; waiting for a mutex
/// of tokio needs none. Tokio's own blocking calls are not used, since they panic inside a runtime.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    // A task that calls this cannot yield, so its cooperative budget would never be refilled.
    let mut future = pin!(tokio::task::coop::unconstrained(future));
    let (parker, unparker) = parking::pair();
    let waker = Waker::from(unparker);
    let mut context = Context::from_waker(&waker);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        parker.park();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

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
            // Uses up the thread's unpark token, so the wakeup must not depend on it.
            thread::park_timeout(std::time::Duration::ZERO);
            Poll::Pending
        });
        block_on(parks_once);
        assert_eq!(polls, 2);
    }

    #[test]
    fn it_works_in_the_destructor_of_a_thread_local() {
        static COMPLETED: AtomicBool = AtomicBool::new(false);
        struct BlocksOnDrop;
        impl Drop for BlocksOnDrop {
            fn drop(&mut self) {
                block_on(async { COMPLETED.store(true, Ordering::Relaxed) });
            }
        }
        thread_local!(static LOCAL: BlocksOnDrop = const { BlocksOnDrop });
        let thread = thread::spawn(|| {
            LOCAL.with(|_| ());
            // A thread-local that this call created would be destroyed before `LOCAL`.
            block_on(async {});
        });
        thread.join().unwrap();
        assert!(COMPLETED.load(Ordering::Relaxed));
    }
}
