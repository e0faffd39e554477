//! Waiters with a long TTL, which wait on a short session.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::{Attempt, Claim, LockGuard, LockStore, Share};
use lock_testkit::{ZooKeeper, bounded, eventually};

use crate::fixture::{client, locks, locks_on, nodes, notification, secs, start_waiting, store, unique_name};

const LONG_TTL: Duration = secs(1_800);

fn start_with_long_sessions() -> ZooKeeper {
    ZooKeeper::start_configured(&["maxSessionTimeout=3600000"], &[])
}

fn token(guard: &LockGuard) -> u64 {
    guard.token_if_any().unwrap().number()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn dead_waiter_does_not_block_the_name_for_its_ttl() {
    let zookeeper = start_with_long_sessions();
    let (ours, doomed) = (locks(zookeeper.endpoints(), secs(30)).await, store(zookeeper.proxy_endpoints()).await);
    let (holder, doomed) = (ours.lock("job").acquire().await.unwrap(), locks_on(&doomed, LONG_TTL));
    for lock in [doomed.lock("job"), doomed.lock("job").fixed()] {
        let (on_wait, waits) = notification();
        tokio::spawn(lock.on_wait(on_wait).acquire());
        waits.await;
    }
    // For the server, this is the same as the death of their process.
    zookeeper.server(0).proxy().cut();
    holder.release().await.unwrap();
    ours.lock("job").wait(secs(40)).acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn long_ttl_waiter_keeps_its_position_and_gets_the_full_ttl() {
    let zookeeper = start_with_long_sessions();
    let (name, endpoints) = (unique_name("long"), zookeeper.endpoints());
    let (long, short) = (locks(endpoints.clone(), LONG_TTL).await, locks(endpoints, secs(10)).await);
    let holder = short.lock(&name).acquire().await.unwrap();
    let mut waiters = Vec::new();
    for lock in [long.lock(&name), long.lock(&name).fixed(), long.lock(&name).ttl(secs(10))] {
        let (on_wait, waits) = notification();
        waiters.push(tokio::spawn(lock.on_wait(on_wait).acquire()));
        waits.await;
    }
    let last = start_waiting(&short, &name).await;
    let mut previous = token(&holder);
    holder.release().await.unwrap();
    for (waiter, ttl) in waiters.into_iter().chain([last]).zip([LONG_TTL, LONG_TTL, secs(10), secs(10)]) {
        let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
        guard.renew().await.unwrap();
        assert!(guard.ttl() == ttl && token(&guard) > previous, "{guard:?} after {previous}");
        let shown = short.inspect(&name).await.unwrap().remove(0);
        assert_eq!((shown.holder, shown.token.as_ref()), (Some(guard.holder()), guard.token_if_any()));
        previous = token(&guard);
        guard.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn move_to_the_long_session_survives_a_lost_reply() {
    let zookeeper = start_with_long_sessions();
    let (ours, theirs) = (store(zookeeper.proxy_endpoints()).await, store(zookeeper.endpoints()).await);
    let (client, proxy, permit) =
        (client(&zookeeper).await, zookeeper.server(0).proxy(), Share::Permit(NonZeroU32::MIN));
    for (first, second) in [(Share::Lock, Share::Lock), (Share::Write, Share::Read), (permit, permit)] {
        let name = unique_name("moved");
        let dir = if first == permit { format!("{name}/leases") } else { name.to_string() };
        let holder = Claim::new(name.clone(), secs(60)).with_share(first);
        let waiter = Claim::queueing(name.clone(), LONG_TTL).with_share(second).with_value(&b"here"[..]);
        assert!(matches!(theirs.request(&holder).await.unwrap(), Attempt::Granted(_)));
        let Attempt::Held(held) = ours.request(&waiter).await.unwrap() else { panic!("granted twice") };
        assert_eq!(held.session.unwrap().ttl(), secs(10));
        theirs.release(&holder, Duration::ZERO).await.unwrap();
        let waiting = nodes(&client, &dir).await;
        let token = client.check_stat(&waiting[0]).await.unwrap().unwrap().czxid.unsigned_abs();

        // The request is dropped while the reply to the move is in flight.
        proxy.delay(Duration::from_millis(300));
        tokio::select! {
            attempt = ours.request(&waiter) => drop(attempt.unwrap()),
            () = eventually("the move", async || { nodes(&client, &dir).await != waiting }) => {}
        }
        proxy.delay(Duration::ZERO);
        let Attempt::Granted(lease) = ours.request(&waiter).await.unwrap() else { panic!("not granted") };
        assert_eq!((lease.ttl, lease.token.as_ref().unwrap().number()), (LONG_TTL, token));
        let shown = theirs.inspect(&name, second.space()).await.unwrap().remove(0);
        assert_eq!((shown.share, shown.token, shown.value), (second, lease.token, Some(b"here".to_vec())));
        ours.release(&waiter, Duration::ZERO).await.unwrap();
        assert!(nodes(&client, &dir).await.is_empty());
    }
}
