//! Frozen: the public items, methods, fields and variants that `d0b672a` added to those of `a936a44`.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed.

#![allow(unused, clippy::all, reason = "this code only has to compile")]

use std::sync::Arc;
use std::time::Duration;

use leasehold::connecting::{CarryOver, CarryOverReport};
use leasehold::inspecting::Listing;
use leasehold::scheduling::{DueRun, JobState, JobStatus};
use leasehold::*;

fn any<T>() -> T { unreachable!() }

fn is_spawnable(_: impl Future + Send + 'static) {}

async fn generic<G: Guard>(locks: Locks<G>, time: Duration) {
    _ = (Job::<G>::at, Job::<G>::again, Job::<G>::catch_up_within);
    let (): () = locks.shutdown(time).await;
    let _: bool = locks.is_shutting_down();
    is_spawnable(locks.shutting_down());
    let _: Result<Listing> = locks.list_all().await;
    let _: Result<Vec<JobStatus>> = locks.job_health("", Some(time)).await;
    let _: Result<bool> = locks.pause_job("", time).await;
    let _: Result<bool> = locks.resume_job("").await;
    let _: Result<CarryOverReport> = locks.carry_over(CarryOver::new()).await;
}

fn plain() {
    let Listing { locks, permits, records, .. } = any();
    let JobStatus { due_runs, paused_until, future_run, .. } = any();
    let DueRun { period, scheduled_time, state, run, .. } = any();
    let CarryOverReport { names, copied, pending, lost, shortfalls, .. } = any();
    _ = (JobState::Skipped, JobState::Paused, JobState::Future, RunOutcome::Skipped, LossReason::ShutDown);
    _ = (JobStatus::problems_since_success, JobStatus::problem_since, CarryOverReport::is_complete);
    _ = (FenceMarks::adopt, FenceMarks::tokens, store::Listing::new);
    _ = CarryOver::new().prefix("").back().read_only().on_progress(|_: usize, _: usize| ());
    #[cfg(feature = "redis")]
    let _: &str = leasehold::redis::ADOPT_FENCE_SCRIPT;
}

fn blocking_names(locks: blocking::Locks, time: Duration) {
    _ = locks.lock("").on_schedule(any()).at(any()).again().catch_up_within(time);
    let _: Result<()> = locks.shutdown(time);
    let _: bool = locks.is_shutting_down();
    let _: Result<bool> = locks.shutting_down_within(time);
    let _: Result<Listing> = locks.list_all();
    let _: Result<Vec<JobStatus>> = locks.job_health("", None);
    let _: Result<bool> = locks.pause_job("", time);
    let _: Result<bool> = locks.resume_job("");
    let _: Result<CarryOverReport> = locks.carry_over(CarryOver::new());
}

async fn store_names(store: &dyn store::LockStore) {
    let _: bool = store.has_permits();
    let _: Result<Listing> = store.list_all(any()).await;
}

async fn test_names<F: lock_conformance::Factory>() {
    use lock_testkit::{CountingProxy, Traffic};
    let _: Result<(Locks, Arc<testing::Faulty>)> = connect("").faulty().await;
    _ = F::runtime;
}
