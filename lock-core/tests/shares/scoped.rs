//! `Lock::run`, and what generic or spawned code can do with locks.

use futures_util::FutureExt as _;
use lock_core::testing::TestStore;
use lock_core::*;
use tokio::time::sleep;

use crate::fixture::{SECOND, pairs};

#[tokio::test(start_paused = true)]
async fn run_has_released_the_lock_when_it_returns_or_panics() {
    for (here, there) in pairs() {
        let failed = here.lock("a").run(async |guard| Err::<(), _>(guard.name().to_string())).await;
        assert_eq!(failed.unwrap(), Err("a".to_owned()));
        assert_eq!(there.inspect("a").await.unwrap(), []);

        let job = here.lock("a").hold_at_least(60 * SECOND);
        std::panic::AssertUnwindSafe(job.run(async |_| panic!("the job fails"))).catch_unwind().await.unwrap_err();
        assert!(there.inspect("a").await.unwrap()[0].vacant);
        assert_eq!(job.run_or_skip(async |_| "ran").await.unwrap().into_option(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn run_stops_the_work_when_the_lease_is_lost() {
    let (locks, mut steps) = (pairs().remove(0).0, 0);
    let work = async |_: &LockGuard| {
        for _ in 0..10 {
            sleep(2 * SECOND).await;
            steps += 1;
        }
    };
    assert_eq!(locks.lock("a").at_most(5 * SECOND).run(work).await.unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!(steps, 2);
}

#[tokio::test(start_paused = true)]
async fn acquisitions_can_be_spawned_and_released_by_generic_code() {
    async fn use_all<G: Guard>(locks: Locks<G>) -> Result<()> {
        let guard = tokio::spawn(locks.any_of(["a"]).clone().acquire()).await.unwrap()?;
        guard.check()?;
        guard.release().await?;
        tokio::spawn(locks.all(["a", "b"]).clone().acquire()).await.unwrap()?.release().await?;
        let address = String::from("here");
        tokio::spawn(locks.election("a").campaign(&address)).await.unwrap()?.release().await?;
        tokio::spawn(async move { locks.lock("a").run(async |guard| guard.check()).await }).await.unwrap()??;
        Ok(())
    }
    let locks = TestStore::new().locks();
    use_all(locks.unfenced()).await.unwrap();
    use_all(locks).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn leader_can_mutate_captured_state_and_excludes_a_try() {
    let (here, there) = pairs().remove(0);
    let mut rivals = Vec::new();
    let work = async |_: &Leader| rivals.push(there.election("a").try_campaign("w").await.unwrap().is_some());
    here.election("a").lead_with("v", work).await.unwrap();
    assert_eq!(rivals, [false]);
    assert!(there.election("a").try_campaign("w").await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn test_store_refuses_what_the_imitated_store_would() {
    let limits = LeaseLimits::NONE.longest_ttl(40 * SECOND);
    let like = Guarantees::of_consensus(3).waiting(WaitStyle::Notified).limits(limits);
    let store = TestStore::like(like);
    let (here, there) = (store.locks(), store.locks());
    assert_eq!(here.guarantees(), like);
    assert_eq!(here.rw_lock("a").read().await.unwrap_err().kind(), ErrorKind::TooWeak);
    assert_eq!(here.lock("a").ttl(60 * SECOND).fixed().acquire().await.unwrap_err().kind(), ErrorKind::InvalidConfig);

    let _held = here.lock("a").at_most(SECOND).acquire().await.unwrap();
    let queue = async {
        sleep(SECOND / 2).await;
        here.waiters_in(Space::Locks, "a").await.unwrap()
    };
    let (next, queue) = tokio::join!(there.lock("a").wait(2 * SECOND).acquire(), queue);
    assert!(next.is_ok() && queue.is_empty());
}

#[tokio::test]
async fn clients_of_one_named_memory_store_exclude_each_other() {
    let registry = Registry::new().with(MemoryDriver);
    let is_free = async |url| registry.connect(url).await.unwrap().lock("a").try_acquire().await.unwrap().is_some();
    let first = registry.connect_url("memory:one".parse().unwrap()).await.unwrap();
    let _held = first.lock("a").acquire().await.unwrap();
    assert_eq!(
        [is_free("memory:one").await, is_free("memory:two").await, is_free("memory:").await],
        [false, true, true]
    );
}

#[test]
fn cloned_error_takes_a_source_and_converts_to_io_error() {
    let error = Error::refused(ErrorKind::TimedOut, "no answer");
    let error = std::io::Error::from(error.clone().with_source(error.kind().to_string()));
    assert_eq!((error.kind(), error.to_string()), (std::io::ErrorKind::TimedOut, "no answer".to_owned()));
}
