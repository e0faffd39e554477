//! Read-write locks, with upgrades and downgrades.

use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{SECOND, pairs};

#[tokio::test(start_paused = true)]
async fn readers_share_and_exclude_writers() {
    for (here, there) in pairs() {
        let (one, other) = (here.rw_lock("a").read().await.unwrap(), there.rw_lock("a").read().await.unwrap());
        assert!(there.rw_lock("a").try_write().await.unwrap().is_none());
        assert!(there.lock("a").try_acquire().await.unwrap().is_none(), "a lock of the same name is excluded too");
        one.release().await.unwrap();
        assert!(here.rw_lock("a").try_write().await.unwrap().is_none());
        other.release().await.unwrap();
        let writer = there.rw_lock("a").try_write().await.unwrap().unwrap();
        assert!(here.rw_lock("a").try_read().await.unwrap().is_none());
        assert!(writer.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn all_waiting_readers_acquire_when_the_writer_leaves() {
    for (here, there) in pairs() {
        let writer = there.rw_lock("a").write().await.unwrap();
        let readers: Vec<_> = (0..20).map(|_| tokio::spawn(here.rw_lock("a").read())).collect();
        sleep(SECOND).await;
        writer.release().await.unwrap();
        let mut held = Vec::new();
        for reader in readers {
            held.push(timeout(30 * SECOND, reader).await.expect("the waiter acquires the lock").unwrap().unwrap());
        }
        assert!(held.iter().all(|reader| reader.is_valid()));
    }
}

#[tokio::test(start_paused = true)]
async fn overlapping_readers_do_not_starve_a_writer() {
    for (here, there) in pairs() {
        let readers: Vec<_> = (0..5)
            .map(|number| {
                let accounts = if number % 2 == 0 { here.rw_lock("a") } else { there.rw_lock("a") };
                tokio::spawn(async move {
                    loop {
                        sleep(SECOND / 7 * number).await;
                        let reader = accounts.read().await.unwrap();
                        sleep(SECOND).await;
                        reader.release().await.unwrap();
                    }
                })
            })
            .collect();
        sleep(3 * SECOND).await;
        let started = Instant::now();
        let writer = here.rw_lock("a").ttl(SECOND).write().await.unwrap();
        assert!(started.elapsed() <= 2 * SECOND, "{:?}", started.elapsed());
        writer.release().await.unwrap();
        readers.iter().for_each(|reader| reader.abort());
    }
}

#[tokio::test(start_paused = true)]
async fn timed_out_writer_blocks_no_reader() {
    for (here, there) in pairs() {
        let reader = here.rw_lock("a").read().await.unwrap();
        there.rw_lock("a").wait(SECOND).write().await.unwrap_err();
        there.close().await;
        assert!(here.rw_lock("a").try_read().await.unwrap().is_some());
        drop(reader);
    }
}

#[tokio::test(start_paused = true)]
async fn downgrade_admits_readers_but_not_waiting_writers() {
    for (here, there) in pairs() {
        let writer = here.rw_lock("a").write().await.unwrap();
        let next = tokio::spawn(there.rw_lock("a").write());
        sleep(SECOND).await;
        let reader = writer.downgrade().await.unwrap();
        sleep(100 * SECOND).await;
        assert!(!next.is_finished() && reader.is_valid());
        reader.release().await.unwrap();
        assert!(timeout(30 * SECOND, next).await.expect("the waiter acquires the lock").unwrap().is_ok());
    }
    for (here, there) in pairs() {
        let reader = here.rw_lock("b").write().await.unwrap().downgrade().await.unwrap();
        assert!(there.rw_lock("b").try_read().await.unwrap().is_some());
        drop(reader);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_sole_reader_can_upgrade() {
    for (here, there) in pairs() {
        let (one, other) = (here.rw_lock("a").read().await.unwrap(), there.rw_lock("a").read().await.unwrap());
        let one = one.try_upgrade().await.unwrap().expect_err("there are two");
        let other = other.try_upgrade().await.unwrap().expect_err("there are two");
        let before = other.token_if_any().unwrap().number();
        other.release().await.unwrap();
        let writer = one.try_upgrade().await.unwrap().expect("it is the only reader");
        assert!(writer.token_if_any().unwrap().number() > before);
        assert!(there.rw_lock("a").try_read().await.unwrap().is_none());
        sleep(100 * SECOND).await;
        writer.release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn downgrade_is_retried_after_a_lost_reply() {
    use lock_conformance::faults::{Call, Disturbance, Faulty};
    let store = MemoryStore::new();
    let faulty = Faulty::new(std::sync::Arc::new(store.clone()));
    let locks = Locks::builder_of(faulty.clone()).build();
    let writer = locks.rw_lock("a").write().await.unwrap();
    faulty.script(Call::Convert, [Disturbance::FailApplied, Disturbance::Fail]);
    let reader = writer.downgrade().await.unwrap();
    assert_eq!(locks.inspect("a").await.unwrap()[0].share, Share::Read);
    reader.release().await.unwrap();
    assert!(locks.inspect("a").await.unwrap().is_empty());
}
