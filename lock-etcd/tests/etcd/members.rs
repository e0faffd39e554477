//! Every operation survives the loss of one of three members, or of one behind a proxy.

use std::time::{Duration, Instant};

use etcd_client::Client;
use lock_core::LockGuard;
use lock_testkit::{Etcd, Proxy, Server as _, bounded};

use crate::fixture::{locks, secs, shared_server, start_waiting, unique_name};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Paused,
    CutOff,
    Silent,
}

fn inflict(etcd: &mut Etcd, member: usize, fault: Fault) {
    match fault {
        Fault::Killed => etcd.member_mut(member).kill(),
        Fault::Paused => etcd.member(member).process().pause(),
        Fault::CutOff => etcd.member(member).proxy().cut(),
        Fault::Silent => etcd.member(member).proxy().hold(),
    }
}

fn heal(etcd: &mut Etcd, member: usize, fault: Fault) {
    match fault {
        Fault::Killed => etcd.member_mut(member).start(),
        Fault::Paused => etcd.member(member).process().resume(),
        Fault::CutOff | Fault::Silent => etcd.member(member).proxy().forward(),
    }
}

/// Measures the write outage: the time until a plain client, trying the other members in turn, first succeeds.
async fn outage(etcd: &Etcd, except: usize) -> impl Future<Output = Duration> + use<> {
    let attempt_timeout = Etcd::ELECTION_TIMEOUT / 10;
    let mut clients = Vec::new();
    for (_, member) in etcd.endpoints().into_iter().enumerate().filter(|(member, _)| *member != except) {
        let client = Client::connect([member], None).await.unwrap();
        client.kv_client().get("bare", None).await.unwrap();
        clients.push(client);
    }
    async move {
        let began = Instant::now();
        loop {
            for client in &clients {
                let write = async { client.kv_client().put("bare", "", None).await };
                if matches!(tokio::time::timeout(attempt_timeout, write).await, Ok(Ok(_))) {
                    return began.elapsed();
                }
            }
            // Both members may immediately report that there is no leader.
            tokio::time::sleep(attempt_timeout / 10).await;
        }
    }
}

/// Releases, and expects a confirmation. After a failover, the replying member may find the key already deleted by the
/// first attempt.
async fn release(guard: LockGuard) {
    if let Err(error) = bounded("a release", guard.release()).await {
        assert!(error.to_string().contains("is released; whether it was held until now is unknown"), "{error:?}");
    }
}

/// Faults the preferred member, and then the leader. A held lock must stay valid, and acquiring, renewing and releasing
/// must resume as soon as a plain client can write.
async fn survives(fault: Fault) {
    let mut etcd = Etcd::start(3);
    for leads in [false, true] {
        let locks = locks(etcd.proxy_endpoints(), secs(20)).await;
        let held = locks.lock("held").acquire().await.unwrap();
        let leader = etcd.leader();
        // Calls begin at the first endpoint.
        let member = if leads { leader } else { 0 };
        let outage = outage(&etcd, member).await;
        inflict(&mut etcd, member, fault);
        let outage = tokio::spawn(outage);
        let began = Instant::now();
        let guard = bounded("an acquire", locks.lock("next").acquire()).await.unwrap();
        let acquired = began.elapsed();
        bounded("a renewal", held.renew()).await.unwrap();
        release(guard).await;
        let all = began.elapsed();
        let outage = bounded("a bare write", outage).await.unwrap();
        println!(
            "{fault:?}, leads {leads}: acquired after {acquired:?}, all after {all:?}; a bare write after {outage:?}"
        );
        // On an idle machine, this takes at most one timeout longer than the plain client. A busy machine slows both.
        assert!(
            all < outage * 4 + Etcd::ELECTION_TIMEOUT * 10,
            "recovery took {all:?}, but a bare write succeeded after {outage:?}"
        );
        for i in 0..20 {
            let guard = bounded("an acquire", locks.lock(format!("next/{i}")).acquire()).await.unwrap();
            release(guard).await;
        }
        assert!(held.is_valid(), "{:?}", held.check());
        heal(&mut etcd, member, fault);
        release(held).await;
        locks.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_survive_a_killed_member() {
    survives(Fault::Killed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_survive_a_paused_member() {
    survives(Fault::Paused).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_survive_an_unreachable_member() {
    survives(Fault::CutOff).await;
    survives(Fault::Silent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_is_granted_despite_a_hung_watch() {
    let etcd = Etcd::start(3);
    let (ours, theirs) = (locks(etcd.proxy_endpoints(), secs(30)).await, locks(etcd.endpoints(), secs(30)).await);
    let holder = theirs.lock("job").acquire().await.unwrap();
    let waiter = start_waiting(&ours, "job").await;
    etcd.member(0).proxy().hold();
    release(holder).await;
    let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    release(guard).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_buffered_at_a_paused_member_leaves_no_key() {
    let etcd = Etcd::start(3);
    let ours = locks(etcd.endpoints(), secs(20)).await;
    // A session is open, and renewed for as long as this is held.
    let other = ours.lock("other").acquire().await.unwrap();
    etcd.member(0).process().pause();
    let guard = bounded("an acquire", ours.lock("job").acquire()).await.unwrap();
    release(guard).await;
    etcd.member(0).process().resume();
    let theirs = locks(vec![etcd.endpoints()[0].clone()], secs(20)).await;
    for _ in 0..20 {
        let guard = bounded("an acquire", theirs.lock("job").acquire()).await.unwrap();
        release(guard).await;
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    assert!(theirs.inspect("job").await.unwrap().is_empty());
    release(other).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn short_lease_survives_a_member_that_is_replaced_behind_a_proxy() {
    let proxy = Proxy::to(shared_server().ports()[0]);
    let locks = locks(vec![format!("127.0.0.1:{}", proxy.port())], secs(12)).await;
    let guard = locks.lock(unique_name("held")).acquire().await.unwrap();
    proxy.lose_server();
    // A failed ping has reopened the main connection by then, and the next fails only after the lease.
    tokio::time::sleep(secs(8)).await;
    proxy.replace_server();
    let lost = tokio::time::timeout(secs(5), guard.lost()).await;
    assert!(lost.is_err(), "{lost:?} after {} connections", proxy.attempts());
}
