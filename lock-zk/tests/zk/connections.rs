//! How many connections a store opens, and to which servers. Each proxy stands for one server of an ensemble.

use lock_core::Locks;
use lock_testkit::{Proxy, Server as _, ZooKeeper, eventually};

use crate::fixture::{locks, open_url, secs, shared_server_proxy, through, unique_name};

fn endpoints(proxies: &[Proxy; 3]) -> Vec<String> {
    proxies.iter().flat_map(through).collect()
}

fn attempts(proxies: &[Proxy; 3]) -> usize {
    proxies.iter().map(Proxy::attempts).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_lock_takes_a_session_per_server_and_one_for_the_lease() {
    let zookeeper = ZooKeeper::start_stock(1, &[], &[]);
    // A busy machine can add attempts, but never removes one.
    eventually("a run with four sessions", async || {
        let proxies = [(); 3].map(|()| Proxy::to(zookeeper.ports()[0]));
        let store = open_url(&format!("zk://{}/app", endpoints(&proxies).join(","))).await.unwrap();
        let limits = store.guarantees().limits;
        assert_eq!(limits.longest_ttl, Some(secs(40)));
        assert!(proxies.iter().all(|proxy| proxy.attempts() > 0), "a server's realm was not checked");
        Locks::builder_of(store).build().lock("job").acquire().await.unwrap().release().await.unwrap();
        attempts(&proxies) == 4 && limits.shortest_ttl == Some(secs(8))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_sessions_start_at_the_server_that_answered_last() {
    const SESSIONS: usize = 20;
    let proxies = [(); 3].map(|()| shared_server_proxy());
    let [first, second, third] = &proxies;
    second.refuse_new();
    third.refuse_new();
    let locks = locks(endpoints(&proxies), secs(60)).await;
    // Each fixed lease has a dedicated session.
    let open_session = async || drop(locks.lock(unique_name("fixed")).fixed().acquire().await.unwrap());

    first.stall_new();
    second.stall_new();
    third.accept_new();
    open_session().await;
    let before = first.attempts() + second.attempts();
    for _ in 0..SESSIONS {
        open_session().await;
    }
    let wasted = first.attempts() + second.attempts() - before;
    assert!(wasted < SESSIONS / 4, "{wasted} attempts at silent servers");
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_continues_elsewhere_when_the_first_server_fails() {
    let proxies = [(); 3].map(|()| shared_server_proxy());
    let [first, others @ ..] = &proxies;
    others.iter().for_each(Proxy::refuse_new);
    first.hold_at("%realm");
    let fail = async {
        eventually("the read of the realm", async || first.is_holding()).await;
        others.iter().for_each(Proxy::accept_new);
        first.cut();
    };
    let (locks, ()) = tokio::join!(locks(endpoints(&proxies), secs(60)), fail);
    locks.lock(unique_name("job")).acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn sessions_share_their_probes_during_an_outage() {
    let proxies = [(); 3].map(|()| shared_server_proxy());
    let locks = locks(endpoints(&proxies), secs(60)).await;
    let mut guards = Vec::new();
    for ttl in 60..65 {
        guards.push(locks.lock(unique_name("held")).ttl(secs(ttl)).acquire().await.unwrap());
    }
    let before = attempts(&proxies);
    proxies.iter().for_each(Proxy::cut);
    tokio::time::sleep(secs(12)).await;
    let made = attempts(&proxies) - before;
    // Three rounds by each session's client, and five probes a second for all.
    assert!(made <= guards.len() * 9 + 60, "{made} attempts");

    proxies[0].forward();
    for guard in guards {
        eventually("a renewal", async || guard.renew().await.is_ok()).await;
    }
}
