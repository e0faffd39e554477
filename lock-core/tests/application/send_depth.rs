//! The compiler proves that a future is `Send` only to a fixed depth, so each layer that `run` adds breaks a program.

use lock_core::FencedLocks;

use crate::application::processes;

async fn innermost(_: &FencedLocks) -> u32 {
    tokio::task::yield_now().await;
    0
}

macro_rules! locking_layers {
    ($($outer:ident => $inner:ident),*) => {$(
        async fn $outer(locks: &FencedLocks) -> u32 {
            locks.lock(stringify!($outer)).run(async |_| $inner(locks).await).await.unwrap() + 1
        }
    )*};
}

macro_rules! plain_layers {
    ($($outer:ident => $inner:ident),*) => {$(
        async fn $outer(locks: &FencedLocks) -> u32 {
            $inner(locks).await
        }
    )*};
}

plain_layers!(server => router, router => login, login => limit, limit => retry, retry => handler, handler => tenant);
locking_layers!(tenant => account, account => order, order => item, item => innermost);

#[tokio::test]
async fn layered_service_with_nested_locks_can_be_spawned() {
    let (locks, _) = processes();
    assert_eq!(tokio::spawn(async move { server(&locks).await }).await.unwrap(), 4);
}
