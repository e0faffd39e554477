//! Minimum holds end on time without their process, and never early.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use lock_core::{BreakMode, Claim, ErrorKind, LockName, LockStore as _, Result, Space};
use lock_testkit::{Consul, ConsulServer, WAIT_TIMEOUT};
use serde_json::Value;

use crate::fixture::{
    FIRST_RELEASE_PRIVILEGES, keys, locks, locks_at, secs, shared_server, store, unique_name, value, wait_for_removal,
};
use crate::relay::{Relay, response};

/// A server with Consul's default shortest TTL, on which a short hold cannot be timed by a session.
fn default_server() -> &'static ConsulServer {
    static SHARED: OnceLock<Consul> = OnceLock::new();
    SHARED.get_or_init(|| Consul::start_with(1, r#""session_ttl_min": "10s","#)).server(0)
}

/// Simulates a process that leaves a hold on a lock and on a permit, and then exits.
async fn hold_and_exit(server: &ConsulServer, name: &LockName, hold: Duration) -> Result<()> {
    let has_exited = Arc::new(AtomicBool::new(false));
    let is_cut = has_exited.clone();
    let relay = Relay::to(server, move |request| match is_cut.load(Ordering::SeqCst) {
        true => response(500, "No cluster leader"),
        false => request.forward(),
    });
    let ours = locks(vec![relay.endpoint], secs(60)).await;
    ours.lock(name).hold_at_least(hold).acquire().await?.release().await?;
    ours.semaphore(name, 1).hold_at_least(hold).acquire().await?.release().await?;
    has_exited.store(true, Ordering::SeqCst);
    Ok(())
}

/// The keys and records that block this name.
fn blocks(server: &ConsulServer, name: &LockName) -> Vec<(String, Value)> {
    let own = |key: &String| key.split('/').next() == Some(name.as_str());
    let record = |key: String| Some((key.clone(), serde_json::from_str::<Value>(&value(server, &key)).ok()?));
    let records = keys(server, name.as_str()).into_iter().filter(own).filter_map(record);
    records.filter(|(_, record)| record["revoked"] == true).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn hold_ends_on_time_after_its_process_exits() -> Result<()> {
    let check = async |server: &ConsulServer| {
        let (name, hold, started) = (unique_name("ending"), secs(3), Instant::now());
        let others = locks(vec![server.endpoint()], secs(60)).await;
        hold_and_exit(server, &name, hold).await?;
        let blocks = blocks(server, &name);
        let mut guards = (None, None);
        while guards.0.is_none() || guards.1.is_none() {
            assert!(started.elapsed() < WAIT_TIMEOUT, "the hold lasts as long as its session");
            // Rules out that the end of the session frees the name.
            for (_, record) in &blocks {
                server.http("PUT", &format!("/v1/session/renew/{}", record["session"].as_str().unwrap()), "");
            }
            guards.0 = guards.0.or(others.lock(&name).try_acquire().await?);
            guards.1 = guards.1.or(others.semaphore(&name, 1).try_acquire().await?);
            assert!(started.elapsed() >= hold || (guards.0.is_none() && guards.1.is_none()), "the hold was cut short");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert!(others.guarantees().limits.stretches_hold);
        Ok(())
    };
    tokio::try_join!(check(shared_server().server(0)), check(default_server())).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_clock_does_not_end_a_hold() -> Result<()> {
    let server = default_server();
    let others = locks(vec![server.endpoint()], secs(60)).await;
    assert_eq!(others.guarantees().limits.shortest_ttl, Some(secs(10)));
    for hold in [secs(19), secs(3600)] {
        let (name, started) = (unique_name("skewed"), Instant::now());
        hold_and_exit(server, &name, hold).await?;
        for (key, mut record) in blocks(server, &name) {
            // The end of the hold, as written by a host whose clock shows 1970.
            record["holder"] = format!("{}{:012x}", &record["holder"].as_str().unwrap()[..20], 1).into();
            let flags: u64 = if key.contains('/') { 0xe0f6_9a2b_aa41_4de0 } else { 0x2ddc_cbc0_58a5_0c18 };
            server.http("PUT", &format!("/v1/kv/{key}?flags={flags}"), &record.to_string()).unwrap();
        }
        let is_shown = others.inspect(&name).await?.len() == 1;
        let (lock, permit) = (others.lock(&name).try_acquire().await?, others.semaphore(&name, 1).try_acquire().await?);
        assert!((is_shown && lock.is_none() && permit.is_none()) || started.elapsed() >= hold, "{hold:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn hold_on_agent_node_outlives_agent_and_can_be_broken() -> Result<()> {
    let consul = Consul::start_with_acl(1);
    let (mut client, token) = (consul.start_client("client"), consul.create_token(FIRST_RELEASE_PRIVILEGES));
    let others = locks_at(&format!("{token}@{}/app", consul.server(0).endpoint())).await;
    let ours = locks_at(&format!("{token}@{}/app", client.endpoint())).await;
    ours.lock("nightly").hold_at_least(secs(3600)).acquire().await?.release().await?;
    ours.semaphore("nightly", 1).hold_at_least(secs(3600)).acquire().await?.release().await?;
    client.stop();
    wait_for_removal(consul.server(0), "client");
    // A bare lock-delay names no holder, and would end within a minute.
    let lock = others.lock("nightly").wait(secs(0)).acquire().await.unwrap_err();
    let permit = others.semaphore("nightly", 1).wait(secs(0)).acquire().await.unwrap_err();
    for refusal in [lock, permit] {
        assert!(refusal.held_by().is_some_and(|by| by.vacant && by.remaining > Some(secs(3000))), "{refusal}");
    }
    let seen = others.inspect_in(Space::Permits, "nightly").await?.remove(0);
    others.break_lock("nightly", &seen, BreakMode::Now).await?.unwrap();
    others.semaphore("nightly", 1).wait(WAIT_TIMEOUT).acquire().await?.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn release_refuses_a_hold_beyond_the_longest_session() -> Result<()> {
    let (store, claim) = (store(shared_server().endpoints()).await, Claim::new(unique_name("week"), secs(60)));
    store.request(&claim).await?;
    assert_eq!(store.release(&claim, secs(6 * 86_400)).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn contended_permits_are_all_granted_and_keep_their_hold() -> Result<()> {
    const COUNT: u32 = 30;
    // A try that times out can occupy a permit until it is withdrawn, and the others are then rightly refused.
    let ours =
        lock_core::Locks::builder(store(shared_server().endpoints()).await).ttl(secs(120)).call_timeout(secs(120));
    let (ours, name) = (ours.build(), unique_name("contended"));
    let take = async |_| loop {
        match ours.semaphore(&name, COUNT).hold_at_least(secs(600)).try_acquire().await {
            Ok(permit) => return permit.expect("a free permit was reported as held"),
            Err(error) => assert!(error.is_retryable(), "{error:?}"),
        }
    };
    let permits = join_all((0..COUNT).map(take)).await;
    try_join_all(permits.into_iter().map(|permit| permit.release())).await?;
    let shown = ours.inspect_in(Space::Permits, &name).await?;
    assert_eq!(shown.iter().filter(|by| by.vacant).count(), COUNT as usize);
    assert!(ours.semaphore(&name, COUNT).try_acquire().await?.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn permit_calls_that_lose_every_race_are_retryable() -> Result<()> {
    let (name, loses) = (unique_name("raced"), Arc::new(AtomicBool::new(false)));
    let is_losing = loses.clone();
    let relay = Relay::to(shared_server().server(0), move |request| {
        match is_losing.load(Ordering::SeqCst) && request.body.contains(r#""Verb":"cas""#) {
            true => response(409, r#"{"Errors":[{"OpIndex":1,"What":"index is stale"}]}"#),
            false => request.forward(),
        }
    });
    let store = store(vec![relay.endpoint]).await;
    let claim = || Claim::new(name.clone(), secs(60)).with_share(lock_core::Share::Permit(2.try_into().unwrap()));
    let (holder, other) = (claim(), claim());
    store.request(&holder).await?;
    loses.store(true, Ordering::SeqCst);
    let (released, requested) = tokio::join!(store.release(&holder, secs(600)), store.request(&other));
    assert!(released.unwrap_err().is_retryable() && requested.unwrap_err().is_retryable());
    assert_eq!(store.inspect(&name, Space::Permits).await?.len(), 1);
    Ok(())
}
