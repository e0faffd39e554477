//! Reentrant calls, in paused time.

mod endings;
mod identity;
mod modes;
mod settings;
mod turns;
mod warnings;

use std::pin::Pin;
use std::task::Poll;

use lock_core::*;

const NAME: &str = "order/7";

/// Returns true if a reentrant call can write at once.
async fn enters(locks: &FencedLocks) -> bool {
    locks.lock(NAME).reentrant().run_or_skip(async |_| {}).await.unwrap() == MaybeRan::Ran(())
}

/// Polls an unfinished future once, so that it can be continued elsewhere.
async fn started<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    let is_pending = std::future::poll_fn(|context| Poll::Ready(future.as_mut().poll(context).is_pending())).await;
    assert!(is_pending, "the future ended at its first poll");
    future
}
