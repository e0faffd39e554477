//! [`block_on`]: waits for a future by parking the thread.
//!
//! Locks are also released in the destructors of thread-locals. The `block_on` of `futures-lite` would abort the
//! process there, because it keeps its parker in another thread-local.

/// Waits for `future` by parking this thread. The future must need no runtime; waiting for a mutex
/// of tokio needs none. Tokio's own blocking calls are not used, since they panic inside a runtime.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    // A task that calls this cannot yield, so its cooperative budget would never be refilled.
    pollster::block_on(tokio::task::coop::unconstrained(future))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use tokio::task::yield_now;

    use super::*;

    #[test]
    fn it_works_in_the_destructor_of_a_thread_local() {
        static COMPLETED: AtomicBool = AtomicBool::new(false);
        struct BlocksOnDrop;
        impl Drop for BlocksOnDrop {
            fn drop(&mut self) {
                block_on(yield_now());
                COMPLETED.store(true, Ordering::Relaxed);
            }
        }
        thread_local!(static LOCAL: BlocksOnDrop = const { BlocksOnDrop });
        let thread = thread::spawn(|| {
            LOCAL.with(|_| ());
            // A thread-local that this call created would be destroyed before `LOCAL`.
            block_on(yield_now());
        });
        thread.join().unwrap();
        assert!(COMPLETED.load(Ordering::Relaxed));
    }
}
