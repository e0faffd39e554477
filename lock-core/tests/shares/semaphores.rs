//! Semaphores: a name has no more holders than the smallest limit among them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, pairs};

#[tokio::test(start_paused = true)]
async fn holders_are_limited_to_the_permit_count() {
    for (here, there) in pairs() {
        let one = here.semaphore("a", 2).acquire().await.unwrap();
        let other = there.semaphore("a", 2).acquire().await.unwrap();
        assert!(here.semaphore("a", 2).try_acquire().await.unwrap().is_none());
        assert!(here.lock("a").try_acquire().await.unwrap().is_some(), "locks and semaphores have separate names");
        drop(one);
        here.close().await;
        assert!(there.semaphore("a", 2).try_acquire().await.unwrap().is_some());
        drop(other);
    }
}

#[tokio::test(start_paused = true)]
async fn smallest_limit_among_the_holders_applies() {
    for (here, there) in pairs() {
        let of_three = here.semaphore("a", 3).acquire().await.unwrap();
        assert!(there.semaphore("a", 1).try_acquire().await.unwrap().is_none(), "a limit of 1 admits no other holder");
        let of_two = there.semaphore("a", 2).acquire().await.unwrap();
        assert!(here.semaphore("a", 3).try_acquire().await.unwrap().is_none(), "one holder has a limit of 2");
        of_two.release().await.unwrap();
        let more = [here.semaphore("a", 3).acquire().await.unwrap(), there.semaphore("a", 3).acquire().await.unwrap()];
        assert!(here.semaphore("a", 3).try_acquire().await.unwrap().is_none());
        drop((of_three, more));
    }
}

#[tokio::test(start_paused = true)]
async fn permits_are_handed_over_with_little_idle_time() {
    for (here, there) in pairs() {
        let (busy, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let started = Instant::now();
        let workers: Vec<_> = (0..10)
            .map(|number| {
                let locks = if number % 2 == 0 { &here } else { &there };
                let (render, busy, most) = (locks.semaphore("render", 3).ttl(SECOND), busy.clone(), most.clone());
                tokio::spawn(async move {
                    for _ in 0..6 {
                        let permit = render.acquire().await.unwrap();
                        most.fetch_max(busy.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                        sleep(3 * SECOND).await;
                        busy.fetch_sub(1, Ordering::SeqCst);
                        permit.release().await.unwrap();
                    }
                })
            })
            .collect();
        for worker in workers {
            worker.await.unwrap();
        }
        assert_eq!(most.load(Ordering::SeqCst), 3);
        let ideal = 10 * 6 * 3 * SECOND / 3;
        assert!(started.elapsed() <= ideal * 115 / 100, "{:?} for {ideal:?}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn zero_permits_are_refused() {
    let (locks, _) = pairs().remove(0);
    let refusal = locks.semaphore("a", 0).acquire().await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::InvalidConfig);
    assert!(refusal.to_string().contains("at least 1 permit"), "{refusal}");
}
