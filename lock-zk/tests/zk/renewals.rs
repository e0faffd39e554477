//! A renewal extends a guard only as far as its requests prove.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use lock_core::{BreakMode, Clock, ErrorKind, LockStore, Locks, Share, Space};
use lock_testkit::{Server as _, ZooKeeper, bounded, eventually};

use crate::fixture::{shared_server, shared_server_proxy, unique_name};
use crate::relay::{Exchange, Kind, Relay};
use crate::rivals::{LONG_TICK, TTL, patient_store};

/// Returns locks without a safety margin, which would hide a small error in their validity.
async fn exact_locks(relay: &Relay) -> Locks {
    let clock = Clock::for_tests().0.with_margin(Duration::ZERO);
    let store = patient_store(relay.endpoints(), ZooKeeper::TICK, &clock).await;
    Locks::builder_of(store).clock(clock).ttl(TTL).call_timeout(TTL).build()
}

/// Returns the latest moment from which the leader is known to count the session's timeout.
///
/// A follower answers reads alone, and takes up to a tick to report a session. So a write counts only once another has
/// been answered that was sent a tick after its reply.
fn confirmed_since(exchanges: &[Exchange]) -> Instant {
    let last_write = exchanges.iter().rfind(|exchange| exchange.kind == Kind::Write).unwrap();
    let is_confirmed = |exchange: &&Exchange| match exchange.kind {
        Kind::Handshake => true,
        Kind::Write => exchange.answered + ZooKeeper::TICK <= last_write.received,
        _ => false,
    };
    exchanges.iter().rfind(is_confirmed).unwrap().received
}

#[tokio::test(flavor = "multi_thread")]
async fn guard_is_valid_only_while_the_leader_must_keep_its_session() {
    let proxy = shared_server_proxy();
    // The latency separates the time of a request from that of its reply.
    proxy.delay(Duration::from_millis(15));
    let check = async |is_fixed: bool| {
        let relay = Relay::to(proxy.port()).await;
        let locks = exact_locks(&relay).await;
        // Another TTL opens another session.
        let lock = locks.lock(unique_name("exact")).ttl(TTL / 2);
        let lock = if is_fixed { lock.fixed() } else { lock };
        let guard = lock.try_acquire().await.unwrap().unwrap();
        for renewals in 0..=3 {
            if renewals > 0 {
                guard.renew().await.unwrap();
            }
            let valid_until = Instant::now() + guard.remaining();
            let kept_until = confirmed_since(&relay.exchanges()) + TTL / 2;
            let excess = valid_until.saturating_duration_since(kept_until);
            assert!(excess.is_zero(), "valid for {excess:?} too long after {renewals} renewals; fixed: {is_fixed}");
        }
    };
    tokio::join!(check(false), check(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_notices_a_revocation_before_any_of_its_requests() {
    let theirs = patient_store(shared_server().endpoints(), LONG_TICK, &Clock::system()).await;
    let check = async |share: Share, is_fixed: bool| {
        for step in 0.. {
            // A new relay does not see the release of the previous guard.
            let relay = Relay::to(shared_server().ports()[0]).await;
            let locks = exact_locks(&relay).await;
            let name = unique_name("revoked");
            let renewal = if share == Share::Read {
                let guard = locks.rw_lock(&name).try_read().await.unwrap().unwrap();
                async move { guard.renew().await }.boxed_local()
            } else {
                let lock = if is_fixed { locks.lock(&name).fixed() } else { locks.lock(&name) };
                let guard = lock.try_acquire().await.unwrap().unwrap();
                async move { guard.renew().await }.boxed_local()
            };
            let seen = theirs.inspect(&name, Space::Locks).await.unwrap().remove(0);
            let revoke = theirs.break_lock(&name, &seen, BreakMode::Revoke);
            let Some((renewed, eviction)) = relay.interrupt(step, renewal, revoke).await else { break };
            assert!(eviction.unwrap().is_some());
            let renewed = renewed.map_err(|error| error.kind());
            assert_eq!(renewed, Err(ErrorKind::Lost), "step {step} of a {share}; fixed: {is_fixed}");
        }
    };
    tokio::join!(check(Share::Lock, false), check(Share::Lock, true), check(Share::Read, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_grant_that_is_polled_during_a_heartbeat_is_not_extended() {
    let theirs = patient_store(shared_server().endpoints(), LONG_TICK, &Clock::system()).await;
    let relay = Relay::to(shared_server().ports()[0]).await;
    let locks = exact_locks(&relay).await;
    let other = locks.lock(unique_name("other")).acquire().await.unwrap();
    // One write grants a new name. Its caller stalls before it sees the reply.
    let name = unique_name("stalled");
    let mut acquire = pin!(locks.lock(&name).acquire());
    drop(relay.pause_before(Kind::Write, &mut acquire).await);
    let seen =
        eventually("the node's creation", async || theirs.inspect(&name, Space::Locks).await.unwrap().pop()).await;
    theirs.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap().unwrap();

    let mut renewal = pin!(other.renew());
    let heartbeat = relay.pause_before(Kind::Write, &mut renewal).await;
    let guard = bounded("the stalled grant", acquire).await.unwrap();
    drop(heartbeat);
    renewal.await.unwrap();
    assert!(!guard.is_valid(), "a revoked lease was extended to {:?}", guard.remaining());
}
