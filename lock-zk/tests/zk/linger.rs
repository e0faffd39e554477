//! Names that stay blocked after their release: the vacancy node, its clock, and its expiry.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_core::{Attempt, BreakMode, Claim, Clock, LockStore, Share, Space};
use lock_testkit::{WallClock, ZooKeeper, bounded, equal, eventually};

use crate::fixture::{client, locks, locks_on, nodes, secs, shared_server, start_waiting, store, unique_name};
use crate::rivals::{LONG_TICK, Rivals, TTL, enqueue, hold, is_granted, patient_store, permit};

#[tokio::test(flavor = "multi_thread")]
async fn waiter_retries_when_a_vacancy_expires() {
    let (name, time) = (unique_name("linger"), secs(3));
    let (ours, theirs) = (store(shared_server().endpoints()).await, store(shared_server().endpoints()).await);
    let began = Instant::now();
    let guard = locks_on(&ours, secs(60)).lock(&name).hold_at_least(time).acquire().await.unwrap();
    let waiter = start_waiting(&locks_on(&theirs, secs(60)), &name).await;
    guard.release().await.unwrap();
    let next = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    assert!(began.elapsed() >= time, "free after {:?}", began.elapsed());
    next.release().await.unwrap();

    let (holder, waiter) = (Claim::new(name.clone(), secs(60)), Claim::queueing(name, secs(60)));
    // Just below the ten-second interval at which every waiter retries anyway.
    let time = secs(9);
    ours.request(&holder).await.unwrap();
    ours.release(&holder, time).await.unwrap();
    let Attempt::Held(held) = theirs.request(&waiter).await.unwrap() else { panic!("granted while it lingers") };
    assert!(held.by.vacant && held.retry_after <= time, "{held:?}");
    theirs.release(&waiter, Duration::ZERO).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_lingering_permit_blocks_one_permit() {
    let name = unique_name("linger");
    let locks = locks(shared_server().endpoints(), secs(60)).await;
    let semaphore = locks.semaphore(&name, 2);
    let (one, other) = (semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap());
    other.release().await.unwrap();
    let lingering = semaphore.clone().hold_at_least(secs(600)).acquire().await.unwrap();
    lingering.release().await.unwrap();
    assert!(semaphore.try_acquire().await.unwrap().is_none(), "a lingering permit was granted again");
    one.release().await.unwrap();
    let last = semaphore.try_acquire().await.unwrap().unwrap();
    let shown = locks.inspect_in(Space::Permits, &name).await.unwrap();
    assert_eq!(shown.iter().map(|by| by.vacant).collect::<Vec<_>>(), [true, false]);
    let waiter = tokio::spawn(semaphore.acquire());
    let client = client(shared_server()).await;
    eventually("the waiter to queue", async || equal(nodes(&client, &format!("{name}/leases")).await.len(), 2)).await;
    locks.break_lock(&name, &shown[0], BreakMode::Now).await.unwrap().unwrap();
    bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
    last.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn vacancy_can_be_broken_and_is_deleted_after_expiry() {
    let (name, client) = (unique_name("linger"), client(shared_server()).await);
    let locks = locks(shared_server().endpoints(), secs(60)).await;
    let linger = async |time| locks.lock(&name).hold_at_least(time).acquire().await.unwrap().release().await.unwrap();
    linger(secs(600)).await;
    let seen = locks.inspect(&name).await.unwrap().remove(0);
    assert!(seen.vacant && seen.remaining.unwrap() > secs(500), "{seen:?}");
    let revoked = locks.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap().unwrap();
    assert!(revoked.free_in > secs(500), "{revoked:?}");
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());
    locks.break_lock(&name, &seen, BreakMode::Now).await.unwrap().unwrap();
    linger(Duration::from_millis(300)).await;
    eventually("the node's deletion", async || {
        locks.list(None, 1000).await.unwrap().iter().all(|(held, _)| *held != name)
    })
    .await;
    assert!(nodes(&client, name.as_str()).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn server_with_ttl_nodes_deletes_expired_vacancies() {
    let properties = ["zookeeper.extendedTypesEnabled=true", "znode.container.checkIntervalMs=200"];
    let zookeeper = ZooKeeper::start_configured(&[], &properties);
    let client = client(&zookeeper).await;
    let (store, claim) = (store(zookeeper.endpoints()).await, Claim::new(unique_name("job"), secs(60)));
    let (name, began) = (claim.name().as_str(), Instant::now());
    assert!(matches!(store.request(&claim).await.unwrap(), Attempt::Granted(_)));
    store.release(&claim, secs(2)).await.unwrap();
    eventually("the node's deletion", async || nodes(&client, name).await.is_empty()).await;
    assert!(began.elapsed() >= secs(2), "deleted after {:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn clock_set_back_extends_a_vacancy_only_once() {
    let clock = Arc::new(WallClock::new());
    let zookeeper = ZooKeeper::start_with_clock(&clock);
    let (ours, time) = (locks(zookeeper.endpoints(), secs(60)).await, secs(2));
    // This handle reads the servers' time before the step.
    let (local_clock, suspender) = Clock::for_tests();
    let earlier = patient_store(zookeeper.endpoints(), LONG_TICK, &local_clock).await;
    let assert_lingers = async || {
        let holder = hold(&earlier, &unique_name("linger"), Share::Lock).await;
        earlier.release(&holder, secs(600)).await.unwrap();
        enqueue(&earlier, holder.name(), Share::Lock).await;
    };
    assert_lingers().await;

    ours.lock("job").hold_at_least(time).acquire().await.unwrap().release().await.unwrap();
    clock.set(-24 * 3600);
    // A new handle reads the servers' time again.
    let theirs = locks(zookeeper.endpoints(), secs(60)).await;
    assert!(theirs.lock("job").try_acquire().await.unwrap().is_none());
    bounded("the vacancy to expire", theirs.lock("job").acquire()).await.unwrap().release().await.unwrap();

    // A new vacancy would have ended by this host's clock, and by that handle's old reading.
    suspender.suspend(secs(20));
    assert_lingers().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn permit_stays_blocked_after_its_container_is_deleted() {
    let (name, client) = (unique_name("swept"), client(shared_server()).await);
    let ours = store(shared_server().endpoints()).await;
    let semaphore = locks_on(&ours, secs(60)).semaphore(&name, 1);
    semaphore.acquire().await.unwrap().release().await.unwrap();
    semaphore.clone().hold_at_least(secs(600)).acquire().await.unwrap().release().await.unwrap();
    // Imitates the server's container sweep, which may already have run.
    drop(client.delete(&format!("/app/{name}/leases"), None).await);
    let waiter = Claim::queueing(name, secs(60)).with_share(Share::Permit(NonZeroU32::MIN));
    let attempt = ours.request(&waiter).await.unwrap();
    assert!(matches!(&attempt, Attempt::Held(held) if held.by.vacant), "{attempt:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_neither_shortens_nor_stretches_a_hold() {
    let (mut zookeeper, time) = (ZooKeeper::start(1), secs(600));
    let (ours, claim) = (store(zookeeper.endpoints()).await, Claim::new(unique_name("job"), secs(60)));
    assert!(!ours.guarantees().limits.stretches_hold);
    assert!(matches!(ours.request(&claim).await.unwrap(), Attempt::Granted(_)));
    let before_release = Instant::now();
    ours.release(&claim, time).await.unwrap();
    let after_release = Instant::now();
    zookeeper.kill_all();
    zookeeper.start_all();
    let theirs = store(zookeeper.proxy_endpoints()).await;
    // Latency must not shorten the hold either.
    zookeeper.server(0).proxy().delay(Duration::from_millis(50));
    let at_least = after_release.elapsed();
    let passed = time - theirs.inspect(claim.name(), Space::Locks).await.unwrap()[0].remaining.unwrap();
    // The server's times are whole milliseconds.
    let (at_most, rounding) = (before_release.elapsed(), Duration::from_millis(5));
    assert!(at_least <= passed + rounding && passed <= at_most + rounding, "{at_least:?}, {passed:?}, {at_most:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_sees_either_the_holder_or_its_vacancy() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for share in [Share::Lock, permit(1)] {
        for step in 0.. {
            let holder = hold(&theirs, &unique_name("linger"), share).await;
            let waiter = enqueue(&ours, holder.name(), share).await;
            let release = theirs.release(&holder, TTL);
            let Some((attempt, released)) = relay.interrupt(step, ours.request(&waiter), release).await else { break };
            released.unwrap();
            assert!(
                matches!(attempt.unwrap(), Attempt::Held(_)),
                "a {share} was granted at step {step} of its request"
            );
        }
        for step in 0.. {
            let holder = hold(&ours, &unique_name("linger"), share).await;
            let waiter = enqueue(&theirs, holder.name(), share).await;
            let request = is_granted(&theirs, &waiter);
            let Some((released, has_entered)) = relay.interrupt(step, ours.release(&holder, TTL), request).await else {
                break;
            };
            released.unwrap();
            assert!(!has_entered, "a {share} was granted at step {step} of the release");
        }
    }
}
