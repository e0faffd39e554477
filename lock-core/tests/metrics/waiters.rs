//! The gauge of waiters, however a wait ends.

use std::sync::Arc;

use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::sleep;

use crate::metrics::SECOND;
use crate::metrics::scraped::scraping;

#[test]
fn waiter_is_counted_until_its_wait_ends() {
    scraping(async |scraped| {
        let waiters = || scraped.total("leasehold_waiters");
        for store in [MemoryStore::new(), MemoryStore::new().without_queue()] {
            let locks = Locks::new(store);
            let guard = locks.lock("report").acquire().await.unwrap();
            let wait = || tokio::spawn(locks.lock("report").wait(60 * SECOND).acquire());
            let (granted, dropped, late) = (wait(), wait(), tokio::spawn(locks.lock("report").wait(SECOND).acquire()));
            sleep(SECOND / 2).await;
            assert_eq!(waiters(), 3.0);
            dropped.abort();
            assert!(dropped.await.unwrap_err().is_cancelled());
            assert_eq!(waiters(), 2.0);
            assert_eq!(late.await.unwrap().unwrap_err().kind(), ErrorKind::Contended);
            assert_eq!(waiters(), 1.0);
            guard.release().await.unwrap();
            let guard = granted.await.unwrap().unwrap();
            assert_eq!(waiters(), 0.0);
            let closed = wait();
            sleep(SECOND).await;
            assert_eq!(waiters(), 1.0);
            locks.close().await;
            assert_eq!(closed.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
            assert_eq!(waiters(), 0.0);
            drop(guard);
        }
    });
}

#[test]
fn acquire_during_an_outage_counts_as_a_waiter() {
    scraping(async |scraped| {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        let locks = Locks::builder_of(store.clone()).build();
        store.always(Call::Request, Disturbance::Fail);
        let waiter = tokio::spawn(locks.lock("report").acquire());
        sleep(SECOND).await;
        assert_eq!(scraped.total("leasehold_waiters"), 1.0);
        store.heal();
        waiter.await.unwrap().unwrap().release().await.unwrap();
        assert_eq!(scraped.total("leasehold_waiters"), 0.0);
    });
}
