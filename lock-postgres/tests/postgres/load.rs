//! Many concurrent calls.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, ErrorKind, LockStore, Locks, ReleaseOutcome};
use lock_postgres::PostgresStore;
use lock_testkit::PostgresServer;
use tokio::task::JoinSet;

use crate::fixture::{LONG, Table, init, name, open, open_any};
use crate::rows::{lock_row, until_locked};

/// Requests all of these concurrently, over one connection.
async fn request_all(store: &Arc<PostgresStore>, claims: &[Claim]) -> Vec<lock_core::Result<Attempt>> {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn one_that_fails_harms_no_other_that_goes_along() {
    let table = Table::new().await;
    let store = open(&table.url("&connections=1")).await;
    let claims: Vec<_> = (0..40).map(|number| Claim::new(name(&format!("job {number}")), LONG)).collect();
    let schema = table.name.split('.').next().unwrap();
    table.server.psql(&format!(
        "create function {schema}.refuse() returns trigger language plpgsql as $$ begin
             if new.name = 'job 7' then raise 'not this one'; end if; return new; end $$;
         create trigger refuse before insert or update on {} for each row execute function {schema}.refuse()",
        table.name
    ));
    for (number, attempt) in request_all(&store, &claims).await.into_iter().enumerate() {
        match (number, attempt) {
            (7, attempt) => assert_eq!(attempt.unwrap_err().kind(), ErrorKind::Protocol, "its error is its own"),
            (_, attempt) => assert!(matches!(attempt.unwrap(), Attempt::Granted(_)), "job {number}"),
        }
    }
    // The release of a locked row fails after a while, and no other release waits with it.
    let other = lock_row(&table, "job 9");
    until_locked(&table, "job 9").await;
    let mut released = JoinSet::new();
    for (number, claim) in claims.iter().cloned().enumerate() {
        let store = store.clone();
        released.spawn(async move { (number, store.release(&claim, Duration::ZERO).await) });
    }
    // The row stays locked meanwhile: whoever waited for it would fail too.
    while let Some(found) = released.join_next().await {
        let (number, found) = found.unwrap();
        match number {
            7 => assert_eq!(found.unwrap(), ReleaseOutcome::NotHeld),
            9 => assert!(found.is_err_and(|error| error.is_retryable() && !error.may_have_taken_effect())),
            _ => assert_eq!(found.unwrap(), ReleaseOutcome::Held, "job {number}"),
        }
    }
    other.end();
    assert_eq!(store.release(&claims[9], Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_crowd_shares_its_transactions() {
    const TASKS: usize = 64;
    const CYCLES: usize = 20;
    // Its own: the number of its transactions is compared.
    let server = PostgresServer::start(&["autovacuum=off"]);
    for mode in ["rows", "advisory&key_form=sqlx"] {
        let url = format!("{}?mode={mode}", server.url());
        init(&url).await.unwrap();
        let locks = Locks::builder_of(open_any(&url).await.unwrap()).ttl(LONG).build();
        let transactions = || server.psql("select txid_current()").parse::<usize>().unwrap();
        let before = transactions();
        let mut tasks = JoinSet::new();
        for number in 0..TASKS {
            let lock = locks.lock(format!("job {number}"));
            tasks.spawn(async move {
                for _ in 0..CYCLES {
                    lock.acquire().await.unwrap().release().await.unwrap();
                }
            });
        }
        tasks.join_all().await;
        let (used, steps) = (transactions() - before, 2 * TASKS * CYCLES);
        assert!(used < steps / 4, "{mode}: {used} transactions for {steps} steps");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_server_without_another_connection_serves_a_crowd_over_those_that_are_open() {
    let table = Table::new().await;
    let schema = table.name.split('.').next().unwrap();
    let role = format!("few_{schema}");
    table.server.psql(&format!(
        "create role {role} login; grant usage on schema {schema} to {role};
         grant select, insert, update, delete on all tables in schema {schema} to {role}"
    ));
    let store = open(&table.url("").replace("postgres@", &format!("{role}@"))).await;
    table.server.psql(&format!("alter role {role} connection limit 1"));
    let claims: Vec<_> = (0..200).map(|number| Claim::new(name(&format!("job {number}")), LONG)).collect();
    let mut steps = JoinSet::new();
    for claim in claims {
        let store = store.clone();
        steps.spawn(async move {
            assert!(matches!(store.request(&claim).await.unwrap(), Attempt::Granted(_)));
            assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        });
    }
    steps.join_all().await;
}
