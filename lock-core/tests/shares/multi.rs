//! Lock sets: all of several names, or any one of them.

use lock_core::*;
use tokio::time::{sleep, timeout};

use crate::fixture::{SECOND, pairs};

#[tokio::test(start_paused = true)]
async fn all_names_are_held_or_none() {
    for (here, there) in pairs() {
        let one = there.lock("c").acquire().await.unwrap();
        assert!(here.all(["a", "c", "b"]).try_acquire().await.unwrap().is_none());
        assert_eq!(
            there.list(None, 10).await.unwrap().len(),
            1,
            "partial grants are released before try_acquire returns"
        );
        here.all(["a", "c", "b"]).each(|lock| lock.wait(SECOND)).acquire().await.unwrap_err();
        here.close().await;
        assert!(there.lock("a").try_acquire().await.unwrap().is_some(), "the partial grant was released");
        drop(one);
    }
}

#[tokio::test(start_paused = true)]
async fn sets_in_different_orders_do_not_deadlock() {
    for (here, there) in pairs() {
        let orders = [["a", "b", "c"], ["c", "b", "a"], ["b", "c", "a"], ["a", "a", "c"]];
        let workers: Vec<_> = orders
            .into_iter()
            .enumerate()
            .map(|(number, names)| {
                let all = if number % 2 == 0 { here.all(names) } else { there.all(names) };
                tokio::spawn(async move {
                    for _ in 0..20 {
                        let held = all.acquire().await.unwrap();
                        sleep(SECOND / 10).await;
                        held.release().await.unwrap();
                    }
                })
            })
            .collect();
        for worker in workers {
            timeout(3600 * SECOND, worker).await.expect("no deadlock").unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn multi_guard_is_lost_with_its_first_lease() {
    let (old, new) = (MemoryStore::new(), MemoryStore::new());
    let (old, new) = (Locks::new(old), Locks::new(new));
    let both = MultiGuard::join([old.lock("job").acquire().await.unwrap(), new.lock("job").acquire().await.unwrap()]);
    assert!(both.is_valid());
    let seen = new.inspect("job").await.unwrap().remove(0);
    new.break_lock("job", &seen, BreakMode::Now).await.unwrap().unwrap();
    let reason = both.while_held(std::future::pending::<()>()).await.unwrap_err();
    assert_eq!(reason, LossReason::NotHeld);
    assert!(both.guards()[0].is_valid() && both.remaining().is_zero());
    both.release().await.unwrap_err();
    assert!(old.inspect("job").await.unwrap().is_empty(), "the other lease is still released");

    let permits = [old.semaphore("jobs", 2), new.semaphore("jobs", 2)].map(|jobs| async move { jobs.acquire().await });
    let [one, other] = permits;
    let both = MultiGuard::join([one.await.unwrap(), other.await.unwrap()]);
    both.while_held(async {}).await.unwrap();
    both.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn any_of_acquires_one_free_name() {
    for (here, there) in pairs() {
        let (machines, others) = (here.any_of(["gpu-0", "gpu-1"]), there.any_of(["gpu-0", "gpu-1"]));
        let (one, other) = (machines.acquire().await.unwrap(), others.acquire().await.unwrap());
        assert_ne!(one.name(), other.name());
        assert!(machines.try_acquire().await.unwrap().is_none());
        let next = tokio::spawn(async move { machines.acquire().await });
        sleep(SECOND).await;
        let free = other.name().clone();
        other.release().await.unwrap();
        let next = timeout(60 * SECOND, next).await.expect("one is free").unwrap().unwrap();
        assert_eq!(*next.name(), free);
        here.close().await;
        assert_eq!(there.list(None, 10).await.unwrap().len(), 2, "exactly two names are held");
        drop((one, next));
    }
}

#[tokio::test]
async fn empty_set_is_refused() {
    let (locks, _) = pairs().remove(0);
    assert_eq!(locks.all([""; 0]).acquire().await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    assert_eq!(locks.any_of([""; 0]).acquire().await.unwrap_err().kind(), ErrorKind::InvalidConfig);
}
