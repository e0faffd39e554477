//! The store, job and steps that the tests of jobs share.

use std::time::{Duration, SystemTime};

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{FencedGuard, Job, JobState, JobStatus, LockName, LockStore as _, Run, Schedule, Start, StoredRuns};
use serde_json::Value;

pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const HOUR: Duration = Duration::from_secs(3600);

pub(crate) fn time(text: &str) -> SystemTime {
    text.parse::<jiff::Timestamp>().unwrap().try_into().unwrap()
}

pub(crate) fn schedule(text: &str, zone: &str) -> Schedule {
    text.parse::<Schedule>().unwrap().in_time_zone(zone).unwrap()
}

pub(crate) fn fail_all_calls(store: &TestStore) {
    for call in [Call::Request, Call::ReadRuns, Call::ReplaceRuns] {
        store.always(call, Disturbance::Fail);
    }
}

/// A store whose clock is at the planned time of [`hourly`].
pub(crate) fn store() -> TestStore {
    TestStore::new().at_time(time("2027-03-01T03:00Z"))
}

pub(crate) fn job(store: &TestStore, text: &str) -> Job<FencedGuard> {
    store.locks().lock("job").on_schedule(schedule(text, "UTC"))
}

pub(crate) async fn started(job: &Job<FencedGuard>) -> Run<FencedGuard> {
    match job.start().await.unwrap() {
        Start::Started(run) => run,
        Start::Skipped(run) => panic!("skipped for {run:?}"),
    }
}

pub(crate) fn hourly(store: &TestStore) -> Job<FencedGuard> {
    job(store, "0 * * * *")
}

pub(crate) async fn start(job: Job<FencedGuard>) -> Run<FencedGuard> {
    match job.start().await.unwrap() {
        Start::Started(run) => run,
        Start::Skipped(run) => panic!("skipped for {run:?}"),
    }
}

pub(crate) async fn succeed(job: Job<FencedGuard>) {
    start(job).await.succeed().await.unwrap();
}

pub(crate) async fn health(store: &TestStore) -> JobStatus {
    store.locks().job_health("job", None).await.unwrap().remove(0)
}

/// The states of the planned times, the latest first.
pub(crate) async fn marks(store: &TestStore) -> Vec<JobState> {
    health(store).await.due_runs.iter().map(|due| due.state).collect()
}

pub(crate) async fn stored(store: &TestStore) -> Option<StoredRuns> {
    store.run_store().unwrap().read_runs(&LockName::new("job").unwrap()).await.unwrap()
}

pub(crate) async fn rewrite(store: &TestStore, change: impl FnOnce(&mut Value)) {
    let before = stored(store).await.unwrap();
    let mut text: Value = serde_json::from_str(&before.text).unwrap();
    change(&mut text);
    let name = LockName::new("job").unwrap();
    assert!(
        store.run_store().unwrap().replace_runs(&name, None, Some(&before), Some(&text.to_string())).await.unwrap()
    );
}

/// Declares a further schedule for a known job as version 0.2.0 does, which ends no other.
pub(crate) async fn add_line(store: &TestStore, text: &str) {
    let name = LockName::new("other").unwrap();
    store.locks().lock(&name).on_schedule(schedule(text, "UTC")).declare().await.unwrap();
    let runs = store.run_store().unwrap();
    let stored = runs.read_runs(&name).await.unwrap().unwrap();
    assert!(runs.replace_runs(&name, None, Some(&stored), None).await.unwrap());
    let other: Value = serde_json::from_str(&stored.text).unwrap();
    rewrite(store, |job| job["schedules"].as_array_mut().unwrap().push(other["schedules"][0].clone())).await;
}
