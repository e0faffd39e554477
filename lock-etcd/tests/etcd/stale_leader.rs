//! No guard may rely on keepalives answered by a stale leader, which was paused, deposed and partitioned.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{AlarmAction, AlarmType};
use futures_util::future::join_all;
use lock_conformance::steps::grant;
use lock_core::{
    Attempt, Claim, Converter, ErrorKind, Fence, FencingToken, LockGuard, LockName, LockStore, Locks, LossReason,
    RunStore, Share,
};
use lock_testkit::{Etcd, Inconclusive, bounded, conclude_async, equal, eventually, until, wait_until};
use tokio::time::timeout;

use crate::fixture::{keys, lease_of, locks, non_retrying_locks, non_retrying_store, secs};
use crate::relay::{Relay, number_marker};
use crate::scene::{LONG_TTL, job};

const TTL: Duration = secs(4);

/// The number of partitions: `LEASEHOLD_CUTS`, or three.
fn cuts() -> u32 {
    std::env::var("LEASEHOLD_CUTS").ok().and_then(|cuts| cuts.parse().ok()).unwrap_or(3)
}

/// The keepalives of a plain client, which trusts every reply.
#[derive(Default)]
struct Plain {
    answered: u32,
    /// When the client expects its lease to end.
    until: Option<Instant>,
}

/// Sends keepalives to the member as a plain client does.
async fn plain_keepalives(endpoint: String, lease: i64, over: Arc<AtomicBool>) -> Plain {
    let client = etcd_client::Client::connect([endpoint], None).await.unwrap();
    let mut plain = Plain::default();
    while !over.load(Ordering::Relaxed) {
        let asked = async {
            let (mut keeper, mut answers) = client.lease_client().keep_alive(lease).await?;
            let sent = Instant::now();
            keeper.keep_alive().await?;
            Ok::<_, etcd_client::Error>(answers.message().await?.map(|answer| (sent, answer.ttl())))
        };
        if let Ok(Ok(Some((sent, ttl @ 1..)))) = timeout(Duration::from_millis(100), asked).await {
            plain.answered += 1;
            plain.until = Some(sent + Duration::from_secs(ttl.unsigned_abs()));
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    plain
}

/// Acquires, and repeats it if an election takes longer than the call.
async fn acquire(locks: Locks, name: LockName) -> LockGuard {
    loop {
        match locks.lock(&name).acquire().await {
            Ok(guard) => return guard,
            Err(error) => assert!(error.is_retryable(), "{error:?}"),
        }
    }
}

/// A late write of the old holder is refused.
async fn expect_fenced(name: &LockName, old: &FencingToken, new: &FencingToken) {
    let resource = Fence::in_memory();
    drop(resource.enter(name, new).await.unwrap());
    assert!(resource.enter(name, old).await.is_err());
}

/// The old leader resumes with data in which every lock is still held, and takes itself for the leader for about one
/// more election timeout.
#[tokio::test(flavor = "multi_thread")]
async fn stale_leader_confirms_nothing_that_the_majority_has_changed() {
    conclude_async(ask_a_stale_leader).await;
}

async fn ask_a_stale_leader() -> Result<(), Inconclusive> {
    let etcd = Etcd::start_linked(3);
    let proxy = etcd.start_grpc_proxy(&[]);
    let stale = etcd.leader();
    let stale_member = etcd.endpoints().remove(stale);
    let current_member = etcd.endpoints().remove((stale + 1) % 3);

    // This handle gets all its replies from the old leader.
    let store = non_retrying_store(vec![stale_member.clone()]).await;
    let claim = Claim::new(job(), LONG_TTL);
    let token = grant(&*store, &claim).await.number();
    let guard = non_retrying_locks(&store, LONG_TTL).lock("guard").acquire().await.unwrap();

    // These fail over to it in the middle of a renewal. A handle with a proxy among its endpoints renews differently.
    let mut failing_over = Vec::new();
    for (name, proxy) in [("direct", None), ("proxied", Some(proxy.endpoint()))] {
        let relay = Relay::to(&current_member).await;
        let endpoints = [relay.endpoint.clone(), stale_member.clone()].into_iter().chain(proxy).collect();
        let store = non_retrying_store(endpoints).await;
        let guard = non_retrying_locks(&store, LONG_TTL).lock(name).acquire().await.unwrap();
        failing_over.push((relay, guard));
    }

    pause_and_depose(&etcd, stale);
    let client = etcd_client::Client::connect([current_member], None).await.unwrap();
    eventually("the run record", async || client.kv_client().put("%runs/job", "started", None).await).await;
    // Without space, the handles keep their leases. They would otherwise renew new ones, which the old leader does not know.
    let raise_alarm = async || client.maintenance_client().alarm(AlarmAction::Activate, AlarmType::Nospace, None).await;
    eventually("the space alarm", raise_alarm).await;
    revoke_lease_of(&client, guard.name()).await;
    let mut renewals = vec![Box::pin(guard.renew())];
    let mut keepalives = Vec::new();
    for (relay, guard) in &failing_over {
        let lease = revoke_lease_of(&client, guard.name()).await;
        let mut renewal = Box::pin(guard.renew());
        // After an unplanned election, the handle may prefer another endpoint. Its renewal must fail there too.
        let keepalive = relay.try_hold(&[number_marker(lease)], timeout(secs(5), &mut renewal)).await;
        match keepalive {
            Ok(keepalive) => keepalives.push(keepalive),
            Err(renewed) => {
                assert!(!matches!(renewed, Ok(Ok(()))), "a revoked lease was renewed");
                continue;
            }
        }
        renewals.push(renewal);
    }

    etcd.member(stale).process().resume();
    for keepalive in &keepalives {
        keepalive.fail();
    }
    // The calls that need a quorum get no answer.
    let limit = Etcd::ELECTION_TIMEOUT * 3;
    let (renewed, attempt, converted, runs, condition) = tokio::join!(
        join_all(renewals.into_iter().map(|renewal| timeout(limit, renewal))),
        timeout(limit, store.request(&claim)),
        timeout(limit, store.convert(&claim, token, Share::Write)),
        timeout(limit, store.read_runs(claim.name())),
        timeout(limit, store.holder_condition(claim.name(), claim.holder())),
    );
    assert!(!renewed.iter().any(|renewed| matches!(renewed, Ok(Ok(())))), "a revoked lease was renewed: {renewed:?}");
    assert!(!matches!(attempt, Ok(Ok(Attempt::Granted(_)))), "a lost lock was granted again");
    assert!(!matches!(converted, Ok(Ok(Some(_)))), "a lost lock was converted");
    assert!(!matches!(runs, Ok(Ok(None))), "a recorded run was missed");
    assert!(!matches!(condition, Ok(Ok(Some(_)))), "a lost lock was shown as held");

    // Timeouts alone would pass those checks. So the old leader must have confirmed each keepalive that reached it.
    let mut refused_answers = 0;
    for renewal in &renewed {
        if let Ok(Err(error)) = renewal
            && error.to_string().contains("a stale etcd leader")
        {
            refused_answers += 1;
        }
    }
    if refused_answers < failing_over.len() {
        return Err(Inconclusive(format!("the old leader answered {refused_answers} renewals: {renewed:?}")));
    }
    Ok(())
}

/// Lets the other members elect a new leader, of which the paused one learns nothing.
pub(crate) fn pause_and_depose(etcd: &Etcd, leader: usize) {
    let followers = [1, 2].map(|offset| etcd.member((leader + offset) % 3).process());
    // A partition takes time. If the election began meanwhile, the leader would read its messages when it resumes.
    for follower in followers {
        follower.pause();
    }
    etcd.member(leader).process().pause();
    etcd.isolate(leader);
    for follower in followers {
        follower.resume();
    }
    etcd.leader_other_than(leader);
}

/// Revokes the etcd lease of a lock, and returns its ID.
async fn revoke_lease_of(client: &etcd_client::Client, name: &LockName) -> u64 {
    let prefix = || Some(etcd_client::GetOptions::new().with_prefix());
    let read = async || client.kv_client().get(format!("{name}/"), prefix()).await;
    let lease = eventually("the lock's key", &read).await.kvs()[0].lease();
    eventually("the end of the lease", async || {
        // The reply may be lost in an election.
        _ = client.lease_client().revoke(lease).await;
        read().await.is_ok_and(|found| found.kvs().is_empty())
    })
    .await;
    lease.unsigned_abs()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn stale_leader_keeps_no_guard_valid_past_the_next_grant() {
    let etcd = Arc::new(Etcd::start_linked(3));
    let name = LockName::new("job").unwrap();
    let (mut answered, mut misled, mut latest) = (0, 0, Duration::ZERO);
    // The test proves nothing unless a plain client was misled at least once.
    let enough = |cut, misled| cut >= cuts() && misled > 0;
    let mut cut = 0;
    while !enough(cut, misled) {
        assert!(cut < cuts() + 30, "no cut misled a plain client: {answered} answers of stale leaders in {cut} cuts");
        let (stale, endpoints) = (etcd.leader(), etcd.endpoints());
        // This holder gets all its replies from the member that will be stale.
        let theirs = locks(vec![endpoints[stale].clone()], TTL).await;
        let others = endpoints.iter().enumerate().filter(|(i, _)| *i != stale).map(|(_, e)| e.clone()).collect();
        let next = locks(others, TTL).await;
        let holder = bounded("an acquire", acquire(theirs, name.clone())).await;
        let old: FencingToken = holder.token_if_any().cloned().unwrap();
        let lease = i64::from_str_radix(&lease_of(&etcd, name.as_str()), 16).unwrap();
        // Vary the renewal phase between partitions.
        tokio::time::sleep(Duration::from_millis(u64::from(cut) * 370 % 1_000)).await;
        let process = etcd.member(stale).process();
        process.pause();
        // Isolate it immediately, or the election messages would be buffered in its kernel and read first on resume.
        etcd.isolate(stale);
        let waiter = tokio::spawn(acquire(next, name.clone()));
        let (cluster, old_leader) = (etcd.clone(), stale);
        tokio::task::spawn_blocking(move || cluster.leader_other_than(old_leader)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(u64::from(cut) * 530 % 1_500)).await;
        process.resume();
        let over = Arc::new(AtomicBool::new(false));
        let plain = tokio::spawn(plain_keepalives(endpoints[stale].clone(), lease, over.clone()));

        let granted = bounded("the next grant", waiter).await.unwrap();
        let granted_at = Instant::now();
        assert!(!holder.is_valid(), "cut {cut}: valid for {:?} past the next grant", holder.remaining());
        over.store(true, Ordering::Relaxed);
        let plain = plain.await.unwrap();
        answered += plain.answered;
        let past = plain.until.unwrap_or(granted_at).saturating_duration_since(granted_at);
        misled += u32::from(!past.is_zero());
        latest = latest.max(past);

        expect_fenced(&name, &old, granted.token_if_any().unwrap()).await;
        // The reply may be lost during the election, in which case the effect is reported as unknown.
        let released = granted.release().await;
        assert!(released.as_ref().err().is_none_or(|error| error.may_have_taken_effect()), "{released:?}");
        drop(holder);
        etcd.rejoin(stale);
        let healed = etcd.clone();
        let all = move || until("all members", || healed.is_healthy().then_some(()));
        tokio::task::spawn_blocking(all).await.unwrap();
        cut += 1;
    }
    println!(
        "{cut} cuts: the stale leaders answered {answered} keepalives of a plain client, whose lease outlasted the next"
    );
    println!("grant in {misled} of them, for up to {latest:.1?}; our guards in none");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn waiter_is_not_granted_beside_the_holder_when_a_paused_leader_resumes() {
    let etcd = Arc::new(Etcd::start(3));
    let name = LockName::new("job").unwrap();
    let holder = locks(etcd.endpoints(), TTL).await.lock(&name).acquire().await.unwrap();
    let old = holder.token_if_any().cloned().unwrap();
    let next = tokio::spawn(acquire(locks(etcd.endpoints(), TTL).await, name.clone()));
    wait_until("the waiter to queue", || equal(keys(&etcd, name.as_str()).len(), 2));
    let stale = etcd.leader();
    let process = etcd.member(stale).process();
    process.pause();
    // The holder renews at the new leader, but by the old leader's clock its lease has long expired.
    tokio::time::sleep(TTL * 2).await;
    process.resume();
    let mut next = next;
    let granted = match timeout(TTL, &mut next).await {
        Ok(granted) => {
            // On a busy machine, the guard may have expired during the election.
            assert_eq!(holder.check(), Err(LossReason::Expired), "the lock was taken from its holder");
            granted.unwrap()
        }
        Err(_) => {
            drop(holder);
            bounded("the next grant", next).await.unwrap()
        }
    };
    let resource = Fence::in_memory();
    drop(resource.enter(&name, granted.token_if_any().unwrap()).await.unwrap());
    assert_eq!(resource.enter(&name, &old).await.unwrap_err().kind(), ErrorKind::Fenced);
}
