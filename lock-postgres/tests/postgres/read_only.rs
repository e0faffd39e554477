//! An old primary that the operator made read-only and left running.

use std::time::Duration;

use lock_core::{Claim, ErrorKind, LockStore as _, LossReason, Space};
use lock_testkit::{PgBouncer, PostgresServer, WAIT_TIMEOUT, equal, eventually};
use tokio::time::timeout;

use crate::fixture::{
    LONG_TTL, as_app, grant, init, locks, name, open, open_any, server_with_app, try_open, url_of_both,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_server_grants_nothing_and_ends_advisory_locks() {
    let server = server_with_app(&[]).await;
    let pooler = PgBouncer::start(&server);
    let advisory = format!("{}?mode=advisory", server.url());
    init(&advisory).await.unwrap();
    let advisory = lock_core::Locks::builder_of(open_any(&advisory).await.unwrap()).ttl(LONG_TTL).build();
    let guard = advisory.lock("7").acquire().await.unwrap();
    let urls = [as_app(&server.url()), as_app(&pooler.url())];
    let stores = [open(&urls[0]).await, open(&urls[1]).await];
    server.set("default_transaction_read_only", "on");
    for (url, store) in urls.iter().zip(stores) {
        let error = store.request(&Claim::new(name(url), LONG_TTL)).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("read-only"), "{error}");
        assert_eq!(try_open(url).await.unwrap_err().kind(), ErrorKind::Unavailable);
    }
    assert_eq!(timeout(WAIT_TIMEOUT, guard.lost()).await.unwrap(), LossReason::SessionEnded);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_that_carries_the_primary_check_writes_nothing_on_a_former_primary() {
    let server = server_with_app(&[]).await;
    let pooler = PgBouncer::start(&server);
    let mut held = Vec::new();
    for url in [as_app(&server.url()), as_app(&pooler.url())] {
        let store = open(&url).await;
        let claim = Claim::new(name(&url), LONG_TTL);
        grant(&*store, &claim).await;
        held.push((store, claim));
    }
    // The open sessions stay writable, so only the check can stop them. It is due after a second.
    server.psql("alter database postgres set default_transaction_read_only = on");
    tokio::time::sleep(Duration::from_secs(1)).await;
    for (store, claim) in held {
        let error = store.release(&claim, Duration::ZERO).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("read-only"), "{error}");
    }
    assert_eq!(server.psql("select count(holder) from leasehold"), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn holders_waiters_and_watchers_move_to_the_new_primary() {
    // The second form reaches only new sessions.
    for change in ["alter system", "alter database postgres"] {
        let old = server_with_app(&[]).await;
        let new = PostgresServer::standby_of(&old, &[]);
        let url = format!("{}?target_session_attrs=read-write", url_of_both(&old, &new));
        let (holder, watcher) = (open(&url).await, open(&url).await);
        let guard = locks(&holder).lock("job").acquire().await.unwrap();
        let waiter = tokio::spawn(locks(&open(&url).await).lock("job").acquire());
        eventually("a replicated waiter", async || equal(new.psql("select waited_for from leasehold"), "t")).await;
        let watching = tokio::spawn(async move {
            while watcher.inspect(&name("later"), Space::Locks).await.map_or(true, |holders| holders.is_empty()) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
        new.promote();
        old.psql(&format!("{change} set default_transaction_read_only = on"));
        old.psql("select pg_reload_conf()");
        eventually("a read-only server", async || equal(old.psql("show transaction_read_only"), "on")).await;

        grant(&*open(&url).await, &Claim::new(name("later"), LONG_TTL)).await;
        assert_eq!(new.psql("select count(*) from leasehold where name = 'later'"), "1", "{change}");
        timeout(WAIT_TIMEOUT, watching).await.expect("the watcher moves").unwrap();
        // The waiter leaves although nothing is released on the old server.
        let connections = "select count(*) from pg_stat_activity where usename = 'app'";
        eventually("only the holder's idle connection", async || old.psql(connections).parse::<u32>().unwrap() <= 1)
            .await;
        guard.release().await.unwrap();
        let next = timeout(WAIT_TIMEOUT, waiter).await.expect("the waiter moves").unwrap().unwrap();
        assert_eq!(new.psql("select holder from leasehold where name = 'job'"), next.holder().to_string());
    }
}
