//! Pruning: removing the rows of unused names.

use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::Claim;

use crate::fixture::{LONG_TTL, Table, locks, on_both_servers};
use crate::server::Server;

const WEEK: Duration = Duration::from_secs(7 * 86_400);

fn count_old_rows(table: &Table<impl Server>) -> usize {
    table.server.sql(&format!("select count(*) from {} where name like 'old %'", table.name)).parse().unwrap()
}

async fn pruning_removes_old_rows_and_repeats_no_token<S: Server>() {
    const MANY: usize = 20_000;
    let table = Table::<S>::new().await;
    let store = table.open().await;
    let held = Claim::new(name("old and held"), LONG_TTL);
    // Granted first, because a new name may trigger pruning.
    let token = grant(&*store, &held).await;
    table.server.insert_old_rows(&table.name, MANY);
    assert_eq!(S::prune(&table.url(""), WEEK).await, MANY as u64);
    assert_eq!(count_old_rows(&table), 1, "only the held lease should remain");
    assert_eq!(grant(&*store, &held).await, token);
    let next = grant(&*store, &Claim::new(name("old 3"), LONG_TTL)).await;
    assert!(next.number() > MANY as u64, "token {next} was issued before");
    assert_eq!(S::prune(&table.url(""), WEEK).await, 0);
}

async fn short_lived_processes_also_prune<S: Server>() {
    let table = Table::<S>::new().await;
    table.server.insert_old_rows(&table.name, 2_500);
    let mut process = 0;
    // Each new name triggers a step with a chance of one in a hundred.
    while count_old_rows(&table) == 2_500 {
        process += 1;
        assert!(process < 50, "nothing was removed");
        let locks = locks(&table.open().await);
        let mut guards = tokio::task::JoinSet::new();
        (0..100).for_each(|number| drop(guards.spawn(locks.lock(format!("{process} {number}")).acquire())));
        drop(guards.join_all().await);
        locks.close().await;
    }
    assert!(grant(&*table.open().await, &Claim::new(name("old 1"), LONG_TTL)).await.number() > 0);
}

on_both_servers! {
    pruning_removes_old_rows_and_repeats_no_token,
    short_lived_processes_also_prune,
}
