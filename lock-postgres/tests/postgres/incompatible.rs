//! Servers that accept the login, but lack something that the store needs. An altered PostgreSQL imitates them.

use lock_core::{Claim, Error, ErrorKind, LockStore as _, Space};
use lock_testkit::{PostgresServer, eventually};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;

use crate::fixture::{LONG_TTL, Table, as_app, grant, init, name, open, refusal, server_with_app, try_open};

const MESSAGE: &str = "not on this server";

/// The body of a function that fails with `sqlstate`.
fn failing(sqlstate: &str) -> String {
    format!("language plpgsql as $$ begin raise '{MESSAGE}' using errcode = '{sqlstate}'; end $$")
}

/// Makes a built-in function fail.
fn break_function(server: &PostgresServer, signature: &str, sqlstate: &str) {
    // The server runs its own code for a built-in function's OID, so the replacement must be a new function.
    let (function, _) = signature.split_once(" returns").unwrap();
    server.psql(&format!("alter function {function} rename to before_{sqlstate}"));
    server.psql(&format!("create function pg_catalog.{signature} {}", failing(sqlstate)));
}

/// A function that each new connection calls.
const OF_FIRST_STATEMENT: &str = "pg_backend_pid() returns integer";

#[track_caller]
fn assert_rejected(error: &Error, kind: ErrorKind) {
    let text = error.to_string();
    assert!(text.contains("rejected a statement that leasehold needs") && text.contains(MESSAGE), "{error:?}");
    assert_eq!(error.kind(), kind, "{error}");
}

/// Checks the error of a new connection, which calls the server incompatible only if it is permanent.
#[track_caller]
fn assert_failed_check(error: &Error, code: &str, kind: ErrorKind) {
    if kind == ErrorKind::Protocol {
        assert_rejected(error, kind);
    } else {
        assert!(error.to_string().contains(&format!("connecting failed ({code}): {MESSAGE}")), "{error:?}");
        assert_eq!(error.kind(), kind, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_without_a_server_is_reported_as_a_closed_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        // Dropping a socket with unread data would reset the connection instead.
        let mut clients = Vec::new();
        while let Ok((mut client, _)) = listener.accept().await {
            let _ = client.shutdown().await;
            clients.push(client);
        }
    });
    for mode in ["disable", "prefer", "require"] {
        let error = try_open(&format!("postgres://app@{address}/orders?sslmode={mode}")).await.unwrap_err();
        assert!(error.to_string().contains("the server or proxy closed the connection"), "{mode}: {error}");
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{mode}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_first_statement_is_permanent_only_for_a_missing_feature() {
    let server = server_with_app(&[]).await;
    for (sqlstate, kind) in [
        ("42883", ErrorKind::Protocol),
        ("42601", ErrorKind::Protocol),
        ("42704", ErrorKind::Protocol),
        ("0A000", ErrorKind::Protocol),
        ("42P05", ErrorKind::Unavailable),
        ("08P01", ErrorKind::Unavailable),
        ("XX000", ErrorKind::Unavailable),
    ] {
        break_function(&server, OF_FIRST_STATEMENT, sqlstate);
        for url in [server.url(), format!("{}?pooler=true", server.url())] {
            assert_failed_check(&try_open(&url).await.unwrap_err(), sqlstate, kind);
            assert_failed_check(&init(&url).await.unwrap_err(), sqlstate, kind);
        }
    }
    break_function(&server, OF_FIRST_STATEMENT, "42501");
    assert_eq!(try_open(&server.url()).await.unwrap_err().kind(), ErrorKind::Denied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_that_has_worked_retries_a_rejected_connection() {
    let server = server_with_app(&[]).await;
    let store = open(&as_app(&server.url())).await;
    break_function(&server, OF_FIRST_STATEMENT, "42883");
    server.psql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'");
    eventually("a rejected connection", async || {
        let Err(error) = store.inspect(&name("job"), Space::Locks).await else { return false };
        assert!(error.is_retryable(), "{error:?}");
        error.to_string().contains(MESSAGE)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_feature_is_permanent_only_in_init_and_while_opening() {
    let server = server_with_app(&[]).await;
    let store = open(&server.url()).await;
    server.psql(&format!(
        "create function refuse_row() returns trigger {};
         create trigger refuse before insert on leasehold execute function refuse_row()",
        failing("0A000")
    ));
    assert_rejected(&store.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap_err(), ErrorKind::Unavailable);

    // The check of the tables calls this function.
    break_function(&server, "row_security_active(oid) returns boolean", "0A000");
    assert_rejected(&try_open(&server.url()).await.unwrap_err(), ErrorKind::Protocol);
    assert_rejected(&init(&server.url()).await.unwrap_err(), ErrorKind::Protocol);

    server.psql(&format!(
        "create function refuse_ddl() returns event_trigger {};
         create event trigger refuse on ddl_command_start execute function refuse_ddl()",
        failing("0A000")
    ));
    let error = init(&server.url()).await.unwrap_err();
    assert_rejected(&error, ErrorKind::Protocol);
    assert!(error.to_string().contains("creating the tables"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_prepared_statement_is_temporary() {
    let table = Table::new().await;
    let store = table.open().await;
    let read = async || store.run_store().unwrap().read_runs(&name("job")).await;
    // The second use prepares the statement.
    read().await.unwrap();
    read().await.unwrap();
    let shares = format!("{}_shares", table.name);
    table.server.psql(&format!("alter table {shares} alter info type varchar"));
    // Outside a transaction, sqlx prepares the statement again.
    read().await.unwrap();

    // It does not if the error lacks the server's routine, as behind some proxies.
    let (schema, unqualified) = shares.split_once('.').unwrap();
    table.server.psql(&format!(
        "create function {shares}_stale() returns boolean stable language plpgsql as
             $$ begin raise 'cached plan must not change result type' using errcode = '0A000'; end $$;
         alter table {shares} rename to real_shares;
         create view {shares} as select * from {schema}.real_shares where {shares}_stale()"
    ));
    let error = read().await.unwrap_err();
    assert!(error.is_retryable() && error.to_string().contains("prepared statement"), "{error:?}");
    table.server.psql(&format!("drop view {shares}; alter table {schema}.real_shares rename to {unqualified}"));
    read().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_probe_advises_a_privilege_only_after_a_denial() {
    let server = server_with_app(&[]).await;
    let url = as_app(&server.url());
    for (sqlstate, is_denied) in [("55000", false), ("0A000", false), ("42501", true)] {
        break_function(&server, "pg_current_wal_lsn() returns pg_lsn", sqlstate);
        let text = refusal(&url).await.unwrap();
        assert!(text.contains(MESSAGE) && text.contains("failover=synchronous"), "{text}");
        assert_eq!(text.contains("allow it"), is_denied, "{text}");
        assert_eq!(refusal(&format!("{url}?failover=synchronous")).await, None);
        grant(&*open(&url).await, &Claim::new(name(sqlstate), LONG_TTL)).await;
    }
}
