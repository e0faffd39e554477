//! Releasing a detached lease, whose tokens at the members are unknown to the caller.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::time::sleep;

use super::{Fixture, LIMIT, SECOND, claim, granted, job};

/// Detaches a lease that the last of three members grants late, with a greater token than the quorum's.
async fn detach_with_uneven_tokens() -> (Fixture, Holder) {
    let fixture = Fixture::of(3).await;
    for _ in 0..5 {
        let earlier = claim();
        granted(&fixture.memory[2], &earlier).await;
        fixture.memory[2].release(&earlier, Duration::ZERO).await.unwrap();
    }
    fixture.faulty[2].script(Call::Request, [Disturbance::Delay(LIMIT / 2)]);
    let holder = fixture.locks().lock("job").ttl(60 * SECOND).fixed().acquire().await.unwrap().detach().unwrap();
    sleep(LIMIT).await;
    assert_eq!(fixture.held_at(&job()).await, 3);
    (fixture, holder)
}

#[tokio::test(start_paused = true)]
async fn release_is_repeated_while_a_majority_may_have_the_lease() {
    for second_read in [Disturbance::Pass, Disturbance::Fail] {
        let (fixture, holder) = detach_with_uneven_tokens().await;
        fixture.faulty[1].script(Call::Release, [Disturbance::Fail; 2]);
        fixture.faulty[2].script(Call::Inspect, [Disturbance::Pass, second_read]);
        let locks = fixture.locks();
        locks.release_holder("job", holder).await.unwrap();
        assert_eq!(locks.inspect("job").await.unwrap(), [], "with {second_read:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn release_fails_if_a_majority_keeps_the_lease() {
    let (fixture, holder) = detach_with_uneven_tokens().await;
    fixture.always([1], &[Call::Release], Disturbance::Fail);
    let locks = fixture.locks();
    assert_eq!(locks.release_holder("job", holder).await.unwrap_err().kind(), ErrorKind::Unavailable);
    locks.release_holder("job", holder).await.unwrap();
    assert_eq!(locks.inspect("job").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn release_spares_a_later_lease_while_a_member_is_down() {
    let fixture = Fixture::of(3).await;
    // A process of the last release can still use one holder for several leases.
    let owner = fixture.other().await;
    let earlier = claim();
    let holder = earlier.holder();
    granted(&*owner, &earlier).await;
    fixture.always(0..3, &[Call::Inspect], Disturbance::DelayReply(LIMIT / 2));
    fixture.always([2], &[Call::Release], Disturbance::Fail);

    let locks = fixture.locks();
    let (released, _later) = tokio::join!(locks.release_holder("job", holder), async {
        sleep(LIMIT / 4).await;
        owner.release(&earlier, Duration::ZERO).await.unwrap();
        granted(&*owner, &earlier.for_member(true)).await
    });
    assert_eq!(released.unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!(fixture.held_at(&job()).await, 3);
}

#[tokio::test(start_paused = true)]
async fn supplied_holder_is_refused_also_in_a_move() {
    let fixture = Fixture::of(3).await;
    let quorum = || fixture.quorum.clone() as Arc<dyn LockStore>;
    let single = || Arc::new(MemoryStore::new());
    for store in [quorum(), internal::moving_store(quorum(), single()), internal::moving_store(single(), quorum())] {
        let lock = Locks::builder_of(store).build().lock("job").as_holder(Holder::fresh());
        let error = lock.try_acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains("release_holder"), "{error}");
    }
    assert_eq!(fixture.faulty[0].calls(Call::Request), 0);
}
