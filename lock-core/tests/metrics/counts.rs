//! Metric values and labels.

use std::sync::Arc;

use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::sleep;

use crate::metrics::SECOND;
use crate::metrics::scraped::scraping;

#[test]
fn labels_have_the_class_but_never_the_name() {
    scraping(async |scraped| {
        let locks = Locks::new(MemoryStore::new());
        let _invoice = locks.lock("invoice/42").class("invoice").acquire().await.unwrap();
        let _reader = locks.rw_lock("accounts").class("bank").read().await.unwrap();
        let _permit = locks.semaphore("render", 2).class("gpu").acquire().await.unwrap();
        let _leader = locks.election("scheduler").campaign("10.0.0.7").await.unwrap();
        let _other = locks.lock("nightly").acquire().await.unwrap();
        for class in ["invoice", "bank", "gpu", "election", "default"] {
            let labels = format!("{{store=\"memory\",class=\"{class}\"}}");
            assert_eq!(scraped.sum("leasehold_leases_held", &labels), 1.0, "{labels} in\n{}", scraped.text());
        }
        for name in ["/42", "accounts", "render", "scheduler", "nightly", "10.0.0.7"] {
            assert!(!scraped.text().contains(name), "{name} in\n{}", scraped.text());
        }
    });
}

#[test]
fn histograms_record_lease_times() {
    scraping(async |scraped| {
        let locks = Locks::builder(MemoryStore::new()).margin(SECOND).ttl(10 * SECOND).build();
        let guard = locks.lock("report").fixed().acquire().await.unwrap();
        let waiter = tokio::spawn(locks.lock("report").acquire());
        sleep(4 * SECOND).await;
        guard.release().await.unwrap();
        let guard = waiter.await.unwrap().unwrap();
        let near = |name: &str, seconds: f64| {
            let sum = scraped.total(name);
            assert!((sum - seconds).abs() < 0.2, "{name} is {sum}, and not {seconds}");
        };
        near("leasehold_wait_seconds_sum", 4.0);
        near("leasehold_hold_seconds_sum", 4.0);
        near("leasehold_remaining_validity_seconds_sum", 5.0);
        drop(guard);
    });
}

#[test]
fn losses_are_counted_by_reason_except_hold_limits() {
    scraping(async |scraped| {
        let memory = MemoryStore::with_sessions(Clock::system());
        let store = Faulty::new(Arc::new(memory.clone()));
        let locks = Locks::builder_of(store.clone()).ttl(9 * SECOND).build();
        let lost = |reason: &str| scraped.sum("leasehold_losses_total", &format!("reason=\"{reason}\""));

        let guard = locks.lock("report").acquire().await.unwrap();
        memory.end_sessions();
        guard.lost().await;
        drop(guard);
        assert_eq!((lost("session_ended"), lost("expired"), lost("not_held")), (1.0, 0.0, 0.0));

        let guard = locks.lock("report").acquire().await.unwrap();
        let seen = locks.inspect("report").await.unwrap().pop().unwrap();
        locks.break_lock("report", &seen, BreakMode::Now).await.unwrap().unwrap();
        guard.lost().await;
        drop(guard);
        assert_eq!((lost("not_held"), scraped.total("leasehold_breaks_total")), (1.0, 1.0));

        let guard = locks.lock("report").at_most(SECOND).acquire().await.unwrap();
        guard.lost().await;
        drop(guard);
        assert_eq!(lost("expired"), 0.0, "reaching at_most is not a loss");

        let guard = locks.lock("report").acquire().await.unwrap();
        store.always(Call::Renew, Disturbance::Hang);
        guard.lost().await;
        assert_eq!(lost("expired"), 1.0);
        store.heal();
    });
}

#[test]
fn outage_counts_once_and_calls_count_by_outcome() {
    scraping(async |scraped| {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        let locks = Locks::builder_of(store.clone()).build();
        let calls = |verb: &str, outcome: &str| {
            scraped.sum("leasehold_store_call_seconds_count", &format!("verb=\"{verb}\",outcome=\"{outcome}\""))
        };
        store.script(Call::Request, [Disturbance::Fail, Disturbance::Hang, Disturbance::Fail]);
        let guard = locks.lock("report").acquire().await.unwrap();
        assert_eq!((calls("request", "ok"), calls("request", "error"), calls("request", "no_answer")), (1.0, 2.0, 1.0));
        assert_eq!((scraped.total("leasehold_retries_total"), scraped.total("leasehold_outages_total")), (3.0, 1.0));
        guard.renew().await.unwrap();
        assert!(locks.lock("report").try_acquire().await.unwrap().is_none());
        guard.release().await.unwrap();
        assert_eq!((calls("renew", "ok"), calls("release", "ok")), (1.0, 1.0));
        assert_eq!(scraped.total("leasehold_contentions_total"), 1.0);
        assert_eq!(scraped.total("leasehold_acquisitions_total"), 1.0);
    });
}

#[test]
fn fence_refusals_are_counted() {
    scraping(async |scraped| {
        let (fence, name, realm) = (Fence::in_memory(), LockName::new("invoice").unwrap(), Realm::fresh("test"));
        assert!(
            scraped.text().contains("leasehold_fence_refusals_total 0"),
            "the counter must start at 0 for increase() to work"
        );
        let token = |number| FencingToken::new(realm.clone(), number);
        drop(fence.enter(&name, &token(8)).await.unwrap());
        fence.enter(&name, &token(7)).await.unwrap_err();
        fence.enter_blocking(&name, &token(6)).unwrap_err();
        assert_eq!(scraped.total("leasehold_fence_refusals_total"), 2.0);
    });
}

#[test]
fn only_refusals_of_a_database_fence_are_counted() {
    scraping(async |scraped| {
        let name = LockName::new("a").unwrap();
        for kind in [ErrorKind::Fenced, ErrorKind::Unavailable] {
            kit::note_fence_result(&name, &Ok(()));
            kit::note_fence_result(&name, &Err(Error::refused(kind, "no")));
        }
        assert_eq!(scraped.sum("leasehold_fence_refusals_total", ""), 1.0);
    });
}

#[test]
fn calls_of_a_store_that_has_not_connected_count_as_errors() {
    struct Down;

    #[async_trait]
    impl Driver for Down {
        fn kind(&self) -> StoreKind {
            MemoryDriver.kind()
        }

        async fn open(&self, _: &StoreUrl, _: &Registry, _: &Clock) -> Result<Arc<dyn LockStore>> {
            Err(Error::refused(ErrorKind::Unavailable, "the server is down"))
        }
    }

    scraping(async |scraped| {
        let locks = Registry::new().with(Down).connect("memory:").defer_if_unavailable().await.unwrap();
        locks.lock("a").try_acquire().await.unwrap_err();
        assert_eq!(scraped.sum("leasehold_store_call_seconds_count", "outcome=\"error\""), 1.0, "{}", scraped.text());
    });
}
