//! A frozen leader that resumes revokes the leases that have expired by its own count. That must free no lock.

use std::time::Duration;

use etcd_client::Client;
use lock_core::{LockGuard, LossReason};
use lock_testkit::{Etcd, Inconclusive, conclude_async, eventually};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::fixture::{lease_of, locks, secs};
use crate::stale_leader::pause_and_depose;

const TTL: Duration = secs(6);

/// etcd has this many revocations in flight. A deposed leader appends them to its own log, where they are lost. Once
/// they time out, it is a follower, and forwards the rest of its list to the new leader.
const REVOCATIONS_IN_FLIGHT: usize = 16;

/// More than twice etcd's timeout for a proposal.
const REVOCATION_TIMEOUT: Duration = secs(15);

/// Debian 12's etcd revokes every time. From 3.4.31 and 3.5.13, that depends on a race within the server.
#[tokio::test(flavor = "multi_thread")]
async fn leader_that_resumes_frees_no_held_lock() {
    conclude_async(freeze_and_resume).await;
}

async fn freeze_and_resume() -> Result<(), Inconclusive> {
    let etcd = Etcd::start_linked(3);
    let frozen = etcd.leader();
    let mut others = etcd.endpoints();
    others.remove(frozen);
    let client = Client::connect(&others, None).await.unwrap();
    let rival = locks(others.clone(), TTL).await;
    let guard = locks(others, TTL).await.lock("job").acquire().await.unwrap();
    let first_lease = i64::from_str_radix(&lease_of(&etcd, "job"), 16).unwrap();

    // The leader's list is in order of expiry: the leases whose revocations are lost, the lock's, and a witness.
    for _ in 0..REVOCATIONS_IN_FLIGHT {
        grant(&client).await;
    }
    guard.renew().await.map_err(|error| Inconclusive(format!("before the pause: {error}")))?;
    let witness = grant(&client).await;
    let expired_at = Instant::now() + TTL;
    let revoked = tokio::spawn(renew_until_revoked(client.clone(), witness));

    pause_and_depose(&etcd, frozen);
    sleep_until(expired_at).await;
    check_not_expired(&guard)?;
    if revoked.is_finished() {
        return Err(Inconclusive("the witness expired during the pause".into()));
    }
    etcd.member(frozen).process().resume();
    // It makes its list before it steps down, which it does for lack of a quorum.
    let stale = Client::connect([&etcd.endpoints()[frozen]], None).await.unwrap();
    let has_no_leader = async || stale.maintenance_client().status().await.is_ok_and(|status| status.leader() == 0);
    eventually("the old leader to step down", has_no_leader).await;
    etcd.rejoin(frozen);

    let renewing = revoked.abort_handle();
    if timeout(REVOCATION_TIMEOUT, revoked).await.is_err() {
        renewing.abort();
        return Err(Inconclusive("the old leader revoked nothing".into()));
    }
    eventually("the end of the lock's first lease", async || has_ended(&client, first_lease).await).await;
    let second = eventually("the rival's answer", async || rival.lock("job").try_acquire().await).await;
    check_not_expired(&guard)?;
    assert!(second.is_none(), "the lock has a second holder; the first one's state is {:?}", guard.check());
    assert_eq!(guard.check(), Ok(()));
    Ok(())
}

/// A guard that has expired by its own clock, as on a stalled machine, proves nothing.
fn check_not_expired(guard: &LockGuard) -> Result<(), Inconclusive> {
    if guard.check() == Err(LossReason::Expired) {
        return Err(Inconclusive("the guard expired".into()));
    }
    Ok(())
}

async fn grant(client: &Client) -> i64 {
    eventually("a lease", async || client.lease_client().grant(TTL.as_secs().cast_signed(), None).await).await.id()
}

async fn has_ended(client: &Client, lease: i64) -> bool {
    let reply = timeout(TTL / 6, client.lease_client().time_to_live(lease, None)).await;
    matches!(reply, Ok(Ok(reply)) if reply.granted_ttl() == 0)
}

/// Renews a lease as a plain client does, whoever the leader is.
async fn renew_until_revoked(client: Client, lease: i64) {
    // The leader that is about to freeze must not see a renewal.
    sleep(TTL / 3).await;
    while !has_ended(&client, lease).await {
        _ = timeout(TTL / 6, client.lease_client().keep_alive(lease)).await;
        sleep(TTL / 30).await;
    }
}
