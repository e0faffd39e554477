//! Statements that run concurrently with other transactions.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore, Space};
use lock_postgres::PostgresStore;
use lock_testkit::{PgBouncer, PostgresServer};
use sqlx::{AssertSqlSafe, PgPool};

use crate::fixture::{LONG_TTL, Table, grant, grant_eventually, init, name, open};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiter_does_not_block_the_connection_behind_a_locked_row() {
    let table = Table::new().await;
    let (store, holder) = (table.open().await, Claim::new(name("job"), LONG_TTL));
    grant(&*store, &holder).await;
    let mut other = PgPool::connect(&table.server.url()).await.unwrap().begin().await.unwrap();
    sqlx::query(AssertSqlSafe(format!("select from {} for update", table.name))).execute(&mut *other).await.unwrap();
    let claim = Claim::new(name("job"), LONG_TTL);
    let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("a held lock was granted") };
    let mut waiting = store.wait(&claim, &held);
    // A statement that waits for the row fails after the lock timeout of one second.
    let early = tokio::time::timeout(Duration::from_secs(2), &mut waiting).await;
    assert!(early.is_err(), "{early:?}");
    other.rollback().await.unwrap();
    let (waited, released) = tokio::join!(waiting, store.release(&holder, Duration::ZERO));
    waited.and(released).unwrap();
}

/// Has many holders take turns on two names, optionally during pruning, and checks that tokens are unique and rising.
async fn take_turns(stores: &[Arc<PostgresStore>], pruned: bool) {
    let mut tasks = tokio::task::JoinSet::new();
    let (removed, pruned_count) = tokio::sync::watch::channel(0);
    let half_way = Arc::new(tokio::sync::Barrier::new(8));
    for number in 0..8_usize {
        let store = stores[number % stores.len()].clone();
        let (mut pruned_count, half_way) = (pruned_count.clone(), half_way.clone());
        tasks.spawn(async move {
            let mut tokens = Vec::new();
            for turn in 0..40 {
                // Free all rows at once, because otherwise pruning finds a free row only by chance.
                if pruned && turn == 20 {
                    half_way.wait().await;
                    pruned_count.wait_for(|count| *count > 0).await.unwrap();
                }
                let job = (number + turn) % 2;
                // Short enough that the row can be pruned at once. The lease may expire before its release.
                let ttl = if pruned { Duration::from_millis(10) } else { LONG_TTL };
                let claim = Claim::new(name(&format!("job {job}")), ttl);
                tokens.push((job, grant_eventually(&*store, &claim).await.number()));
                store.release(&claim, Duration::ZERO).await.unwrap();
            }
            tokens
        });
    }
    let over = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let pruning = tokio::spawn({
        let (store, over) = (stores[0].clone(), over.clone());
        async move {
            while pruned && !over.load(std::sync::atomic::Ordering::Relaxed) {
                // With this idle time every free row is old.
                match store.prune(Duration::ZERO).await {
                    Ok(count) => removed.send_modify(|all| *all += count),
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    });
    let mut all = Vec::new();
    while let Some(tokens) = tasks.join_next().await {
        let tokens = tokens.unwrap();
        for job in 0..2 {
            let own: Vec<_> = tokens.iter().filter(|(of, _)| *of == job).map(|(_, token)| *token).collect();
            assert!(own.is_sorted_by(|a, b| a < b), "tokens fell: {own:?}");
        }
        all.extend(tokens);
    }
    over.store(true, std::sync::atomic::Ordering::Relaxed);
    pruning.await.unwrap();
    let count = all.len();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), count, "a token was issued twice");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_rise_while_rows_are_removed() {
    let table = Table::new().await;
    take_turns(&[table.open().await, table.open().await], true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_keep_rising_after_a_name_is_pruned() {
    let table = Table::new().await;
    let store = table.open().await;
    let mut last = 0;
    for _ in 0..5 {
        let claim = Claim::new(name("job"), LONG_TTL);
        let token = grant(&*store, &claim).await.number();
        assert!(token > last, "{token} after {last}");
        last = token;
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
    // Backdate the lease's expiry.
    table.server.psql(&format!("update {} set expires_at = now() - interval '8 days'", table.name));
    store.prune(Duration::from_secs(7 * 86_400)).await.unwrap();
    assert_eq!(table.server.psql(&format!("select count(*) from {}", table.name)), "0");
    assert!(grant(&*store, &Claim::new(name("job"), LONG_TTL)).await.number() > last);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_work_with_any_database_defaults() {
    let server = PostgresServer::start(&["synchronous_commit=off", "default_transaction_isolation=serializable"]);
    let pooler = PgBouncer::start(&server);
    init(&format!("{}?table=lease", server.url())).await.unwrap();
    for isolation in ["serializable", "repeatable read"] {
        server.psql(&format!("alter database postgres set default_transaction_isolation = '{isolation}'"));
        server.psql("alter role postgres set synchronous_commit = 'off'");
        let direct = open(&format!("{}?table=lease", server.url())).await;
        let pooled = open(&format!("{}?table=lease", pooler.url())).await;
        take_turns(&[direct, pooled], false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_search_path_is_ignored() {
    let server = PostgresServer::start(&[]);
    let pooler = PgBouncer::start(&server);
    init(&format!("{}?table=lease", server.url())).await.unwrap();
    // A clock that is an hour ahead, and a comparison that is always true.
    server.psql(
        "create schema evil;
         create function evil.clock_timestamp() returns timestamptz language sql
             as $$ select pg_catalog.clock_timestamp() + interval '1 hour' $$;
         create function evil.yes(timestamptz, timestamptz) returns boolean language sql as 'select true';
         create operator evil.<= (leftarg = timestamptz, rightarg = timestamptz, function = evil.yes);
         alter role postgres set search_path = evil, pg_catalog;
         alter database postgres set search_path = evil, pg_catalog",
    );
    for (kind, store) in [
        ("direct", open(&format!("{}?table=lease", server.url())).await),
        ("pooled", open(&format!("{}?table=lease", pooler.url())).await),
        #[cfg(feature = "sqlx-pool")]
        ("own pool", crate::fixture::open_over_pool(&server.url(), "lease").await),
    ] {
        let claim = Claim::new(name(kind), LONG_TTL);
        grant(&*store, &claim).await;
        let other = store.request(&Claim::new(name(kind), LONG_TTL)).await.unwrap();
        assert!(matches!(other, Attempt::Held(_)), "{kind}: a held lock was granted: {other:?}");
        let seen = store.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap();
        assert!(seen.remaining.unwrap() <= LONG_TTL, "{kind}: {seen:?}");
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), lock_core::ReleaseOutcome::Held);
    }
}
