//! Many concurrent calls.

use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore, Locks, ReleaseOutcome};
use lock_testkit::PostgresServer;
use tokio::task::JoinSet;

use crate::fixture::{LONG_TTL, Table, init, name, open, open_any};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn concurrent_calls_share_transactions() {
    const TASKS: usize = 64;
    const CYCLES: usize = 20;
    // A dedicated server, because the test counts its transactions.
    let server = PostgresServer::start(&["autovacuum=off"]);
    for mode in ["rows", "advisory&key_form=sqlx"] {
        let url = format!("{}?mode={mode}", server.url());
        init(&url).await.unwrap();
        let locks = Locks::builder_of(open_any(&url).await.unwrap()).ttl(LONG_TTL).build();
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
async fn open_connections_suffice_at_the_connection_limit() {
    let table = Table::new().await;
    let schema = table.name.split('.').next().unwrap();
    let role = format!("few_{schema}");
    table.server.psql(&format!(
        "create role {role} login; grant usage on schema {schema} to {role};
         grant select, insert, update, delete on all tables in schema {schema} to {role}"
    ));
    let store = open(&table.url("").replace("postgres@", &format!("{role}@"))).await;
    table.server.psql(&format!("alter role {role} connection limit 1"));
    let claims: Vec<_> = (0..200).map(|number| Claim::new(name(&format!("job {number}")), LONG_TTL)).collect();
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
