//! A break can take a member several round trips.

use tokio::time::Instant;

use crate::quorum::*;

const SLOW: Duration = Duration::from_millis(150);
const SILENT: Duration = Duration::from_secs(3600);

fn slow_to_break(memory: &[MemoryStore], break_times: [Duration; 3]) -> Vec<Arc<dyn LockStore>> {
    let members = memory.iter().zip(break_times);
    members.map(|(store, time)| Arc::new(WithGuarantees::with_break_time(store.clone(), time)) as _).collect()
}

/// Breaks a lease that the members at `holders` have. Returns the result and the time that it took.
async fn break_at(break_times: [Duration; 3], holders: &[usize]) -> (Result<Option<Eviction>>, Duration) {
    let memory = [(); 3].map(|()| MemoryStore::new());
    let quorum = Quorum::open(slow_to_break(&memory, break_times)).await.unwrap().member_timeout(LIMIT);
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

#[tokio::test(start_paused = true)]
async fn delayed_renewal_does_not_let_the_holder_outlast_a_slow_break() {
    let millis = Duration::from_millis;
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    // By default, a break has one second, which is also how long the holder leaves a member alone.
    let members = slow_to_break(&fixture.memory, [Duration::ZERO, millis(950), SILENT]);
    let operator = Quorum::open(members).await.unwrap();
    let seen = HeldBy::holder(guard.holder());
    tokio::time::sleep(LIMIT).await;

    // This renewal is sent before the break starts, and reaches the first member after it.
    fixture.faulty[0].script(Call::Renew, [Disturbance::Delay(millis(90))]);
    guard.renew().await.unwrap();
    let breaking = async {
        tokio::time::sleep(millis(80)).await;
        operator.break_lock(&job(), &seen, BreakMode::Now).await
    };
    let renewing = async {
        tokio::time::sleep(millis(1010)).await;
        guard.renew().await.unwrap();
    };
    let (broken, ()) = tokio::join!(breaking, renewing);

    assert!(broken.unwrap().is_some());
    assert_eq!(guard.renew().await.unwrap_err().loss(), Some(LossReason::NotHeld));
}
