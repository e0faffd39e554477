//! Failover to a lagging standby.

use std::time::Duration;

use lock_core::{Claim, ErrorKind, Fault, FencingToken, Guarantees, LockStore, Locks};
use lock_testkit::{PostgresServer, equal, eventually};

use crate::fixture::{LONG_TTL, codes, grant, init, locks, name, open, refusal, try_open, warnings};

/// True if a resource that has seen the later token refuses the earlier one.
async fn refuses(later: &FencingToken, earlier: &FencingToken) -> bool {
    let resource = lock_core::Fence::in_memory();
    drop(resource.enter(&name("job"), later).await.unwrap());
    resource.enter(&name("job"), earlier).await.is_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_to_lagging_standby_repeats_a_token() {
    let mut primary = PostgresServer::start(&[]);
    init(&primary.url()).await.unwrap();
    let alone = open(&primary.url()).await;
    assert!(Locks::builder_of(alone).build().for_correctness().is_ok(), "a standalone server was refused");
    let two_hosts = format!("postgres://postgres@127.0.0.1:{0},localhost:{0}/postgres", primary.port());
    assert!(refusal(&two_hosts).await.is_some(), "the URL's second host may be a standby");

    let standby = PostgresServer::standby_of(&primary, &[]);
    let both = format!("postgres://postgres@127.0.0.1:{},127.0.0.1:{}/postgres", primary.port(), standby.port());
    // The weaker guarantee is reported in advance, whether the server or the URL reveals the standby.
    for url in [&primary.url(), &both] {
        let store = open(url).await;
        let tokens = store.guarantees().tokens_survive.unwrap();
        assert!(!tokens.contains(Fault::FailOver.into()), "{tokens}");
        assert_eq!(codes(&warnings(&*store).await), ["standby"]);
        let refused = Locks::builder_of(store).build().for_correctness().err().unwrap();
        assert_eq!(refused.kind(), ErrorKind::TooWeak);
        assert!(refused.to_string().contains("fail-over"), "{refused}");
    }
    let near = open(&both).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let first = grant(&*near, &claim).await;
    near.release(&claim, Duration::ZERO).await.unwrap();
    eventually("the standby's copy", async || {
        equal(standby.psql("select count(*) from leasehold where holder is null"), "1")
    })
    .await;
    // Replication is cut: the standby never receives what is granted now.
    standby.psql("alter system set primary_conninfo = ''");
    standby.psql("select pg_reload_conf()");
    eventually("replication to stop", async || equal(primary.psql("select count(*) from pg_stat_replication"), "0"))
        .await;
    let guard = locks(&near).lock("job").acquire().await.unwrap();
    let old = guard.token_if_any().unwrap().clone();
    assert!(old > first);
    primary.kill();
    standby.promote();

    let far = open(&both).await;
    let new = grant(&*far, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(guard.is_valid(), "the old guard should still be valid");
    assert_eq!(new, old, "expected a duplicate token");
    assert!(!refuses(&new, &old).await, "a fence distinguished equal tokens");
    // The old holder's process finds the new primary, and detects that its lease is lost.
    let started = std::time::Instant::now();
    while guard.is_valid() {
        assert!(guard.renew().await.is_err(), "a lost lease was renewed");
        assert!(started.elapsed() < lock_testkit::WAIT_TIMEOUT, "the guard is still valid after the failover");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    // The former primary could come back as a standby, which the timeline alone must reveal.
    standby.psql("update leasehold_meta set standby_seen = null");
    assert!(refusal(&standby.url()).await.is_some(), "an earlier failover was not noticed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_can_be_declared_and_lone_standby_is_refused() {
    let primary = PostgresServer::start(&[]);
    init(&primary.url()).await.unwrap();
    let standby = PostgresServer::standby_of(&primary, &[]);
    let declared = open(&format!("{}?failover=synchronous", primary.url())).await;
    assert!(declared.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    let error = try_open(&standby.url()).await.err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.to_string().contains("standby"), "{error}");
    // A primary that waits for its standby: this is detected.
    primary.psql("alter system set synchronous_standby_names = '*'");
    primary.psql("select pg_reload_conf()");
    eventually("a standby that is waited for", async || {
        equal(primary.psql("select count(*) from pg_stat_replication where sync_state = 'sync'"), "1")
    })
    .await;
    let waits = open(&primary.url()).await;
    assert!(waits.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty(), "{:?}", waits.guarantees());
    grant(&*waits, &Claim::new(name("job"), LONG_TTL)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnected_standby_is_remembered() {
    let primary = PostgresServer::start(&[]);
    init(&primary.url()).await.unwrap();
    let guarantees = async || open(&primary.url()).await.guarantees().tokens_survive.unwrap();
    assert!(guarantees().await.contains(Fault::FailOver.into()), "no failover guarantee without a standby");
    let mut standby = PostgresServer::standby_of(&primary, &[]);
    assert!(!guarantees().await.contains(Fault::FailOver.into()), "failover guarantee despite a connected replica");
    standby.kill();
    eventually("the standby to disconnect", async || {
        equal(primary.psql("select count(*) from pg_stat_replication"), "0")
    })
    .await;
    assert!(!guarantees().await.contains(Fault::FailOver.into()), "the disconnected standby was forgotten");
    let found = warnings(&*open(&primary.url()).await).await;
    assert!(codes(&found) == ["standby"] && found[0].text.contains("seen before"), "{found:?}");
    // A declaration overrides the record.
    let declared = open(&format!("{}?failover=none", primary.url())).await;
    assert!(declared.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replication_settings_reveal_a_standby() {
    for (change, says) in [
        ("create role feeds login replication", "a replication role exists"),
        ("alter system set wal_keep_size = '64MB'; select pg_reload_conf()", "wal_keep_size"),
        ("alter system set primary_conninfo = 'host=elsewhere'; select pg_reload_conf()", "primary_conninfo"),
    ] {
        let server = PostgresServer::start(&[]);
        init(&server.url()).await.unwrap();
        for statement in change.split("; ") {
            server.psql(statement);
        }
        // The server reloads its settings soon.
        let store = eventually(says, async || {
            let store = open(&server.url()).await;
            let findings = store.diagnose().await.unwrap();
            if findings.iter().any(|finding| finding.text.contains(says)) { Ok(store) } else { Err(findings) }
        })
        .await;
        assert!(!store.guarantees().tokens_survive.unwrap().contains(Fault::FailOver.into()), "{change}");
    }
}
