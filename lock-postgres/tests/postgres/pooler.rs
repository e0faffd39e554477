//! Behind a pooler that shares connections between transactions.

use std::time::Duration;

use lock_core::{Attempt, Claim, ErrorKind, LockStore, Registry, Space, WaitStyle};
use lock_postgres::PostgresDriver;
use lock_testkit::{Authority, PgBouncer, bounded};

use crate::fixture::{
    LONG_TTL, Table, assert_reports_a_pooler, grant, init, locks, name, open, open_any, shared_server,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pooler_is_found_out_and_said() {
    let table = Table::new().await;
    let server = &*table.server;
    let direct = table.open().await;
    assert_eq!(direct.guarantees().waiting, WaitStyle::Queued);
    // One refuses settings that it does not know; the other ignores them.
    for pooler in [PgBouncer::start(server), PgBouncer::start_ignoring_options(server)] {
        let pooled = open(&format!("{}?table={}", pooler.url(), table.name)).await;
        assert_eq!(pooled.guarantees().waiting, WaitStyle::Queued);
        assert_reports_a_pooler(&*pooled).await;
        assert_eq!(pooled.realm(), direct.realm(), "the realm differs behind the pooler");
        let claim = Claim::new(name("job"), LONG_TTL);
        let token = grant(&*pooled, &claim).await;
        assert_eq!(grant(&*direct, &claim).await, token, "the token differs behind the pooler");
        let waiter = tokio::spawn(locks(&pooled).lock("job").acquire());
        direct.release(&claim, Duration::ZERO).await.unwrap();
        waiter.await.unwrap().unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_clients_get_their_own_replies() {
    let table = Table::new().await;
    let pooler = PgBouncer::start(&table.server);
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..4 {
        let store = open(&format!("{}?table={}", pooler.url(), table.name)).await;
        for task in 0..4 {
            let store = store.clone();
            tasks.spawn(async move {
                for turn in 0..25 {
                    let claim = Claim::new(name(&format!("job {number} {task} {turn} '; --")), LONG_TTL);
                    grant(&*store, &claim).await;
                    let by = store.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap();
                    assert_eq!(by.holder, Some(claim.holder()));
                    if turn % 2 == 0 {
                        store.release(&claim, Duration::ZERO).await.unwrap();
                    }
                }
            });
        }
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
    let rows = table.server.psql(&format!("select count(*), count(holder) from {}", table.name));
    assert_eq!(rows, "400|192");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advisory_locks_are_refused() {
    let server = shared_server();
    let keys = "?table=refused.lease&mode=advisory";
    init(&format!("{}{keys}", server.url())).await.unwrap();
    for pooler in [PgBouncer::start(&server), PgBouncer::start_ignoring_options(&server)] {
        let error = open_any(&format!("{}{keys}", pooler.url())).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains("pooler"), "{error}");
    }
    open_any(&format!("{}{keys}", server.url())).await.unwrap();
}

/// Counts the statements that try to write a lease or a queue entry, as every request does, even if they change no row.
const COUNT_WRITES: &str = "create table {t}_writes ();
    create function {t}_count() returns trigger language plpgsql
        as 'begin insert into {t}_writes default values; return null; end';
    create trigger counted before insert or update on {t} for each statement execute function {t}_count();
    create trigger counted before insert or update on {t}_queue for each statement execute function {t}_count()";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_waiter_polls_without_requests_until_the_release() {
    let table = Table::new().await;
    let pooler = PgBouncer::start(&table.server);
    let store = open(&format!("{}?table={}&poll_interval=10ms", pooler.url(), table.name)).await;
    let (holder, waiter) = (Claim::new(name("job"), LONG_TTL), Claim::queueing(name("job"), LONG_TTL));
    grant(&*store, &holder).await;
    table.server.psql(&COUNT_WRITES.replace("{t}", &table.name));
    let writes = || table.server.psql(&format!("select count(*) from {}_writes", table.name));
    let Attempt::Held(held) = store.request(&waiter).await.unwrap() else { panic!("a held lock was granted") };
    let after_request = writes();
    assert_ne!(after_request, "0", "the triggers missed a request");

    let mut waiting = store.wait(&waiter, &held);
    assert!(tokio::time::timeout(Duration::from_millis(500), &mut waiting).await.is_err(), "the lock is still held");
    assert_eq!(writes(), after_request, "the waiter sent requests while it polled");
    store.release(&holder, Duration::ZERO).await.unwrap();
    bounded("a poll to see the release", waiting).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timeout_after_the_login_names_connect_timeout() {
    let server = shared_server();
    let pooler = PgBouncer::start(&server);
    let psql = |database: &str, command: &str| {
        let url = format!("postgres://postgres@127.0.0.1:{}/{database}", pooler.port());
        let output = std::process::Command::new("psql").args(["-X", "-c", command, &url]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    // PgBouncer answers logins itself once it has had a server connection.
    psql("postgres", "select 1");
    psql("pgbouncer", "pause");
    let check = async |parameters: &str, remedy: &str| {
        let url = pooler.url() + parameters;
        let error = Registry::new().with(PostgresDriver).connect(url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
        let text = error.to_string();
        assert!(text.contains("the login succeeded") && text.contains(remedy), "{text}");
        assert!(!text.contains("listening"), "{text}");
    };
    tokio::join!(check("", "set connect_timeout=2s"), check("?connect_timeout=5s", "raise connect_timeout"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pooler_that_requires_tls_is_no_outage() {
    let (table, authority) = (Table::new().await, Authority::new());
    authority.sign("pooler", "DNS:localhost");
    let [certificate, key] = ["pooler.pem", "pooler.key"].map(|file| authority.file(file));
    let pooler = PgBouncer::start_requiring_tls(&table.server, &certificate, &key);
    let url = |mode: &str| format!("{}?table={}&sslmode={mode}", pooler.url(), table.name);
    let error = open_any(&url("disable")).await.err().unwrap();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("sslmode=require"), "{error:?}");
    for mode in ["allow", "prefer", "require"] {
        open_any(&url(mode)).await.expect(mode);
    }
}
