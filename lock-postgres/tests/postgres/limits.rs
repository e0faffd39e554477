//! Share limits under load: concurrent holders never exceed them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use lock_conformance::contention::{ALL_SHARES, Crowd};
use lock_core::LockStore;
use lock_testkit::{PgBouncer, WAIT_TIMEOUT};

use crate::fixture::{LONG_TTL, Table, open};

const CROWD: Crowd = Crowd { clients: 12, shares: ALL_SHARES, ttl: LONG_TTL, pace: Duration::from_millis(4) };

/// Stores of three roles with different isolation levels, and one behind a pooler.
async fn open_all(table: &Table, pooler: &PgBouncer) -> Vec<Arc<dyn LockStore>> {
    let schema = table.name.split('.').next().unwrap();
    let pooled = open(&format!("{}?table={}&connections=4", pooler.url(), table.name)).await;
    let mut stores: Vec<Arc<dyn LockStore>> = vec![pooled];
    for level in ["read committed", "repeatable read", "serializable"] {
        let role = format!("{schema}_{}", level.replace(' ', "_"));
        table.server.psql(&format!(
            "create role {role} login; grant usage on schema {schema} to {role};
             grant select, insert, update, delete on all tables in schema {schema} to {role};
             alter role {role} set default_transaction_isolation = '{level}'"
        ));
        stores.push(open(&table.url("&connections=4").replace("postgres@", &format!("{role}@"))).await);
    }
    stores
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn limits_hold_at_every_isolation_level_during_pruning() {
    let table = Table::new().await;
    let pooler = PgBouncer::start(&table.server);
    let stores = open_all(&table, &pooler).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let pruning = tokio::spawn({
        let (store, is_over) = (table.open().await, is_over.clone());
        async move {
            let mut removed = 0;
            while !is_over.load(Ordering::Relaxed) {
                // With this idle time every free row is old.
                removed += store.prune(Duration::ZERO).await.unwrap_or_default();
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            removed
        }
    });
    let seen = CROWD.run(&stores, |seen| seen.len() >= 600).await;
    is_over.store(true, Ordering::Relaxed);
    let removed = pruning.await.unwrap();
    assert_eq!(seen.check(), Ok(()));
    assert!(removed > 0, "no row was removed: this proves nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn load_detects_violations_without_the_token_check() {
    let table = Table::new().await;
    // The statements detect concurrent grants by the token in the name's row. This trigger hides its increase.
    table.server.psql(&format!(
        "update {0}_meta set floor = 1000;
         create function {0}_hide() returns trigger language plpgsql as
             $$ begin new.token := old.token; return new; end $$;
         create trigger hide before update on {0} for each row execute function {0}_hide()",
        table.name
    ));
    let stores: [Arc<dyn LockStore>; 3] = [table.open().await, table.open().await, table.open().await];
    let end = Instant::now() + WAIT_TIMEOUT;
    while CROWD.run(&stores, move |seen| seen.len() >= 600 || Instant::now() > end).await.check().is_ok() {
        assert!(Instant::now() < end, "the load finds no violation: it proves nothing");
    }
}
