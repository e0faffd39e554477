//! The store over a pool of the program.

use std::sync::Arc;

use lock_core::{Error, ErrorKind, Sequencer};
use lock_mysql::{MySqlConfig, MySqlStore};
use sqlx::mysql::{MySqlConnectOptions, MySqlPool, MySqlPoolOptions};

use crate::fixture::{Table, locks};

async fn pool(table: &Table, size: u32) -> MySqlPool {
    let options: MySqlConnectOptions = table.url("").split('?').next().unwrap().parse().unwrap();
    MySqlPoolOptions::new().max_connections(size).connect_with(options).await.unwrap()
}

fn config(table: &Table) -> MySqlConfig {
    MySqlConfig::new([], lock_mysql::Table::parse(&format!("locks.{}", table.name), None).unwrap())
}

async fn borrow(table: &Table, pool: &MySqlPool) -> Arc<MySqlStore> {
    Arc::new(MySqlStore::from_pool(pool.clone(), config(table)).await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn there_is_no_connection_beside_the_pool() {
    let table = Table::new().await;
    let pool = pool(&table, 4).await;
    let locks = locks(&borrow(&table, &pool).await);
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..64 {
        let locks = locks.clone();
        tasks.spawn(async move {
            for _ in 0..5 {
                drop(locks.lock(format!("job {}", task % 32)).acquire().await.unwrap());
            }
        });
    }
    while !tasks.is_empty() {
        let (open, of_pool) = (table.count_connections("true"), pool.size() as usize);
        assert!(open <= of_pool.max(pool.size() as usize), "{open} connections, and {of_pool} of the pool");
        while tasks.try_join_next().transpose().unwrap().is_some() {}
    }
    locks.close().await;
    drop(locks);
    // The program gets none back that has the settings of the store.
    let wait = "select cast(@@session.innodb_lock_wait_timeout as signed)";
    let mut taken = Vec::new();
    for _ in 0..4 {
        let mut connection = pool.acquire().await.unwrap();
        let seconds: i64 = sqlx::query_scalar(wait).fetch_one(&mut *connection).await.unwrap();
        assert_eq!(seconds, 50, "that of the server");
        taken.push(connection);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_writer_is_refused_in_its_own_transaction() {
    let table = Table::new().await;
    let pool = pool(&table, 4).await;
    let store = borrow(&table, &pool).await;
    let (fence, locks) = (store.fence_condition(), locks(&store).for_correctness().unwrap());
    let write = async |holder: Sequencer| -> Result<(), Error> {
        let mut transaction = pool.begin().await.unwrap();
        fence.admit(&mut transaction, holder).await?;
        transaction.commit().await.unwrap();
        Ok(())
    };
    let late = locks.lock("account").acquire().await.unwrap();
    let mut transaction = pool.begin().await.unwrap();
    fence.admit(&mut transaction, &late).await.unwrap();
    transaction.commit().await.unwrap();
    let sequencer = late.sequencer();
    late.release().await.unwrap();
    let next = locks.lock("account").acquire().await.unwrap();
    assert_eq!(write(sequencer).await.unwrap_err().kind(), ErrorKind::Fenced);
    write(next.sequencer()).await.unwrap();
    let reader = locks.rw_lock("ledger").read().await.unwrap();
    write(reader.sequencer()).await.unwrap();
    let permit = locks.semaphore("workers", 3).acquire().await.unwrap();
    write(permit.sequencer()).await.unwrap();
    let sequencer = permit.sequencer();
    permit.release().await.unwrap();
    // Whoever comes next removes the row of the share.
    let next = locks.semaphore("workers", 3).acquire().await.unwrap();
    assert_eq!(write(sequencer).await.unwrap_err().kind(), ErrorKind::Fenced);
    drop(next);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_pool_cannot_do_is_refused_in_plain_words() {
    let table = Table::new().await;
    let refusal = async |pool: MySqlPool, config| {
        let error = MySqlStore::from_pool(pool, config).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
        error.to_string()
    };
    assert!(refusal(pool(&table, 2).await, config(&table)).await.contains("a pool of at least 3"));
    let mut with_user = config(&table);
    with_user.user = Some("app".to_owned());
    assert!(refusal(pool(&table, 4).await, with_user).await.contains("user cannot be set when using your own pool"));
}
