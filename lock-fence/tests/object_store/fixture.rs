//! Helpers for the tests of every object store.

use lock_core::FencingToken;

pub(crate) fn token(number: u64) -> FencingToken {
    format!("x.{number}.test:one").parse().unwrap()
}

/// Runs `work` on a dedicated thread, to simulate another process from inside a synchronous callback.
pub(crate) fn elsewhere<T: Send>(work: impl Future<Output = T> + Send) -> T {
    std::thread::scope(|scope| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        scope.spawn(move || runtime.block_on(work)).join().unwrap()
    })
}
