//! Locks through the application's `sqlx` pool and fences a transaction, so the database rejects a stale
//! worker.
//!
//! Run with `cargo run --example own_pool --features postgres,sqlx-pool`. It uses `DATABASE_URL` if set. On Linux,
//! it otherwise starts a temporary PostgreSQL server, which must be installed.

use std::env;
use std::time::Duration;

use leasehold::fencing::Sequencer;
use leasehold::postgres::{self, FenceCondition, PostgresConfig, PostgresStore};
use leasehold::{Error, ErrorKind, Locks};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;

type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// Adds to the account, in one transaction with the check that this holder still has the lock.
async fn pay(pool: &PgPool, fence: &FenceCondition, holder: impl Into<Sequencer>, amount: i64) -> Result<()> {
    let mut transaction = pool.begin().await?;
    fence.admit(&mut transaction, holder).await?; // blocks the next holder until the commit
    sqlx::query("update own_pool_account set balance = balance + $1").bind(amount).execute(&mut *transaction).await?;
    Ok(transaction.commit().await?)
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    #[cfg(target_os = "linux")]
    let server = env::var_os("DATABASE_URL").is_none().then(|| lock_testkit::PostgresServer::start(&[]));
    #[cfg(target_os = "linux")]
    let url = server.as_ref().map_or_else(|| env::var("DATABASE_URL"), |server| Ok(server.url()))?;
    #[cfg(not(target_os = "linux"))]
    let url = env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL; this example starts a server only on Linux")?;
    // Create the lock tables once per database. `leasehold init URL` does the same.
    postgres::init(PostgresConfig::from_url(&url.parse()?)?).await?;

    // The service's existing pool.
    let pool = PgPoolOptions::new().max_connections(5).connect(&url).await?;
    sqlx::raw_sql(
        "drop table if exists own_pool_account; create table own_pool_account (balance bigint not null);
         insert into own_pool_account values (0)",
    )
    .execute(&pool)
    .await?;

    let store = PostgresStore::from_pool(pool.clone(), PostgresConfig::default()).await?;
    let fence = store.fence_condition();
    let locks = Locks::new(store).for_correctness()?;

    let guard = locks.lock("account").acquire().await?;
    pay(&pool, &fence, &guard, 100).await?;
    println!("The holder with token {} paid 100.", guard.token().number());

    // The holder releases the lock while one of its payments is still in flight.
    let late = guard.sequencer();
    guard.release().await?;
    let guard = locks.lock("account").acquire().await?;
    let refusal = pay(&pool, &fence, late, 100).await.expect_err("the sequencer is stale");
    assert_eq!(refusal.downcast_ref().map(Error::kind), Some(ErrorKind::Fenced), "{refusal}");
    println!("A late payment was rejected: {refusal}");
    pay(&pool, &fence, &guard, 10).await?;
    guard.release().await?;

    let balance: i64 = sqlx::query_scalar("select balance from own_pool_account").fetch_one(&pool).await?;
    assert_eq!(balance, 110);
    println!("The balance is {balance}; the pool has {} connections.", pool.size());
    locks.shutdown(Duration::from_secs(10)).await;
    Ok(())
}
