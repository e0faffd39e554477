//! The API as an ordinary tokio application uses it: spawned, nested, cancelled and shut down.

mod call_forms;
mod clients;
mod completion;
mod deferred;
mod future_size;
mod leaders;
mod losses;
mod reentrant;
mod send_depth;
mod shutdown;

use std::time::Duration;

use lock_core::FencedLocks;
use lock_core::testing::TestStore;

const SECOND: Duration = Duration::from_secs(1);

/// The handles of two processes on one store.
fn processes() -> (FencedLocks, FencedLocks) {
    let store = TestStore::new();
    (store.locks(), store.locks())
}

async fn is_free(locks: &FencedLocks, name: &str) -> bool {
    locks.inspect(name).await.unwrap().is_empty()
}
