//! Lock a PostgreSQL transaction.

use leasehold::{locking::FencedGuard, postgres::FenceCondition};
use sqlx::{PgPool, Postgres, Transaction};

type Begun = Result<Transaction<'static, Postgres>, Box<dyn std::error::Error>>;

/// The lock lasts until this transaction ends.
async fn begin_locked(pool: &PgPool, account: i64) -> Begun {
    let mut transaction = pool.begin().await?;
    sqlx::query("select pg_advisory_xact_lock($1)").bind(account).execute(&mut *transaction).await?;
    Ok(transaction)
}

/// The guard can span many transactions. `fence` comes from `PostgresStore::fence_condition`.
async fn begin_fenced(pool: &PgPool, fence: &FenceCondition, guard: &FencedGuard) -> Begun {
    let mut transaction = pool.begin().await?;
    fence.admit(&mut transaction, guard).await?; // fails if another holder has taken over
    Ok(transaction)
}

#[cfg(feature = "etcd")]
async fn pay_invoice(etcd_url: &str, pool: &PgPool) -> Result<(), Box<dyn std::error::Error>> {
    let locks = leasehold::connect(etcd_url).for_correctness().await?;
    let guard = locks.lock("invoice/42").acquire().await?;
    let mut transaction = pool.begin().await?;
    leasehold::postgres::enter_fence(&mut transaction, &guard).await?; // fails if a later holder has entered
    sqlx::query("update invoice set payments = payments + 1 where id = 42").execute(&mut *transaction).await?;
    transaction.commit().await?;
    Ok(guard.release().await?)
}

mod tests {
    use leasehold::postgres::{PostgresConfig, PostgresStore};
    use leasehold::{Error, ErrorKind, Locks};
    use lock_testkit::fixture::unique_postgres_url;

    use super::*;

    async fn is_free(pool: &PgPool, account: i64) -> bool {
        sqlx::query_scalar("select pg_try_advisory_xact_lock($1)").bind(account).fetch_one(pool).await.unwrap()
    }

    #[cfg(feature = "etcd")]
    #[tokio::test]
    async fn postgres_transaction_is_fenced_by_a_lock_on_etcd() {
        use lock_testkit::fixture::unique_etcd_url;

        let pool = PgPool::connect(&unique_postgres_url()).await.unwrap();
        sqlx::raw_sql(leasehold::postgres::FENCE_SQL).execute(&pool).await.unwrap();
        sqlx::raw_sql("create table invoice as select 42 as id, 0 as payments").execute(&pool).await.unwrap();
        let url = unique_etcd_url();
        for _ in 0..2 {
            pay_invoice(&url, &pool).await.unwrap();
        }
        let of_another_store = pay_invoice(&unique_etcd_url(), &pool).await.unwrap_err();
        assert_eq!(of_another_store.downcast_ref::<Error>().unwrap().kind(), ErrorKind::Fenced);
        let payments: i32 = sqlx::query_scalar("select payments from invoice").fetch_one(&pool).await.unwrap();
        assert_eq!(payments, 2);
    }

    #[tokio::test]
    async fn postgres_advisory_lock_ends_with_its_transaction() {
        let pool = PgPool::connect(&unique_postgres_url()).await.unwrap();
        let transaction = begin_locked(&pool, 7).await.unwrap();
        assert!(!is_free(&pool, 7).await);
        assert!(is_free(&pool, 8).await);
        transaction.commit().await.unwrap();
        assert!(is_free(&pool, 7).await);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn postgres_lease_spans_transactions_until_a_takeover() {
        let url = unique_postgres_url();
        leasehold::registry().init(&url.parse().unwrap()).await.unwrap();
        let pool = PgPool::connect(&url).await.unwrap();
        let store = PostgresStore::from_pool(pool.clone(), PostgresConfig::default()).await.unwrap();
        let fence = store.fence_condition();
        let locks = Locks::new(store).for_correctness().unwrap();
        let rival = leasehold::connect(url).await.unwrap().lock("account/7");

        let guard = locks.lock("account/7").acquire().await.unwrap();
        for _ in 0..2 {
            begin_fenced(&pool, &fence, &guard).await.unwrap().commit().await.unwrap();
            assert!(rival.try_acquire().await.unwrap().is_none());
        }

        locks.release_holder("account/7", guard.holder()).await.unwrap();
        let _successor = rival.acquire().await.unwrap();
        let error = begin_fenced(&pool, &fence, &guard).await.unwrap_err();
        assert_eq!(error.downcast_ref::<Error>().unwrap().kind(), ErrorKind::Fenced);
    }
}
