//! Frozen: the public items, methods, fields and variants that `7f04ea4` added to those of `d0b672a`.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed.

#![allow(unused, clippy::all, reason = "this code only has to compile")]

use std::time::{Duration, SystemTime};

use leasehold::scheduling::DueRun;
use leasehold::*;

fn any<T>() -> T { unreachable!() }

fn is_spawnable(_: impl Future + Send + 'static) {}

async fn generic<G: Guard>(locks: Locks<G>, job: Job<G>, schedule: Schedule, time: Duration) {
    is_spawnable(locks.semaphore("", 2).acquire_many(2));
    is_spawnable(locks.semaphore("", 2).try_acquire_many(2));
    let _: Result<u8> = locks.semaphore("", 2).run_many(2, async |_| 1).await;
    let _: Result<()> = job.declare().await;
    let _: Result<()> = job.declare_replacing(&schedule).await;
    let _: Job<G> = job.missed_after(time);
    let _: Result<bool> = locks.retire_job("", Some(&schedule)).await;
}

fn plain(error: Error, run: DueRun) {
    let _: bool = error.is_shutdown();
    let _: SystemTime = run.since;
    let _: bool = run.is_waiting;
    _ = (testing::Disturbance::Deny, testing::Call::Inspect);
    #[cfg(feature = "nats")]
    { _ = (nats::NatsDriver, nats::FINDING_CODES); }
}

fn blocking_names(locks: blocking::Locks, schedule: Schedule, time: Duration) {
    _ = (locks.semaphore("", 2).acquire_many(2), locks.semaphore("", 2).try_acquire_many(2));
    let _: Result<u8> = locks.semaphore("", 2).run_many(2, |_| 1);
    let job = locks.lock("").on_schedule(any()).missed_after(time);
    let _: Result<()> = job.declare();
    let _: Result<()> = job.declare_replacing(&schedule);
    let _: Result<bool> = locks.retire_job("", None);
}

fn backend_names<B: lock_cas::Backend>() {
    _ = B::read_all;
}
