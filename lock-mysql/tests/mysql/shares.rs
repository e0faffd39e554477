//! Readers and permits, with concurrent transactions.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, LockStore, Share, Space};
use lock_testkit::{equal, eventually};
use sqlx::mysql::{MySqlPool, MySqlPoolOptions};

use crate::fixture::{LONG_TTL, Table, grant, grant_eventually, name, passes};
use crate::scene::TWO;

fn claim_of(share: Share) -> Claim {
    Claim::new(name("job"), LONG_TTL).with_share(share)
}

async fn pool(table: &Table) -> MySqlPool {
    MySqlPoolOptions::new().max_connections(4).connect(&table.server.url()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_shares_are_pruned_and_repeat_no_token() {
    let table = Table::new().await;
    let store = table.open().await;
    let mut last = 0;
    for share in [Share::Read, TWO] {
        let forgotten = Claim::new(name("job"), Duration::from_millis(50)).with_share(share);
        last = grant(&*store, &forgotten).await.number().max(last);
    }
    let held = Claim::new(name("held"), LONG_TTL).with_share(Share::Read);
    grant(&*store, &held).await;
    let rows = format!("select (select count(*) from {0}), (select count(*) from {0}_shares)", table.name);
    assert_eq!(table.server.sql(&rows), "3\t3");
    let over = format!("select count(*) from {}_shares where expires_at <= utc_timestamp(6)", table.name);
    eventually("two expired shares", async || equal(table.server.sql(&over), "2")).await;
    // The first pass frees the shared names, and the second removes their rows.
    for _ in 0..2 {
        store.prune(Duration::ZERO).await.unwrap();
    }
    assert_eq!(table.server.sql(&rows), "1\t1", "only the held lease should remain");
    for share in [Share::Lock, TWO] {
        assert!(grant(&*store, &claim_of(share)).await.number() > last);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downgrade_waits_for_the_fenced_transaction() {
    let table = Table::new().await;
    let (pool, store) = (pool(&table).await, table.open().await);
    for isolation in ["read uncommitted", "read committed", "repeatable read", "serializable"] {
        let claim = claim_of(Share::Write);
        let token = grant(&*store, &claim).await;
        let begin = format!("set transaction isolation level {isolation}; start transaction");
        let mut transaction = pool.begin_with(sqlx::AssertSqlSafe(begin)).await.unwrap();
        assert!(passes(&mut transaction, store.fence_condition().check(), &claim, &token).await.unwrap());
        let refused = store.converter().unwrap().convert(&claim, token.number(), Share::Read).await.unwrap_err();
        assert!(refused.is_retryable() && !refused.may_have_taken_effect(), "{isolation}: {refused:?}");
        let attempt = store.request(&claim_of(Share::Read)).await.unwrap();
        assert!(matches!(attempt, Attempt::Held(_)), "{isolation}: a reader beside its transaction: {attempt:?}");
        transaction.commit().await.unwrap();
        let reader = store.converter().unwrap().convert(&claim, token.number(), Share::Read).await.unwrap();
        assert_eq!(reader.unwrap().token, Some(token), "{isolation}");
        grant(&*store, &claim_of(Share::Read)).await;
        for by in store.inspect(&name("job"), Space::Locks).await.unwrap() {
            store.break_lock(&name("job"), &by, BreakMode::Now).await.unwrap().unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_reader_rows_are_removed_without_writers() {
    let table = Table::new().await;
    let store = table.open().await;
    let rows = format!("select count(*) from {}_shares", table.name);
    let mut readers = 0;
    while readers < 50 || table.server.sql(&rows) == readers.to_string() {
        assert!(readers < 1_000, "{readers} rows, and none was removed");
        // Such a short lease can end before the answer.
        grant_eventually(&*store, &Claim::new(name("job"), Duration::from_millis(10)).with_share(Share::Read)).await;
        readers += 1;
    }
}
