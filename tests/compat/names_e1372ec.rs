//! Frozen: the public items, methods, fields and variants that `e1372ec` added to those of `1a4237d`.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed.

#![allow(unused, clippy::all, reason = "this code only has to compile")]

use leasehold::locking::{MaybeRan, Reentrant};
use leasehold::*;

fn is_spawnable(_: impl Future + Send + 'static) {}

async fn generic<G: Guard>(locks: Locks<G>) {
    let lock: Reentrant<Lock<G>> = locks.lock("").reentrant();
    let _: Result<u8> = lock.run(async |_: &G| 1).await;
    let _: Result<MaybeRan<u8>> = lock.run_or_skip(async |_: &G| 1).await;
    let lock: Reentrant<RwLock<G>> = locks.rw_lock("").reentrant();
    let _: Result<u8> = lock.run_read(async |_: &G::Read| 1).await;
    let _: Result<MaybeRan<u8>> = lock.run_read_or_skip(async |_: &G::Read| 1).await;
    let _: Result<u8> = lock.run_write(async |_: &G| 1).await;
    let _: Result<MaybeRan<u8>> = lock.run_write_or_skip(async |_: &G| 1).await;
}

fn plain(lock: Reentrant<Lock>) {
    _ = format!("{:?}", lock.clone());
    is_spawnable(async move { lock.run(async |_| 1).await });
    #[cfg(feature = "mongodb")]
    { _ = (mongodb::MongoDbDriver, mongodb::FINDING_CODES); }
}

fn blocking_names(locks: blocking::Locks) {
    let lock = locks.lock("").reentrant();
    let _: Result<u8> = lock.run(|_| 1);
    let _: Result<MaybeRan<u8>> = lock.run_or_skip(|_| 1);
    let lock = locks.rw_lock("").reentrant();
    let _: Result<u8> = lock.run_read(|_| 1);
    let _: Result<MaybeRan<u8>> = lock.run_read_or_skip(|_| 1);
    let _: Result<u8> = lock.run_write(|_| 1);
    let _: Result<MaybeRan<u8>> = lock.run_write_or_skip(|_| 1);
}
