//! Many concurrent calls, which the SQL stores send in batches.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::steps::name;
use lock_core::{Attempt, Claim, ErrorKind, LockStore, ReleaseOutcome};
use lock_testkit::Proxy;
use tokio::task::JoinSet;

use crate::fixture::{LONG_TTL, Table, locks, on_both_servers, open};
use crate::server::Server;

async fn concurrent_releases_all_succeed<S: Server>() {
    const MANY: usize = 2_000;
    let table = Table::<S>::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, "").await;
    let locks = locks(&store);
    let mut requests = JoinSet::new();
    for number in 0..MANY {
        requests.spawn(locks.lock(format!("job {number}")).acquire());
        if requests.len() == 100 {
            drop(requests.join_next().await.unwrap().unwrap().unwrap());
        }
    }
    let guards: Vec<_> = requests.join_all().await.into_iter().map(Result::unwrap).collect();
    // The earlier guards were released on drop.
    locks.close().await;
    let held = format!("select count(*) from {} where {}", table.name, S::IS_HELD);
    assert_eq!(table.server.sql(&held), guards.len().to_string());
    let claims: Vec<_> = (0..MANY).map(|number| Claim::new(name(&format!("claim {number}")), LONG_TTL)).collect();
    for attempt in request_all(&store, &claims).await {
        assert!(matches!(attempt.unwrap(), Attempt::Granted(_)));
    }
    proxy.delay(Duration::from_millis(20));
    let mut released = JoinSet::new();
    for claim in claims {
        let store = store.clone();
        released.spawn(async move { store.release(&claim, Duration::ZERO).await });
    }
    let released = released.join_all().await;
    let failed = released.iter().filter(|released| !matches!(released, Ok(ReleaseOutcome::Held))).count();
    assert_eq!(failed, 0, "failed releases out of {MANY}");
}

/// Requests all of these concurrently.
async fn request_all(store: &Arc<dyn LockStore>, claims: &[Claim]) -> Vec<lock_core::Result<Attempt>> {
    let requests = claims.iter().map(|claim| {
        let (store, claim) = (store.clone(), claim.clone());
        tokio::spawn(async move { store.request(&claim).await })
    });
    let mut attempts = Vec::new();
    for request in requests.collect::<Vec<_>>() {
        attempts.push(request.await.unwrap());
    }
    attempts
}

async fn concurrent_requests_agree_on_one_holder<S: Server>() {
    let table = Table::<S>::new().await;
    let (_pooler, urls) = table.server.routes(&table.url(""));
    let mut stores = Vec::new();
    for url in urls {
        stores.push(open(&url).await);
    }
    // In the first round there is no row yet.
    for (turn, store) in (1..=4).zip(stores.iter().cycle()) {
        let claims: Vec<_> = (0..40).map(|number| Claim::new(name(&format!("job {}", number % 2)), LONG_TTL)).collect();
        let attempts = request_all(store, &claims).await;
        let mut holders = Vec::new();
        for (claim, attempt) in claims.iter().zip(&attempts) {
            if let Attempt::Granted(lease) = attempt.as_ref().unwrap() {
                assert_eq!(lease.token.as_ref().unwrap().number(), turn);
                holders.push(claim.holder());
            }
        }
        assert_eq!(holders.len(), 2, "expected one holder for each of two names");
        for attempt in &attempts {
            if let Attempt::Held(held) = attempt.as_ref().unwrap() {
                assert!(holders.contains(&held.by.holder.unwrap()));
            }
        }
        // A second request of every claim changes nothing.
        for (claim, attempt) in claims.iter().zip(request_all(store, &claims).await) {
            assert_eq!(matches!(attempt.unwrap(), Attempt::Granted(_)), holders.contains(&claim.holder()));
        }
        let mut released = JoinSet::new();
        for claim in claims {
            let store = store.clone();
            released.spawn(async move { store.release(&claim, Duration::ZERO).await.unwrap() });
        }
        let held = released.join_all().await.into_iter().filter(|found| *found == ReleaseOutcome::Held).count();
        assert_eq!(held, 2);
    }
}

async fn unpolled_caller_blocks_no_other_call<S: Server>() {
    for keys in ["", "&connections=2"] {
        leave_a_request_unpolled::<S>(keys).await;
    }
}

async fn leave_a_request_unpolled<S: Server>(keys: &str) {
    let table = Table::<S>::new().await;
    let store = open(&table.url(keys)).await;
    let (idle, claim) = (Claim::new(name("idle"), LONG_TTL), Claim::new(name("job"), LONG_TTL));
    // On a busy machine the reply can arrive during the first poll.
    let unpolled = loop {
        let mut call = Box::pin(store.request(&idle));
        tokio::select! {
            biased;
            _ = &mut call => {}
            () = std::future::ready(()) => break call,
        }
    };
    for _ in 0..20 {
        let attempt = tokio::time::timeout(lock_testkit::WAIT_TIMEOUT, store.request(&claim)).await;
        assert!(matches!(attempt.expect("the request timed out").unwrap(), Attempt::Granted(_)));
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
    assert!(matches!(unpolled.await.unwrap(), Attempt::Granted(_)));
}

async fn failing_entry_does_not_fail_its_batch<S: Server>() {
    let table = Table::<S>::new().await;
    let store = open(&table.url(&format!("&connections={}", S::FEWEST_CONNECTIONS))).await;
    let claims: Vec<_> = (0..40).map(|number| Claim::new(name(&format!("job {number}")), LONG_TTL)).collect();
    table.server.refuse_job_7(&table.name);
    for (number, attempt) in request_all(&store, &claims).await.into_iter().enumerate() {
        match (number, attempt) {
            (7, attempt) => {
                assert_eq!(attempt.unwrap_err().kind(), ErrorKind::Protocol, "wrong error for the failing entry")
            }
            (_, attempt) => assert!(matches!(attempt.unwrap(), Attempt::Granted(_)), "job {number}"),
        }
    }
    // The release of a locked row eventually fails, and must not delay other releases.
    let other = table.lock_row("job 9").await;
    let mut released = JoinSet::new();
    for (number, claim) in claims.iter().cloned().enumerate() {
        let store = store.clone();
        released.spawn(async move { (number, store.release(&claim, Duration::ZERO).await) });
    }
    // The row stays locked, so any release that waited for it would fail too.
    while let Some(found) = released.join_next().await {
        let (number, found) = found.unwrap();
        match number {
            7 => assert_eq!(found.unwrap(), ReleaseOutcome::NotHeld),
            9 => assert!(found.is_err_and(|error| error.is_retryable() && !error.may_have_taken_effect())),
            _ => assert_eq!(found.unwrap(), ReleaseOutcome::Held, "job {number}"),
        }
    }
    other.rollback().await;
    assert_eq!(store.release(&claims[9], Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

on_both_servers! {
    #[ignore = "full tier"]
    failing_entry_does_not_fail_its_batch,
    #[ignore = "full tier"]
    concurrent_releases_all_succeed,
    #[ignore = "full tier"]
    concurrent_requests_agree_on_one_holder,
    #[ignore = "full tier"]
    unpolled_caller_blocks_no_other_call,
}
