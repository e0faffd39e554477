//! New data is a new realm, and every role sees the same one.

use std::time::Duration;

use lock_core::{Claim, FencingToken, LockStore as _, Registry};
use lock_postgres::PostgresDriver;
use lock_testkit::{PostgresServer, eventually};

use crate::fixture::{LONG_TTL, Table, as_app, grant, init, name, open, server_with_app, shared_server};

/// The token that a new process gets.
async fn next_token(url: &str) -> FencingToken {
    let (store, claim) = (open(url).await, Claim::new(name("job"), LONG_TTL));
    let token = grant(&*store, &claim).await;
    store.release(&claim, Duration::ZERO).await.unwrap();
    token
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saved_script_begins_a_new_realm_for_each_new_table() {
    let server = shared_server();
    let url = format!("{}?table=saved.lease", server.url());
    let script = Registry::new().with(PostgresDriver).init_script(&url.parse().unwrap()).unwrap().unwrap();
    server.psql(&script);
    let first = next_token(&url).await;
    server.psql("drop schema saved cascade");
    server.psql(&script);
    assert_ne!(next_token(&url).await.realm(), first.realm());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recreated_lease_table_begins_a_new_realm() {
    // Unlike a current ID, that of an early release does not show which table it was made for.
    for id in ["realm", "'85d3460650b71a3e8a7df6506563d837'"] {
        let table = Table::new().await;
        table.server.psql(&format!("update {}_meta set realm = {id}", table.name));
        let running = table.open().await;
        let first = next_token(&table.url("")).await;
        table.server.psql(&format!("drop table {}", table.name));
        init(&table.url("")).await.unwrap();
        assert_ne!(next_token(&table.url("")).await.realm(), first.realm());
        let token = grant(&*running, &Claim::new(name("job"), LONG_TTL)).await;
        assert_ne!(token.realm(), first.realm(), "an open store issued a restarted token in the old realm");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_in_the_same_cluster_is_a_new_realm() {
    let server = server_with_app(&[]).await;
    let first = next_token(&server.url()).await;
    let dump = tempfile::NamedTempFile::new().unwrap();
    assert!(server.client("pg_dump").args(["postgres", "-f"]).arg(dump.path()).status().unwrap().success());
    server.psql("create database copy");
    assert!(server.client("psql").args(["-Xq", "copy", "-f"]).arg(dump.path()).output().unwrap().status.success());
    let copy = format!("postgres://app@127.0.0.1:{}/copy", server.port());
    let copied = next_token(&copy).await;
    assert_ne!(copied.realm(), first.realm());
    assert!(next_token(&copy).await > copied);
    server.psql("create database clone template postgres");
    assert_ne!(next_token(&copy.replace("/copy", "/clone")).await.realm(), first.realm());
    server.psql("vacuum full");
    assert!(next_token(&server.url()).await > first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_role_sees_the_same_realm_and_existing_realms_stay() {
    let server = PostgresServer::start(&[]);
    server.psql(
        "create role app login; create schema app authorization app; grant pg_read_all_data, pg_write_all_data to app",
    );
    let url = |table: &str| format!("{}?table={table}", server.url());
    let realms = async |table| (open(&url(table)).await.realm(), open(&as_app(&url(table))).await.realm());
    for table in ["earlier", "released"] {
        init(&url(table)).await.unwrap();
    }
    // Released versions drew all digits at random.
    let id = "85d3460650b71a3e8a7df6506563d837";
    server.psql(&format!("update released_meta set realm = '{id}'"));
    let before = realms("earlier").await;
    server.psql("revoke execute on function pg_control_system() from public");
    assert_eq!(realms("earlier").await, before);

    init(&url("released")).await.unwrap();
    let (privileged, ordinary) = realms("released").await;
    let system = server.psql("select system_identifier from pg_control_system()");
    assert_eq!(privileged.as_str(), format!("postgres:{system}-{id}"));
    assert_eq!(ordinary.as_str(), format!("postgres:{id}"));
    open(&as_app(&url("released"))).await.new_realm().await.unwrap();

    init(&url("by_superuser")).await.unwrap();
    init(&as_app(&url("app.by_owner"))).await.unwrap();
    for table in ["released", "by_superuser", "app.by_owner"] {
        let (privileged, ordinary) = realms(table).await;
        assert_eq!(privileged, ordinary, "{table}");
        let first = next_token(&url(table)).await;
        assert!(next_token(&as_app(&url(table))).await > first, "{table}");
    }

    // This table's ID lacks the system identifier, which its creator could not read.
    eventually("a copy of the idle database", async || server.try_psql("create database clone template postgres"))
        .await;
    let clone = url("app.by_owner").replace("/postgres?", "/clone?");
    assert_ne!(next_token(&clone).await.realm(), next_token(&url("app.by_owner")).await.realm());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_keep_rising_after_rows_are_deleted_by_hand() {
    let table = Table::new().await;
    let mut last = next_token(&table.url("")).await;
    for removal in ["delete from", "truncate"] {
        table.server.psql(&format!("{removal} {}", table.name));
        let next = next_token(&table.url("")).await;
        assert!(next > last, "{removal}: {last}, then {next}");
        last = next;
    }
}
