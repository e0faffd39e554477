//! Sessions that end without a release, such as those of an agent that leaves the cluster. Their locks must not be
//! granted again while a holder's guard is valid.

use std::time::Instant;

use lock_core::{BreakMode, ErrorKind, Fault, LossReason, Result};
use lock_testkit::Consul;

use crate::fixture::{FIRST_RELEASE_PRIVILEGES, locks, locks_at, secs, shared_server, unique_name, wait_for_removal};
use crate::privileges;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_and_holds_outlive_their_agent() -> Result<()> {
    let consul = Consul::start(1);
    let mut client = consul.start_client("client");
    let server = consul.server(0);
    let ours = locks_at(&format!("{},{}/app?lock_delay=0s", client.endpoint(), server.endpoint())).await;
    let others = locks_at(&format!("{}/app", server.endpoint())).await;
    let guard = ours.lock("held").ttl(secs(360)).acquire().await?;
    let permit = ours.semaphore("pool", 1).ttl(secs(360)).acquire().await?;
    ours.lock("nightly").hold_at_least(secs(3600)).acquire().await?.release().await?;
    let _evicted = others.lock("broken").ttl(secs(360)).acquire().await?;
    ours.break_lock("broken", &ours.inspect("broken").await?[0], BreakMode::Revoke).await?.unwrap();

    client.stop();
    wait_for_removal(server, "client");
    for name in ["held", "nightly", "broken"] {
        assert!(others.lock(name).try_acquire().await?.is_none(), "{name} was freed");
    }
    assert!(others.semaphore("pool", 1).try_acquire().await?.is_none());
    guard.renew().await?;
    permit.renew().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn lock_on_departed_agent_stays_blocked_until_expiry() -> Result<()> {
    let consul = Consul::start_with_acl(1);
    let (mut client, token) = (consul.start_client("client"), consul.create_token(FIRST_RELEASE_PRIVILEGES));
    let others = locks_at(&format!("{token}@{}/app", consul.server(0).endpoint())).await;
    let ours = locks_at(&format!("{token}@127.0.0.1:{}/app?lock_delay=0s", client.proxy().port())).await;
    let guard = ours.lock("job").ttl(secs(10)).acquire().await?;
    let permit = ours.semaphore("job", 1).ttl(secs(10)).acquire().await?;
    let started = Instant::now();
    ours.lock("nightly").hold_at_least(secs(10)).acquire().await?.release().await?;
    // The holder is partitioned before its agent leaves, so it cannot learn that its session has ended.
    client.proxy().cut();
    client.stop();
    wait_for_removal(consul.server(0), "client");
    assert!(guard.is_valid() && permit.is_valid(), "the test was too slow");
    // Each name is granted to another client only after its lease or hold has expired.
    let lock = async {
        let _next = others.lock("job").wait(secs(60)).acquire().await.unwrap();
        assert_eq!(guard.check(), Err(LossReason::Expired), "the lock was granted twice");
    };
    let semaphore = async {
        let _next = others.semaphore("job", 1).wait(secs(60)).acquire().await.unwrap();
        assert_eq!(permit.check(), Err(LossReason::Expired), "the permit was granted twice");
    };
    let nightly = async {
        let _next = others.lock("nightly").wait(secs(60)).acquire().await.unwrap();
        assert!(started.elapsed() >= secs(10), "the minimum hold time was cut short");
    };
    tokio::join!(lock, semaphore, nightly);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ttl_is_limited_until_the_node_is_registered() -> Result<()> {
    let consul = Consul::start_with_acl(1);
    let place = |rules: &str| format!("{}@{}/app", consul.create_token(rules), consul.server(0).endpoint());
    let ours = locks_at(&place(FIRST_RELEASE_PRIVILEGES)).await;
    let guard = ours.for_correctness()?.lock("job").ttl(secs(360)).acquire().await?;
    assert_eq!(guard.ttl(), secs(60));
    assert!(!ours.guarantees().records_survive.contains(Fault::Crash.into()));
    assert_eq!(ours.lock("long").ttl(secs(61)).fixed().acquire().await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    // A block has no holder to overlap with, and such tokens could always set a long one.
    ours.lock("nightly").hold_at_least(secs(3600)).acquire().await?.release().await?;
    assert!(ours.inspect("nightly").await?[0].vacant);
    // A block that ends on time leaves no lock-delay behind.
    ours.lock("brief").hold_at_least(secs(1)).acquire().await?.release().await?;
    ours.lock("brief").wait(secs(60)).acquire().await?.release().await?;

    let long = locks_at(&place(&privileges::documented())).await.lock("long").ttl(secs(360)).acquire().await?;
    let seen = ours.inspect("long").await?.remove(0);
    let refused = ours.break_lock("long", &seen, BreakMode::Revoke).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidConfig, "{refused}");
    long.release().await?;

    let ours = locks_at(&place(FIRST_RELEASE_PRIVILEGES)).await;
    assert!(ours.guarantees().records_survive.contains(Fault::Crash.into()));
    assert_eq!(ours.lock("long").ttl(secs(360)).fixed().acquire().await?.ttl(), secs(360));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deregistered_node_is_registered_again() -> Result<()> {
    let consul = Consul::start(1);
    let ours = locks(consul.endpoints(), secs(60)).await;
    consul.server(0).http("PUT", "/v1/catalog/deregister", r#"{"Node":"leasehold-sessions"}"#).unwrap();
    let _guard = ours.lock("job").try_acquire().await?.unwrap();
    let (_, sessions) = consul.server(0).http("GET", "/v1/session/node/leasehold-sessions", "").unwrap();
    assert!(sessions.contains("\"ID\""), "{sessions}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn durations_beyond_the_longest_session_are_refused() {
    const DAY: u64 = 86_400;
    let ours = locks(shared_server().endpoints(), secs(60)).await;
    let lock = || ours.lock(unique_name("long"));
    for lock in [lock().ttl(secs(2 * DAY)).fixed(), lock().hold_at_least(secs(6 * DAY))] {
        let error = lock.acquire().await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("1day"), "{error}");
    }
    assert_eq!(lock().ttl(secs(2 * DAY)).acquire().await.unwrap().ttl(), secs(DAY));
    assert_eq!(ours.guarantees().limits.shortest_ttl, Some(Consul::SHORTEST_TTL));
}

#[tokio::test(flavor = "multi_thread")]
async fn vanished_holder_blocks_for_ttl_and_lock_delay() -> Result<()> {
    let (consul, name, ttl) = (Consul::start(1), unique_name("vanished"), secs(2));
    let vanishing = locks(consul.proxy_endpoints(), ttl).await;
    let others = locks(consul.endpoints(), ttl).await;
    let guard = vanishing.lock(&name).acquire().await?;
    let renewed_at = Instant::now();
    guard.renew().await?;
    consul.server(0).proxy().cut();
    let next = others.lock(&name).wait(secs(60)).acquire().await?;
    let free_after = renewed_at.elapsed();
    println!("free after {:.1} TTLs", free_after.as_secs_f64() / ttl.as_secs_f64());
    assert!(
        !guard.is_valid() && free_after >= ttl * 2,
        "the lock should stay blocked for a TTL and a lock-delay: {free_after:?}"
    );
    next.release().await
}
