//! The loss of one server in an ensemble of three.

use lock_core::{LockGuard, Locks};
use lock_testkit::{ZooKeeper, bounded};

use crate::fixture::{locks, secs, start_waiting};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Paused,
    Silent,
}

fn inflict(zookeeper: &mut ZooKeeper, server: usize, fault: Fault) {
    match fault {
        Fault::Killed => zookeeper.server_mut(server).kill(),
        Fault::Paused => zookeeper.server(server).process().pause(),
        Fault::Silent => zookeeper.server(server).proxy().hold(),
    }
}

fn heal(zookeeper: &mut ZooKeeper, server: usize, fault: Fault) {
    match fault {
        Fault::Killed => zookeeper.server_mut(server).start(),
        Fault::Paused => zookeeper.server(server).process().resume(),
        Fault::Silent => zookeeper.server(server).proxy().forward(),
    }
}

/// Acquires and releases, and retries while the store cannot answer.
async fn cycle(locks: &Locks, name: &str) {
    let cycle = async {
        loop {
            match locks.lock(name).acquire().await {
                Ok(guard) => return drop(guard.release().await),
                Err(error) => assert!(error.is_retryable(), "{error:?}"),
            }
        }
    };
    bounded("a lock", cycle).await;
}

/// Renews, and retries while the store cannot answer.
async fn renew(held: &LockGuard) {
    while let Err(error) = held.renew().await {
        assert!(error.is_retryable(), "{error:?}");
    }
}

/// With one server down, a held lock must stay valid, and acquiring, renewing and releasing must continue.
async fn assert_survives(fault: Fault) {
    let mut zookeeper = ZooKeeper::start(3);
    let leader = zookeeper.leader();
    for server in [(leader + 1) % 3, leader] {
        let locks = locks(zookeeper.proxy_endpoints(), secs(20)).await;
        let held = locks.lock("held").acquire().await.unwrap();
        inflict(&mut zookeeper, server, fault);
        cycle(&locks, "next").await;
        bounded("a renewal", renew(&held)).await;
        for i in 0..20 {
            cycle(&locks, &format!("next/{i}")).await;
        }
        assert!(held.is_valid(), "{:?}", held.check());
        heal(&mut zookeeper, server, fault);
        bounded("a release", held.release()).await.ok();
        locks.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_survive_a_killed_server() {
    assert_survives(Fault::Killed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_survive_a_paused_server() {
    assert_survives(Fault::Paused).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_survive_an_unresponsive_server() {
    assert_survives(Fault::Silent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn waiter_is_granted_after_its_server_is_killed() {
    let mut zookeeper = ZooKeeper::start(3);
    let follower = (zookeeper.leader() + 1) % 3;
    let name = lock_core::LockName::new("job").unwrap();
    let own = vec![zookeeper.endpoints()[follower].clone(), zookeeper.endpoints()[(follower + 1) % 3].clone()];
    let (ours, theirs) = (locks(own, secs(20)).await, locks(zookeeper.endpoints(), secs(20)).await);
    let holder = theirs.lock(&name).acquire().await.unwrap();
    let waiter = start_waiting(&ours, &name).await;
    zookeeper.server_mut(follower).kill();
    bounded("a release", holder.release()).await.ok();
    let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    guard.release().await.ok();
}
