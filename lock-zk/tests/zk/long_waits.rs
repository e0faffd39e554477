//! Waiters with a long TTL, which wait on a short session.

use std::num::NonZeroU32;
use std::sync::OnceLock;
use std::time::Duration;

use lock_conformance::steps::request;
use lock_core::{Attempt, BreakMode, Claim, LockGuard, LockStore, Share};
use lock_testkit::{Proxy, Server as _, ZooKeeper, bounded, eventually};

use crate::fixture::{
    client, locks, locks_on, nodes, notification, secs, session_of, start_waiting, store, through, unique_name,
};
use crate::relay::{Kind, Loss};
use crate::rivals::{Rivals, break_lease, enqueue, hold, is_granted, release};

const LONG_TTL: Duration = secs(1_800);

fn start_with_long_sessions() -> ZooKeeper {
    ZooKeeper::start_configured(&["maxSessionTimeout=3600000"], &[])
}

fn shared_server_with_long_sessions() -> &'static ZooKeeper {
    static SERVER: OnceLock<ZooKeeper> = OnceLock::new();
    SERVER.get_or_init(start_with_long_sessions)
}

/// Returns a waiter whose placeholder has reached the head of the queue.
async fn admitted_waiter(rivals: &Rivals) -> Claim {
    let waiter = Claim::queueing(unique_name("admitted"), LONG_TTL);
    let holder = hold(&rivals.theirs, waiter.name(), Share::Lock).await;
    assert!(!is_granted(&rivals.ours, &waiter).await);
    release(&rivals.theirs, &holder).await;
    waiter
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
    let zookeeper = shared_server_with_long_sessions();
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
    let zookeeper = shared_server_with_long_sessions();
    let proxy = Proxy::to(zookeeper.ports()[0]);
    let (ours, theirs) = (store(through(&proxy)).await, store(zookeeper.endpoints()).await);
    let client = client(zookeeper).await;
    let permit = Share::Permit(NonZeroU32::MIN);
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

#[tokio::test(flavor = "multi_thread")]
async fn lease_outlasts_the_short_session_after_a_disconnected_move() {
    let zookeeper = shared_server_with_long_sessions();
    let client = client(zookeeper).await;
    for loss in [Loss::Request, Loss::Reply] {
        for step in 0.. {
            let rivals = Rivals::connect_to(zookeeper).await;
            let waiter = admitted_waiter(&rivals).await;
            let short_session = session_of(&client, &nodes(&client, waiter.name().as_str()).await[0]).await;
            let Some(_) = rivals.relay.disconnect(step, loss, rivals.ours.request(&waiter)).await else { break };
            let Attempt::Granted(lease) = request(&*rivals.ours, &waiter).await else { panic!("not granted") };
            assert_eq!(lease.ttl, LONG_TTL);

            zookeeper.end_session(short_session);
            enqueue(&rivals.theirs, waiter.name(), Share::Lock).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_placeholder_is_not_moved() {
    let rivals = Rivals::connect_to(shared_server_with_long_sessions()).await;
    for step in 0.. {
        let waiter = admitted_waiter(&rivals).await;
        let take_over = async {
            break_lease(&rivals.theirs, &waiter, BreakMode::Now).await;
            hold(&rivals.theirs, waiter.name(), Share::Lock).await
        };
        let Some((attempt, _holder)) = rivals.relay.interrupt(step, rivals.ours.request(&waiter), take_over).await
        else {
            break;
        };
        assert!(!matches!(attempt, Ok(Attempt::Granted(_))), "step {step}: granted beside the holder");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn placeholder_between_short_waiters_becomes_the_only_holder_for_its_full_ttl() {
    let Rivals { relay, ours, theirs } = Rivals::connect_to(shared_server_with_long_sessions()).await;
    let name = unique_name("between");
    let holder = hold(&theirs, &name, Share::Lock).await;
    let [ahead, long, behind] = [secs(10), LONG_TTL, secs(10)].map(|ttl| Claim::queueing(name.clone(), ttl));
    // The three get consecutive numbers on the short session, so that each can hand over to the next.
    let mut entering = ours.request(&long);
    let deletion = relay.pause_before(Kind::Delete, &mut entering).await;
    assert!(!is_granted(&ours, &ahead).await);
    drop(deletion);
    assert!(matches!(entering.await.unwrap(), Attempt::Held(_)));
    assert!(!is_granted(&ours, &behind).await);

    release(&theirs, &holder).await;
    assert!(is_granted(&ours, &ahead).await);
    release(&ours, &ahead).await;
    let Attempt::Granted(lease) = request(&*ours, &long).await else { panic!("not granted") };
    assert_eq!(lease.ttl, LONG_TTL);
    assert!(!is_granted(&ours, &behind).await, "granted beside the holder");
    let eviction = break_lease(&theirs, &long, BreakMode::Revoke).await;
    assert!(eviction.free_in >= LONG_TTL, "{eviction:?}");
}
