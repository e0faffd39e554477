//! Jobs whose starts all use one holder ID, in paused time.

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{FencedGuard, Holder, Job, RunOutcome, Start};

use crate::jobs::helpers::{schedule, start, store, succeed};

fn hourly(store: &TestStore) -> Job<FencedGuard> {
    store.locks().lock("job").as_holder(Holder::from_u128(7)).on_schedule(schedule("0 * * * *", "UTC"))
}

#[tokio::test(start_paused = true)]
async fn attempts_of_a_reused_holder_are_counted() {
    let store = store();
    for attempt in [1, 2] {
        let run = start(hourly(&store).max_attempts(2)).await;
        assert_eq!(run.attempt(), attempt);
        run.fail("broken").await.unwrap();
    }
    let third = hourly(&store).max_attempts(2).start().await.unwrap();
    assert!(matches!(&third, Start::Skipped(run) if run.attempt == 2), "{third:?}");
}

#[tokio::test(start_paused = true)]
async fn success_of_a_reused_holder_is_not_repeated_after_a_failed_read() {
    let store = store();
    succeed(hourly(&store)).await;
    store.script(Call::ReadRuns, [Disturbance::Fail]);
    let second = hourly(&store).start().await.unwrap();
    assert!(matches!(&second, Start::Skipped(run) if run.outcome == RunOutcome::Succeeded), "{second:?}");
}
