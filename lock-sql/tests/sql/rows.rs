//! Statements that run concurrently with other clients' transactions.

use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::{Attempt, Claim, Clock, RenewalBatch, RenewalOutcome, Share};

use crate::fixture::{LONG_TTL, Table, locks, on_both_servers, open};
use crate::server::Server;

async fn request_does_not_wait_for_a_locked_row<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    let first = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &first).await;
    store.release(&first, Duration::ZERO).await.unwrap();
    let other = table.lock_row("job").await;
    let claim = Claim::new(name("job"), LONG_TTL);
    assert!(matches!(store.request(&claim).await.unwrap(), Attempt::Held(_)));
    other.rollback().await;
    // The lock must not be granted after the request has returned.
    assert_eq!(table.server.sql(&format!("select count(*) from {} where {}", table.name, S::IS_HELD)), "0");
    grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
}

async fn locked_row_delays_no_other_renewal<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    let claims: Vec<_> = (0..20).map(|number| Claim::new(name(&format!("job {number}")), LONG_TTL)).collect();
    for claim in &claims {
        grant(&*store, claim).await;
    }
    let other = table.lock_row("job 7").await;
    let batch = RenewalBatch::new(&Clock::system(), claims.clone());
    let failure = store.renew(&batch).await.unwrap_err().to_string();
    for (number, entry) in batch.iter().enumerate() {
        let expected = (number != 7).then_some(RenewalOutcome::HeldFor(LONG_TTL));
        assert_eq!(entry.outcome(), expected, "of job {number}");
    }
    assert!(failure.contains("locked the row"), "{failure}");
    other.rollback().await;
    let again = RenewalBatch::new(&Clock::system(), [claims[7].clone()]);
    store.renew(&again).await.unwrap();
    assert_eq!(again.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(LONG_TTL)));
}

async fn concurrent_readers_do_not_exclude_each_other<S: Server>() {
    let table = Table::<S>::new().await;
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..6 {
        let store = open(&table.url("&connections=2")).await;
        for _ in 0..2 {
            let store = store.clone();
            tasks.spawn(async move {
                for _ in 0..40 {
                    let reader = Claim::new(name("job"), LONG_TTL).with_share(Share::Read);
                    let attempt = store.request(&reader).await.unwrap();
                    assert!(
                        matches!(attempt, Attempt::Granted(_)),
                        "refused although only readers hold the lock: {attempt:?}"
                    );
                    store.release(&reader, Duration::ZERO).await.unwrap();
                }
            });
        }
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
}

/// One of the readers inserts the name's row while the others are deciding.
async fn first_readers_of_a_name_are_all_granted<S: Server>() {
    let table = Table::<S>::new().await;
    let mut stores = Vec::new();
    for _ in 0..8 {
        stores.push(open(&table.url("&connections=1")).await);
    }
    for round in 0..100 {
        let mut readers = tokio::task::JoinSet::new();
        for store in &stores {
            let store = store.clone();
            let reader = Claim::new(name(&format!("job-{round}")), LONG_TTL).with_share(Share::Read);
            readers.spawn(async move { store.request(&reader).await.unwrap() });
        }
        for attempt in readers.join_all().await {
            assert!(matches!(attempt, Attempt::Granted(_)), "round {round}: {attempt:?}");
        }
    }
}

async fn waiter_acquires_after_lease_expires<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    let token = grant(&*store, &Claim::new(name("job"), Duration::from_millis(700))).await;
    let next = locks(&table.open().await).lock("job").acquire().await.unwrap();
    assert!(*next.token_if_any().unwrap() > token);
}

async fn longest_ttl_and_minimum_hold_do_not_overflow<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    let claim = Claim::new(name("job"), Duration::MAX);
    let rival = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &claim).await;
    assert!(matches!(store.request(&rival).await.unwrap(), Attempt::Held(_)), "the lease has ended");
    store.release(&claim, Duration::MAX).await.unwrap();
    assert!(matches!(store.request(&rival).await.unwrap(), Attempt::Held(_)), "the minimum hold has ended");
}

on_both_servers! {
    longest_ttl_and_minimum_hold_do_not_overflow,
    request_does_not_wait_for_a_locked_row,
    locked_row_delays_no_other_renewal,
    concurrent_readers_do_not_exclude_each_other,
    first_readers_of_a_name_are_all_granted,
    waiter_acquires_after_lease_expires,
}
