//! Creating, migrating and validating the tables.

use std::io::Write as _;
use std::process::Stdio;

use lock_core::{Claim, ErrorKind, LockStore};
use lock_testkit::{PostgresServer, equal, eventually};

use crate::fixture::{LONG_TTL, Table, grant, init, name, open_any, try_open};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_or_incompatible_tables_are_refused() {
    let table = Table::new().await;
    let missing = try_open(&format!("{}?table=nowhere.lease", table.server.url())).await.err().unwrap();
    let other_mode = open_any(&table.url("&mode=advisory")).await.err().unwrap();
    table.server.psql(&format!("update {}_meta set version = 3", table.name));
    let newer = try_open(&table.url("")).await.err().unwrap();
    let init_newer = init(&table.url("")).await.err().unwrap();
    for (error, says) in [
        (missing, "leasehold init"),
        (other_mode, "for mode=rows"),
        (newer, "newer layout 3"),
        (init_newer, "newer layout 3"),
    ] {
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
        assert!(error.to_string().contains(says), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unlogged_table_has_no_crash_guarantee() {
    for suffix in ["", "_shares"] {
        let table = Table::new().await;
        table.server.psql(&format!("alter table {}{suffix} set unlogged", table.name));
        let store = table.open().await;
        assert!(store.guarantees().records_survive.is_empty(), "{:?}", store.guarantees());
        let locks = lock_core::Locks::builder_of(store).build();
        assert_eq!(locks.for_correctness().err().unwrap().kind(), ErrorKind::TooWeak);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_migrates_layout_1_and_keeps_its_leases() {
    let table = Table::new().await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let token = grant(&*table.open().await, &claim).await;
    let lease = &table.name;
    table.server.psql(&format!(
        "alter table {lease}_meta drop column pruned_to, drop column standby_seen;
         alter table {lease} reset (autovacuum_vacuum_threshold, vacuum_truncate);
         update {lease}_meta set version = 1"
    ));
    let older = try_open(&table.url("")).await.err().unwrap();
    assert!(older.kind() == ErrorKind::InvalidConfig && older.to_string().contains("leasehold init"), "{older}");
    init(&table.url("")).await.unwrap();
    let store = table.open().await;
    assert_eq!(grant(&*store, &claim).await, token);
    assert_eq!(store.prune(LONG_TTL).await.unwrap(), 0);
    let settings = format!("select reloptions::text from pg_class where oid = '{lease}'::regclass");
    let settings = table.server.psql(&settings);
    for setting in ["fillfactor=70", "autovacuum_vacuum_threshold=500", "vacuum_truncate=off"] {
        assert!(settings.contains(setting), "{settings}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_drops_the_obsolete_token_index() {
    let table = Table::new().await;
    let indexes = format!("select count(*) from pg_index where indrelid = '{}'::regclass", table.name);
    table.server.psql(&format!("alter table {} add unique (name, token)", table.name));
    assert_eq!(table.server.psql(&indexes), "2");
    init(&table.url("")).await.unwrap();
    assert_eq!(table.server.psql(&indexes), "1", "only the primary key should remain");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_waits_for_init_but_only_briefly_for_tables() {
    let server = PostgresServer::start(&[]);
    let mut other = server.psql_command().stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut session = other.stdin.take().unwrap();
    let count = |condition: &str| server.psql(&format!("select count(*) from pg_locks where {condition}"));
    writeln!(session, "begin; select pg_advisory_xact_lock(hashtext('leasehold'));").unwrap();
    eventually("the other init", async || equal(count("locktype = 'advisory'"), "1")).await;
    let url = server.url();
    let waiting = tokio::spawn(async move { init(&url).await });
    let has_waited = "select count(*) from pg_stat_activity
        where wait_event = 'advisory' and query_start < now() - interval '1.5s'";
    eventually("a long wait", async || waiting.is_finished() || server.psql(has_waited) == "1").await;
    writeln!(session, "commit;").unwrap();
    waiting.await.unwrap().unwrap();

    server.psql("alter table leasehold add unique (name, token)");
    writeln!(session, "begin; lock table leasehold in row share mode;").unwrap();
    eventually("a long transaction", async || {
        equal(count("relation = 'leasehold'::regclass and mode = 'RowShareLock'"), "1")
    })
    .await;
    for pooler in [false, true] {
        let error = init(&format!("{}?pooler={pooler}", server.url())).await.unwrap_err();
        assert!(error.to_string().contains("55P03"), "{error}");
    }
    drop(session);
    other.wait().unwrap();
}
