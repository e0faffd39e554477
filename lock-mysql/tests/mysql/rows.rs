//! Statements that run concurrently with other transactions.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, LockStore};
use lock_testkit::MariaDb;

use crate::fixture::{Table, grant_eventually, init, locks, name, open};

/// Takes turns on two names; returns the tokens of each, in their order.
async fn take_turns(store: Arc<dyn LockStore>, turns: usize) -> Vec<(usize, u64)> {
    let mut tokens = Vec::new();
    for turn in 0..turns {
        // Short enough that the row can be pruned at once. The lease may expire before its release.
        let claim = Claim::new(name(&format!("job {}", turn % 2)), Duration::from_millis(10));
        tokens.push((turn % 2, grant_eventually(&*store, &claim).await.number()));
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
    tokens
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_rise_while_rows_are_removed() {
    const TURNS: usize = 60;
    let table = Table::new().await;
    let stores = [table.open().await, table.open().await];
    let mut removed = 0;
    // Repeat until a row was pruned between two leases.
    while removed == 0 {
        let tasks: Vec<_> = (0..8).map(|task| tokio::spawn(take_turns(stores[task % 2].clone(), TURNS))).collect();
        while !tasks.iter().all(|task| task.is_finished()) {
            removed += stores[0].prune(Duration::ZERO).await.unwrap();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let mut all = Vec::new();
        for task in tasks {
            let tokens = task.await.unwrap();
            for job in 0..2 {
                let own: Vec<_> = tokens.iter().filter(|(of, _)| *of == job).map(|(_, token)| *token).collect();
                assert!(own.is_sorted_by(|a, b| a < b), "tokens fell: {own:?}");
            }
            all.extend(tokens);
        }
        let count = all.len();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), count, "a token was issued twice");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_new_names_are_inserted_in_batches() {
    let server = MariaDb::start(&[]);
    init(&server.url()).await.unwrap();
    lock_new_names(&server, 1).await;
    // A waiter would commit its queue entry.
    server.sql("drop table leasehold_queue; delete from leasehold");
    lock_new_names(&server, 2).await;
}

async fn lock_new_names(server: &MariaDb, tasks_per_name: usize) {
    const LOCKS: usize = 400;
    let locks = locks(&open(&server.url()).await);
    let commits = || -> usize {
        let status = server.sql("show global status like 'Com_commit'");
        status.split_whitespace().last().unwrap().parse().unwrap()
    };
    let before = commits();
    let turns = (0..tasks_per_name * LOCKS).map(|task| {
        let acquire = locks.lock(name(&format!("new {}", task / tasks_per_name))).acquire();
        tokio::spawn(async move { acquire.await?.release().await })
    });
    for turn in turns.collect::<Vec<_>>() {
        turn.await.unwrap().unwrap();
    }
    let count = commits() - before;
    assert!(count < LOCKS / 2, "{count} commits for {LOCKS} new names");
    assert_eq!(server.sql("select count(*) from leasehold where state = 'free'"), LOCKS.to_string());
}
