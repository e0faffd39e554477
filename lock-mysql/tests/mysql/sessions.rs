//! The settings of a session, whatever the defaults of the server are.

use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore, ReleaseOutcome, Share};
use lock_testkit::{MariaDb, Proxy, eventually};

use crate::fixture::{LONG_TTL, grant, init, name, open, request};
use crate::scene::{Ending, Scene, new_claim, rival_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_work_with_any_server_defaults() {
    let server = MariaDb::start(&[
        "--sql-mode=ANSI,ORACLE,NO_BACKSLASH_ESCAPES,SIMULTANEOUS_ASSIGNMENT,EMPTY_STRING_IS_NULL",
        "--autocommit=0",
        "--transaction-isolation=SERIALIZABLE",
        "--default-time-zone=-11:00",
        "--innodb-lock-wait-timeout=50",
        "--innodb-rollback-on-timeout=on",
        "--character-set-server=utf16",
        "--sql-safe-updates=on",
        "--default-storage-engine=Aria",
        "--lower-case-table-names=1",
    ]);
    // Each session begins with the time of the year 2001, may return one row, and ignores foreign keys.
    server.sql("set global init_connect = 'set timestamp = 1000000000, sql_select_limit = 1, foreign_key_checks = 0'");
    server.sql("create user app@'127.0.0.1'; grant all on locks.* to app@'127.0.0.1'");
    let url = server.url().replace("root@", "app@");
    init(&url).await.unwrap();
    let store = open(&url).await;
    for share in [Share::Lock, Share::Read] {
        let claim = Claim::new(name("job"), LONG_TTL).with_share(share);
        let token = grant(&*store, &claim).await;
        assert_eq!(grant(&*open(&url).await, &claim).await, token, "{share}");
        let other = Claim::new(name("job"), LONG_TTL);
        assert!(matches!(store.request(&other).await.unwrap(), Attempt::Held(_)), "{share}");
        let seen = store.inspect(claim.name(), share.space()).await.unwrap().pop().unwrap();
        let remaining = seen.remaining.unwrap();
        assert!(remaining <= LONG_TTL && remaining > LONG_TTL / 2, "{share}: {seen:?}");
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held, "{share}");
    }
    let tokens = |table| server.sql(&format!("select token from {table}"));
    assert_eq!(tokens("leasehold_fence"), tokens("leasehold"), "the fence did not follow the grants");
    let age = server.sql("select max(abs(timestampdiff(second, since, utc_timestamp()))) < 600 from leasehold");
    assert_eq!(age, "1", "the lease used the session's clock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_are_compared_byte_for_byte() {
    let table = crate::fixture::Table::new().await;
    let store = table.open().await;
    for one in ["job", "JOB", "jöb", "job ", "job\u{301}"] {
        grant(&*store, &Claim::new(name(one), LONG_TTL)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grants_are_committed_and_listed_whatever_the_global_settings() {
    for completion in ["CHAIN", "RELEASE"] {
        let server = MariaDb::start(&[]);
        let url = server.url();
        init(&url).await.unwrap();
        server.sql(&format!("set global completion_type = '{completion}', global sql_select_limit = 1"));
        let mut tokens = Vec::new();
        for _ in 0..3 {
            let (store, claim) = (open(&url).await, Claim::new(name("job"), LONG_TTL));
            tokens.push(grant(&*store, &claim).await);
            assert_eq!(server.sql("select state from leasehold"), "held", "{completion}");
            store.release(&claim, Duration::ZERO).await.unwrap();
        }
        assert!(tokens.is_sorted_by(|a, b| a < b), "{completion}: {tokens:?}");
        let store = open(&url).await;
        for one in ["a", "b"] {
            grant(&*store, &Claim::new(name(one), LONG_TTL)).await;
        }
        assert_eq!(store.list(lock_core::Space::Locks, None, 10).await.unwrap().len(), 2, "{completion}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_audit_trigger_does_not_hide_the_token() {
    let table = crate::fixture::Table::new().await;
    let (store, t) = (table.open().await, &table.name);
    table.server.sql(&format!(
        "create table {t}_audit (id bigint auto_increment primary key, token bigint) auto_increment = 100;
         create trigger {t}_audit after update on {t} for each row insert into {t}_audit (token) values (new.token)"
    ));
    let claims = [(); 3].map(|()| Claim::queueing(name("job"), LONG_TTL));
    assert_eq!(grant(&*store, &claims[0]).await.number(), 1);
    store.release(&claims[0], Duration::ZERO).await.unwrap();
    assert_eq!(grant(&*store, &claims[1]).await.number(), 2);
    assert!(matches!(store.request(&claims[2]).await.unwrap(), lock_core::Attempt::Held(_)));
    store.release(&claims[1], Duration::ZERO).await.unwrap();
    assert_eq!(grant(&*store, &claims[2]).await.number(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_work_when_the_server_prepares_no_more_statements() {
    let table = crate::fixture::Table::on(MariaDb::start(&["--max-prepared-stmt-count=0"]).into()).await;
    let (store, claim) = (table.open().await, Claim::new(name("job"), LONG_TTL));
    grant(&*store, &claim).await;
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_whose_writes_are_not_replicated_is_refused() {
    let server = MariaDb::start(&["--log-bin=binlog", "--init-connect=set sql_log_bin = 0"]);
    let table = crate::fixture::Table::on(server.into()).await;
    table.server.sql(&format!("grant binlog admin on *.* to {}@'127.0.0.1'", table.name));
    let error = crate::fixture::try_open(&table.url("")).await.unwrap_err();
    assert!(error.to_string().contains("sql_log_bin"), "{error}");
}

/// With a trigger on the table, the token is read after the grant.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_that_is_read_late_is_not_the_next_holders() {
    let scene = Scene::new().await;
    let claim = new_claim(Share::Lock, "audited");
    grant(&*scene.store, &claim).await;
    let audit = "create table {t}_audit (id bigint auto_increment primary key);
        create trigger {t}_audit after update on {t} for each row insert into {t}_audit values ()";
    scene.run(audit).await;
    let proxy = Proxy::to(scene.table.server.port());
    let slow = scene.table.open_through(&proxy, "&sslmode=disable").await;

    proxy.hold_at("as reserved");
    let take_over = async {
        eventually("the read of the token", async || proxy.is_holding()).await;
        scene.end(&claim, Ending::Expiry).await;
        grant(&*scene.other, &rival_of(&claim, Share::Lock)).await;
        proxy.forward();
    };
    let (attempt, ()) = tokio::join!(request(&*slow, &claim), take_over);
    assert!(matches!(attempt, Attempt::Held(_)), "{attempt:?}");
}
