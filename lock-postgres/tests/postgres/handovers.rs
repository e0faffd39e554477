//! The round trips of a waiter's grant, after its connection was idle.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, LockStore, Share};
use lock_testkit::fixture::unique_name;
use lock_testkit::{CountingProxy, bounded, equal, eventually};
use tokio::time::sleep;

use crate::fixture::{LONG_TTL, Table, grant, open};
use crate::scene::claim;

/// Lets a waiter reach its turn, and returns the round trips of the request that it sends after the time `idle`.
async fn round_trips_of_grant(share: Share, parameters: &str, idle: Duration) -> usize {
    let table = Table::new().await;
    let proxy = CountingProxy::to(table.server.port(), Duration::from_millis(20));
    let url = table.url(parameters).replace(&format!(":{}/", table.server.port()), &format!(":{}/", proxy.port()));
    let near = table.open().await;
    let distant = open(&url).await;
    let holder = claim(&unique_name(Contention::LONG_ENTRY_MARKER), Share::Lock);
    grant(&*near, &holder).await;
    let waiter = Claim::queueing(holder.name().clone(), LONG_TTL).with_share(share);
    let Attempt::Held(held) = distant.request(&waiter).await.unwrap() else { panic!("a held lock was granted") };
    near.release(&holder, Duration::ZERO).await.unwrap();
    bounded("the waiter's turn", distant.wait(&waiter, &held)).await.unwrap();
    sleep(idle).await;
    let before = proxy.traffic().round_trips;
    grant(&*distant, &waiter).await;
    proxy.traffic().round_trips - before
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_skips_the_ping_of_a_connection_that_has_just_answered() {
    for share in [Share::Lock, Share::Read] {
        // A busy machine can stretch the pause until a ping is due.
        let count = async || equal(round_trips_of_grant(share, "", Duration::from_millis(1_100)).await, 1);
        eventually("a grant in one round trip", count).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_pings_a_connection_that_was_silent_for_long() {
    // Without a listener, whose own checks would be counted.
    assert_eq!(round_trips_of_grant(Share::Lock, "&pooler=true", Duration::from_secs(4)).await, 2);
}
