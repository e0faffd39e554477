//! A break can take a member several round trips.

use tokio::time::Instant;

use crate::quorum::*;

const SLOW: Duration = Duration::from_millis(150);
const SILENT: Duration = Duration::from_secs(3600);

/// Breaks a lease that the members at `holders` have. Returns the result and the time that it took.
async fn break_at(break_times: [Duration; 3], holders: &[usize]) -> (Result<Option<Eviction>>, Duration) {
    let memory = [(); 3].map(|()| MemoryStore::new());
    let members = memory
        .iter()
        .zip(break_times)
        .map(|(store, time)| Arc::new(WithGuarantees::with_break_time(store.clone(), time)) as Arc<dyn LockStore>);
    let quorum = Quorum::open(members).await.unwrap().member_timeout(LIMIT);
    let ours = claim();
    for at in holders {
        granted(&memory[*at], &ours).await;
    }
    let began = Instant::now();
    let broken = quorum.break_lock(&job(), &HeldBy::holder(ours.holder()), BreakMode::Now).await;
    (broken, began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn break_may_take_longer_than_one_call() {
    let (broken, _) = break_at([SLOW; 3], &[0, 1, 2]).await;
    assert!(broken.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn break_waits_for_the_member_that_decides() {
    let (broken, _) = break_at([Duration::ZERO, Duration::ZERO, SLOW], &[0, 2]).await;
    assert!(broken.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn silent_member_delays_a_decided_break_by_one_timeout() {
    for holders in [&[0, 1, 2][..], &[]] {
        let (broken, time) = break_at([Duration::ZERO, Duration::ZERO, SILENT], holders).await;
        assert_eq!(broken.unwrap().is_some(), !holders.is_empty());
        assert_eq!(time, LIMIT);
    }
}

#[tokio::test(start_paused = true)]
async fn eviction_does_not_count_once_the_holder_can_have_regained_another_member() {
    let (broken, time) = break_at([Duration::ZERO, 3 * LIMIT, SILENT], &[0, 1, 2]).await;
    assert!(broken.unwrap_err().may_have_taken_effect());
    assert_eq!(time, 2 * LIMIT);
}
