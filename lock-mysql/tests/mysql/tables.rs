//! Creating, repairing and validating the tables.

use std::time::Duration;

use lock_core::{Attempt, Claim, ErrorKind, LockStore, Registry, Share, Space};
use lock_mysql::MySqlDriver;
use lock_testkit::{MariaDb, eventually};

use crate::failover::{LOGS, follow};
use crate::fixture::{LONG_TTL, Table, codes, grant, init, name, open, session, shared_server, try_open, warnings};
use crate::scene::{Route, rival_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_or_incompatible_tables_are_refused() {
    let table = Table::new().await;
    let missing = try_open(&format!("{}?table=nowhere", table.server.url())).await.err().unwrap();
    let no_database = try_open(&format!("{}?table=nowhere.lease", table.server.url())).await.err().unwrap();
    table.server.sql(&format!("update {}_meta set version = 3", table.name));
    let newer = try_open(&table.url("")).await.err().unwrap();
    let init_newer = init(&table.url_of("root", "")).await.err().unwrap();
    table.server.sql(&format!("update {0}_meta set version = 1; alter table {0}_meta engine = Aria", table.name));
    let other_engine = try_open(&table.url("")).await.err().unwrap();
    for (error, says) in [
        (missing, "leasehold init"),
        (no_database, "leasehold init"),
        (newer, "has the layout 3"),
        (init_newer, "has the layout 3"),
        (other_engine, "InnoDB"),
    ] {
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
        assert!(error.to_string().contains(says), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_data_has_a_new_realm() {
    let server = shared_server();
    let url = format!("{}?table=recreated.lease", server.url());
    let script = Registry::new().with(MySqlDriver).init_script(&url.parse().unwrap()).unwrap().unwrap();
    let mut realms = Vec::new();
    for loss in ["do 0", "drop database recreated", "drop table recreated.lease_fence, recreated.lease"] {
        server.sql(&format!("{loss}; {script}"));
        let realm = open(&url).await.realm();
        assert!(!realms.contains(&realm), "{loss}");
        server.sql(&script);
        assert_eq!(open(&url).await.realm(), realm, "{loss}");
        realms.push(realm);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_name_is_never_read_as_part_of_a_statement() {
    let server = shared_server();
    for database in ["user$app", "a$1", "a;b", "{s}{names}", "it's start transaction"] {
        let mut config = lock_mysql::MySqlConfig::from_url(&crate::fixture::patient(&server.url()).unwrap()).unwrap();
        config.table = lock_mysql::Table::parse("lease", Some(database)).unwrap();
        lock_mysql::init(config.clone()).await.unwrap();
        let locks = crate::fixture::locks(&lock_mysql::MySqlStore::connect(config).await.unwrap().into());
        let guard = locks.lock("job").acquire().await.unwrap();
        guard.renew().await.unwrap();
        guard.release().await.unwrap();
        locks.rw_lock("job").read().await.unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_and_grants_reach_a_replica_that_filters_by_database() {
    let primary = MariaDb::start(&[&LOGS[..], &["--server-id=1", "--binlog-format=statement"]].concat());
    let replica = MariaDb::start(&["--server-id=2", "--replicate-do-db=locks"]);
    follow(&replica, &primary);
    init(&primary.url()).await.unwrap();
    let store = open(&primary.url()).await;
    grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    // The replica lacks this fence, so it would grant a request that the primary has skipped and logged.
    let fenced = Claim::new(name("fenced"), LONG_TTL);
    grant(&*store, &fenced).await;
    store.release(&fenced, Duration::ZERO).await.unwrap();
    let fence = format!(
        "begin; select 1 from leasehold_fence where name = 'fenced' and token = 1 and holder = unhex('{}')
         lock in share mode",
        fenced.holder()
    );
    let _fenced = session(&primary, &fence).await;
    let attempt = Route::Batched.request(&store, &rival_of(&fenced, Share::Lock)).await;
    assert!(matches!(attempt, Attempt::Held(_)), "{attempt:?}");
    // The second grant of a name is a single update.
    for _ in 0..2 {
        let claim = Claim::new(name("reused"), LONG_TTL);
        grant(&*store, &claim).await;
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
    primary.sql("create table last (id int primary key)");
    let has_stopped = || replica.sql("show slave status").contains("doesn't exist");
    eventually("the replica", async || replica.try_sql("select * from last").is_ok() || has_stopped()).await;
    assert_eq!(replica.sql("select state from leasehold where name = 'job'"), "held");
    let leases = "select name, state, token from leasehold order by name";
    assert_eq!(replica.sql(leases), primary.sql(leases));
    assert_eq!(replica.sql("select realm from leasehold_meta"), store.realm().as_str());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inconsistent_fence_rows_are_reported_and_repaired() {
    let table = Table::new().await;
    let (store, t) = (table.open().await, &table.name);
    let (lock, reader) =
        (Claim::new(name("job"), LONG_TTL), Claim::new(name("read"), LONG_TTL).with_share(Share::Read));
    grant(&*store, &lock).await;
    grant(&*store, &reader).await;
    let spoil = format!(
        "set foreign_key_checks = 0;
         update {t}_fence set token = token + 7; update {t}_shares_fence set token = token + 7"
    );
    table.server.sql(&spoil);
    assert_eq!(codes(&warnings(&*store).await), ["table", "queue"]);
    store.release(&lock, Duration::ZERO).await.unwrap();
    grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    let owner = open(&table.url_of("root", "")).await;
    owner.new_realm().await.unwrap();
    assert_eq!(warnings(&*owner).await, []);
    table.server.sql(&spoil);
    init(&table.url_of("root", "")).await.unwrap();
    for leases in [t.clone(), format!("{t}_shares")] {
        let rows = |table_name: &str| table.server.sql(&format!("select name, token, hex(holder) from {table_name}"));
        assert_eq!(rows(&format!("{leases}_fence")), rows(&leases));
    }
    assert_eq!(owner.inspect(reader.name(), Space::Locks).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_waits_for_a_concurrent_init() {
    let table = Table::new().await;
    let slow = session(&table.server, &format!("begin; select * from {}_meta for update", table.name)).await;
    let url = table.url_of("root", "");
    let mut waiting = std::pin::pin!(init(&url));
    // Longer than a lock operation waits for a row.
    let early = tokio::time::timeout(Duration::from_secs(3), &mut waiting).await;
    assert!(early.is_err(), "{early:?}");
    drop(slow);
    waiting.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_keep_rising_after_the_lease_table_is_emptied() {
    let table = Table::new().await;
    let (store, t) = (table.open().await, &table.name);
    let next = async |share| {
        let claim = Claim::new(name("job"), LONG_TTL).with_share(share);
        let token = grant(&*store, &claim).await;
        store.release(&claim, Duration::ZERO).await.unwrap();
        token.number()
    };
    let realm = store.realm();
    store.prune(LONG_TTL).await.unwrap();
    assert_eq!(next(Share::Lock).await, 1);
    table.server.sql(&format!("update {t} set expires_at = '2000-01-01'"));
    assert_eq!(store.prune(LONG_TTL).await.unwrap(), 1);
    let mut last = next(Share::Lock).await;
    assert_eq!(last, 2, "pruning keeps count of the tokens");
    let truncate = format!("set foreign_key_checks = 0; truncate {t}; truncate {t}_fence");
    for (loss, share) in
        [(&format!("delete from {t}"), Share::Lock), (&truncate, Share::Lock), (&truncate, Share::Read)]
    {
        table.server.sql(loss);
        init(&table.url_of("root", "")).await.unwrap();
        store.prune(LONG_TTL).await.unwrap();
        let token = next(share).await;
        assert!(token > last, "{loss}: {token} after {last}");
        last = token;
    }
    table.server.sql(&format!("set foreign_key_checks = 0; truncate {t}"));
    let token = next(Share::Lock).await;
    assert!(token > last, "{token} after {last}");
    assert_eq!(table.server.sql(&format!("select token from {t}_fence")), token.to_string());
    assert_eq!(store.realm(), realm);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_recreates_no_lease_table_if_it_may_not_change_the_realm() {
    let table = Table::new().await;
    let t = &table.name;
    table.server.sql(&format!(
        "drop table {t}_fence, {t};
         create user {t}_owner@'127.0.0.1';
         grant create, references, select, insert on locks.* to {t}_owner@'127.0.0.1'"
    ));
    let error = init(&table.url_of(&format!("{t}_owner"), "")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
}
