//! The store over an application's pool.

use std::sync::Arc;

use lock_core::{Error, ErrorKind, LockStore, Sequencer, Share};
use lock_mysql::{MySqlConfig, MySqlStore};
use lock_testkit::fixture::retry;
use lock_testkit::{equal, eventually};
use sqlx::mysql::{MySqlConnectOptions, MySqlPool, MySqlPoolOptions};

use crate::fixture::{Table, grant, init, locks};
use crate::scene::{Ending, SHARES, Scene, convert, new_claim};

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
async fn no_connection_is_opened_outside_the_pool() {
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
    // No connection returns to the application with the store's settings.
    let wait = "select cast(@@session.innodb_lock_wait_timeout as signed)";
    let mut taken = Vec::new();
    for _ in 0..4 {
        let mut connection = pool.acquire().await.unwrap();
        let seconds: i64 = sqlx::query_scalar(wait).fetch_one(&mut *connection).await.unwrap();
        assert_eq!(seconds, 50, "the connection kept the store's lock timeout");
        taken.push(connection);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_writer_is_fenced_in_its_transaction() {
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
    // The share's row is gone by the next grant.
    let next = locks.semaphore("workers", 3).acquire().await.unwrap();
    assert_eq!(write(sequencer).await.unwrap_err().kind(), ErrorKind::Fenced);
    drop(next);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_pool_settings_are_refused() {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_transaction_of_the_pool_is_neither_joined_nor_committed() {
    let table = Table::new().await;
    let (pool, t) = (pool(&table, 4).await, &table.name);
    table.server.sql(&format!("create table {t}_data (id int); grant insert on {t}_data to {t}@'127.0.0.1'"));
    let mut connections = Vec::new();
    for _ in 0..4 {
        let mut connection = pool.acquire().await.unwrap();
        let abandoned = sqlx::AssertSqlSafe(format!("begin; insert into {t}_data values (1)"));
        sqlx::raw_sql(abandoned).execute(&mut *connection).await.unwrap();
        connections.push(connection);
    }
    drop(connections);
    let _guard = locks(&borrow(&table, &pool).await).lock("job").acquire().await.unwrap();
    assert_eq!(table.server.sql(&format!("select state from {t}; select count(*) from {t}_data")), "held\n0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_runtimes_and_stores_borrow_two_connections_in_total() {
    let table = Table::new().await;
    let pool = pool(&table, 3).await;
    let stores = [locks(&borrow(&table, &pool).await), locks(&borrow(&table, &pool).await)];
    let mut idle_runtimes = Vec::new();
    for worker in 0..6 {
        let locks = stores[worker % 2].clone();
        let work = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async { locks.lock("job").acquire().await?.release().await }).map(|()| runtime)
        });
        idle_runtimes.push(work.join().unwrap().unwrap());
    }
    sqlx::raw_sql("select 1").execute(&pool).await.unwrap();
    idle_runtimes.into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_admitted_permit_blocks_no_other_permit_or_name() {
    let table = Table::new().await;
    let pool = pool(&table, 4).await;
    let store = table.open().await;
    let locks = locks(&store).for_correctness().unwrap();
    for limit in [5, 1] {
        let permit = locks.semaphore(format!("pool {limit}"), limit).acquire().await.unwrap();
        let mut transaction = pool.begin().await.unwrap();
        store.fence_condition().admit(&mut transaction, permit.sequencer()).await.unwrap();
        assert!(locks.semaphore("pool 5", 5).try_acquire().await.unwrap().is_some(), "{limit}");
        assert!(locks.semaphore(format!("z {limit}"), 2).try_acquire().await.unwrap().is_some(), "{limit}");
        assert!(locks.lock(format!("z {limit}")).try_acquire().await.unwrap().is_some(), "{limit}");
        transaction.commit().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admitted_transaction_blocks_a_takeover() {
    let scene = Scene::new().await;
    for share in SHARES {
        let claim = new_claim(share, "admitted");
        let token = grant(&*scene.store, &claim).await.of_share(share);
        let mut transaction = scene.admin.begin().await.unwrap();
        let holder = Sequencer::new(claim.name().clone(), token, claim.holder());
        scene.store.fence_condition().admit(&mut transaction, holder).await.unwrap();
        scene.end(&claim, Ending::Expiry).await;
        scene.assert_excludes(&claim).await;
        transaction.commit().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fence_refuses_a_moving_lease_and_a_downgraded_writer() {
    let scene = Scene::new().await;
    let claim = new_claim(Share::Write, "refused");
    let token = grant(&*scene.store, &claim).await;
    let refusal = async |token| {
        let mut transaction = scene.admin.begin().await.unwrap();
        let holder = Sequencer::new(claim.name().clone(), token, claim.holder());
        scene.store.fence_condition().admit(&mut transaction, holder).await.unwrap_err().kind()
    };
    let in_two_stores = format!("{token}+x.1.other").parse().unwrap();
    assert_eq!(refusal(in_two_stores).await, ErrorKind::InvalidConfig);
    convert(&scene.store, &claim, &token, Share::Read).await.unwrap();
    assert_eq!(refusal(token).await, ErrorKind::Fenced);
}

/// Replicas filter logged statements by the selected database, and another pool may lead to another server.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_share_no_connection_across_pools_or_databases() {
    let table = Table::new().await;
    let admin = MySqlPool::connect(&table.server.url()).await.unwrap();
    let connect = async |pool: &MySqlPool, config: MySqlConfig| {
        retry(|| MySqlStore::from_pool(pool.clone(), config.clone())).await
    };
    let first = connect(&admin, config(&table)).await;
    // The user of this pool may not use the queue.
    let second = connect(&pool(&table, 4).await, config(&table)).await;
    assert_ne!(second.guarantees().waiting, first.guarantees().waiting, "both stores use the same pool");

    let url = format!("{}?table=borrowed.lease", table.server.url());
    init(&url).await.unwrap();
    let count = || table.server.sql("select count(*) from information_schema.processlist where db = 'borrowed'");
    eventually("the end of init's connections", async || equal(count(), "0")).await;
    let _third = connect(&admin, MySqlConfig::new([], lock_mysql::Table::parse("borrowed.lease", None).unwrap())).await;
    assert_ne!(count(), "0", "no connection has selected the store's database");
}
