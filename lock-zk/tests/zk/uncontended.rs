//! Repeatedly used locks: an uncontended acquire skips the read of the queue, but only when that is safe.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{FutureExt as _, join_all};
use lock_core::{Attempt, Claim, ErrorKind, LockName, LockStore, Locks, ReleaseOutcome};
use lock_testkit::{ZooKeeper, bounded, equal, eventually};
use lock_zk::ZkStore;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::fixture::{
    client, locks, locks_on, nodes, secs, session_of, shared_server, start_waiting, store, unique_name,
};

/// The number of uses after which acquiring a lock skips the read.
const WARM_UP_CYCLES: i64 = 4;

async fn cycle(locks: &Locks, name: &LockName) {
    locks.lock(name).acquire().await.unwrap().release().await.unwrap();
}

async fn warm_up(locks: &Locks, name: &LockName) {
    for _ in 0..WARM_UP_CYCLES {
        cycle(locks, name).await;
    }
}

/// Returns a warmed-up lock's name, its handle, and another program's client.
async fn warm_lock(zookeeper: &ZooKeeper, endpoints: Vec<String>, what: &str) -> (LockName, Locks, Client) {
    let (name, ours) = (unique_name(what), locks(endpoints, secs(60)).await);
    warm_up(&ours, &name).await;
    (name, ours, client(zookeeper).await)
}

/// Another program enters the queue.
async fn enter_queue(client: &Client, name: &LockName) -> String {
    let mode = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    let prefix = format!("/app/{name}/_c_00000000-0000-4000-8000-000000000000-lock-");
    let (_, number) = client.create(&prefix, b"", &mode).await.unwrap();
    format!("{prefix}{number}")
}

/// Recreates the lock node, and uses it until its next sequence number is the one that the old node would have
/// assigned.
async fn recreate_lock_node(client: &Client, name: &LockName) -> String {
    let dir = format!("/app/{name}");
    client.delete(&dir, None).await.unwrap();
    client.create(&dir, b"", &CreateMode::Container.with_acls(Acls::anyone_all())).await.unwrap();
    for _ in 1..WARM_UP_CYCLES {
        client.delete(&enter_queue(client, name).await, None).await.unwrap();
    }
    enter_queue(client, name).await
}

/// The number of requests that the server received.
fn requests(zookeeper: &ZooKeeper) -> u64 {
    let mut server = TcpStream::connect(&zookeeper.endpoints()[0]).unwrap();
    server.write_all(b"srvr").unwrap();
    let mut answer = String::new();
    server.read_to_string(&mut answer).unwrap();
    answer.lines().find_map(|line| line.strip_prefix("Received: ")).unwrap().parse().unwrap()
}

/// Runs `work`, and expects at most `limit` requests besides pings and heartbeats, which depend on its duration.
async fn with_at_most<T>(limit: u64, zookeeper: &ZooKeeper, work: impl Future<Output = T>) -> T {
    let (began, before) = (Instant::now(), requests(zookeeper));
    let output = work.await;
    let sent = requests(zookeeper) - before;
    let idle = 10 + 3 * began.elapsed().as_secs();
    assert!(sent <= limit + idle, "{sent} requests in {:?}, expected {limit} and up to {idle} more", began.elapsed());
    output
}

/// Starts all calls before the server can answer any, so that batching does not depend on the scheduler.
async fn run_batched<F: Future>(zookeeper: &ZooKeeper, calls: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let (proxy, mut calls) = (zookeeper.server(0).proxy(), pin!(tokio::task::unconstrained(join_all(calls))));
    proxy.hold();
    let early = calls.as_mut().now_or_never();
    proxy.forward();
    match early {
        Some(outputs) => outputs,
        None => calls.await,
    }
}

fn claim(name: &LockName) -> Claim {
    Claim::queueing(name.clone(), secs(100))
}

/// Requests a lock that must be granted, and returns its token.
async fn grant(store: &ZkStore, claim: &Claim) -> u64 {
    match store.request(claim).await.unwrap() {
        Attempt::Granted(lease) => lease.token.unwrap().number(),
        held => panic!("{held:?}"),
    }
}

async fn release(store: &ZkStore, claim: &Claim) {
    assert_eq!(store.release(claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread")]
async fn warm_lock_costs_one_request_each_to_acquire_and_release() {
    let zookeeper = ZooKeeper::start(1);
    let (ours, name) = (locks(zookeeper.endpoints(), secs(100)).await, unique_name("often"));
    warm_up(&ours, &name).await;
    let before = requests(&zookeeper);
    let cycles = async {
        for _ in 0..100 {
            cycle(&ours, &name).await;
        }
    };
    with_at_most(200, &zookeeper, cycles).await;
    assert!(requests(&zookeeper) - before >= 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_locks_share_requests_and_tokens_increase() {
    const NAMES: usize = 64;
    const CYCLES: usize = 50;
    let zookeeper = ZooKeeper::start(1);
    let ours = store(zookeeper.proxy_endpoints()).await;
    let names: Vec<_> = (0..NAMES).map(|_| unique_name("together")).collect();
    let mut last = vec![0; NAMES];
    let mut run_cycles = async |count| {
        for _ in 0..count {
            let claims: Vec<_> = names.iter().map(claim).collect();
            let tokens = run_batched(&zookeeper, claims.iter().map(|claim| grant(&ours, claim))).await;
            assert!(tokens.iter().zip(&last).all(|(token, last)| token > last), "{tokens:?} after {last:?}");
            last = tokens;
            run_batched(&zookeeper, claims.iter().map(|claim| release(&ours, claim))).await;
        }
    };
    run_cycles(WARM_UP_CYCLES as usize).await;
    with_at_most((NAMES * CYCLES) as u64 / 2, &zookeeper, run_cycles(CYCLES)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_names_share_requests_and_a_held_one_blocks_no_other() {
    const LOCKS: u64 = 200;
    let zookeeper = ZooKeeper::start(1);
    let (store, client) = (store(zookeeper.proxy_endpoints()).await, client(&zookeeper).await);
    let ours = locks_on(&store, secs(100));
    let new_names = || -> Vec<_> { (0..LOCKS).map(|_| unique_name("new")).collect() };
    // After this, the session expects new names.
    cycle(&ours, &unique_name("first")).await;
    let claims: Vec<_> = new_names().iter().map(claim).collect();
    with_at_most(LOCKS / 2, &zookeeper, run_batched(&zookeeper, claims.iter().map(|claim| grant(&store, claim)))).await;

    let (names, held) = (new_names(), unique_name("held"));
    client.mkdir(&format!("/app/{held}"), &CreateMode::Container.with_acls(Acls::anyone_all())).await.unwrap();
    let entry = enter_queue(&client, &held).await;
    let waiting = tokio::spawn(ours.lock(&held).acquire());
    let others = join_all(names.iter().map(|name| tokio::spawn(ours.lock(name).acquire()))).await;
    let others: Vec<_> = others.into_iter().map(|guard| guard.unwrap().unwrap()).collect();
    for name in claims.iter().map(Claim::name).chain(others.iter().map(|guard| guard.name())) {
        assert_eq!(nodes(&client, name.as_str()).await.len(), 1);
    }
    assert!(!waiting.is_finished(), "granted while another program holds the lock");
    client.delete(&entry, None).await.unwrap();
    waiting.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_node_does_not_fail_other_releases() {
    const LOCKS: usize = 100;
    let zookeeper = shared_server();
    let (ours, client) = (locks(zookeeper.endpoints(), secs(100)).await, client(zookeeper).await);
    let names: Vec<_> = (0..LOCKS).map(|_| unique_name("broken")).collect();
    let guards = join_all(names.iter().map(|name| ours.lock(name).acquire())).await;
    for name in names.iter().step_by(10) {
        client.delete(&nodes(&client, name.as_str()).await[0], None).await.unwrap();
    }
    join_all(guards.into_iter().map(|guard| guard.unwrap().release())).await;
    for name in &names {
        assert!(nodes(&client, name.as_str()).await.is_empty(), "{name}");
        cycle(&ours, name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batched_acquires_dropped_after_lost_replies_leave_no_node() {
    const LOCKS: usize = 40;
    let zookeeper = ZooKeeper::start(1);
    let (ours, client) = (locks(zookeeper.proxy_endpoints(), secs(60)).await, client(&zookeeper).await);
    let names: Vec<_> = (0..LOCKS).map(|_| unique_name("lost")).collect();
    for name in &names {
        warm_up(&ours, name).await;
    }
    let count = async || {
        let mut count = 0;
        for name in &names {
            count += nodes(&client, name.as_str()).await.len();
        }
        count
    };
    zookeeper.server(0).proxy().lose_replies();
    let acquires: Vec<_> = names.iter().map(|name| tokio::spawn(ours.lock(name).acquire())).collect();
    eventually("some nodes", async || count().await > 2).await;
    acquires.iter().for_each(tokio::task::JoinHandle::abort);
    zookeeper.server(0).proxy().forward();
    eventually("the deletion of all nodes", async || equal(count().await, 0)).await;
    for name in &names {
        cycle(&ours, name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn local_handover_costs_three_requests() {
    const CYCLES: u64 = 100;
    let zookeeper = ZooKeeper::start(1);
    let (ours, name) = (store(zookeeper.endpoints()).await, unique_name("behind"));
    let mut holder = claim(&name);
    grant(&ours, &holder).await;
    let handovers = async {
        for _ in 0..CYCLES {
            let waiter = claim(&name);
            let Attempt::Held(held) = ours.request(&waiter).await.unwrap() else { panic!("two holders") };
            // A long wait also sets a watch. This one is not polled during the release, however long that takes.
            let mut wait = ours.wait(&waiter, &held);
            assert!((&mut wait).now_or_never().is_none());
            release(&ours, &holder).await;
            bounded("the waiter's grant", wait).await.unwrap();
            grant(&ours, &waiter).await;
            holder = waiter;
        }
    };
    with_at_most(3 * CYCLES, &zookeeper, handovers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_handover_costs_six_requests_and_wakes_one_waiter() {
    const PROCESSES: u64 = 4;
    const HANDOVERS: u64 = 100;
    let (zookeeper, name) = (ZooKeeper::start(1), unique_name("fleet"));
    #[allow(clippy::async_yields_async, reason = "the caller awaits the task later")]
    let enqueue = async |store: Arc<ZkStore>| {
        let waiter = claim(&name);
        let Attempt::Held(held) = store.request(&waiter).await.unwrap() else { panic!("two holders") };
        tokio::spawn(async move { store.wait(&waiter, &held).await.map(|()| (store, waiter)) })
    };
    let mut holder = (store(zookeeper.endpoints()).await, claim(&name));
    grant(&holder.0, &holder.1).await;
    let mut waiters = VecDeque::new();
    for _ in 1..PROCESSES {
        waiters.push_back(enqueue(store(zookeeper.endpoints()).await).await);
    }
    let handovers = async {
        for _ in 0..HANDOVERS {
            release(&holder.0, &holder.1).await;
            let next = bounded("the waiter's grant", waiters.pop_front().unwrap()).await.unwrap().unwrap();
            grant(&next.0, &next.1).await;
            assert!(waiters.iter().all(|waiter| !waiter.is_finished()), "another waiter was woken");
            waiters.push_back(enqueue(std::mem::replace(&mut holder, next).0).await);
        }
    };
    let (began, before) = (Instant::now(), requests(&zookeeper));
    handovers.await;
    let sent = requests(&zookeeper) - before;
    // Pings grow with the number of processes and the duration. A seventh request would add a hundred.
    let idle = PROCESSES * (10 + 3 * began.elapsed().as_secs());
    println!("{sent} requests for {HANDOVERS} handovers in {:?}", began.elapsed());
    assert!(sent <= 6 * HANDOVERS + idle, "{sent} requests, expected 6 per handover and up to {idle} more");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_with_deleted_node_is_not_handed_the_lock() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "passed").await;
    let first = ours.lock(&name).acquire().await.unwrap();
    let second = start_waiting(&ours, &name).await;
    client.delete(&nodes(&client, name.as_str()).await[1], None).await.unwrap();
    let theirs = enter_queue(&client, &name).await;
    first.release().await.unwrap();
    // It queues again, behind the new holder.
    eventually("the new node", async || equal(nodes(&client, name.as_str()).await.len(), 2)).await;
    assert!(theirs.ends_with(nodes(&client, name.as_str()).await[0].rsplit('/').next().unwrap()));
    assert!(!second.is_finished());
    client.delete(&theirs, None).await.unwrap();
    bounded("the waiter's grant", second).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_entry_since_the_last_use_is_seen() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "since").await;
    let theirs = enter_queue(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    client.delete(&theirs, None).await.unwrap();
    bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_tasks_never_both_hold_a_warm_lock() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "both").await;
    let first = ours.lock(&name).acquire().await.unwrap();
    let second = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    first.release().await.unwrap();
    bounded("the waiter's grant", second).await.unwrap().unwrap().release().await.unwrap();
    cycle(&ours, &name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_lock_node_is_read_again() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "anew").await;
    let theirs = recreate_lock_node(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    // It has the expected sequence number, but is not the head.
    let entries = nodes(&client, name.as_str()).await;
    assert!(entries[1].ends_with(&format!("-lock-{WARM_UP_CYCLES:010}")), "{entries:?}");
    client.delete(&theirs, None).await.unwrap();
    bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_node_recreated_while_disconnected_is_read_again() {
    let zookeeper = ZooKeeper::start(1);
    let (name, ours, client) = warm_lock(&zookeeper, zookeeper.proxy_endpoints(), "cut").await;
    zookeeper.server(0).proxy().cut();
    recreate_lock_node(&client, &name).await;
    zookeeper.server(0).proxy().forward();
    let acquire = || ours.lock(&name).wait(Duration::from_secs(1)).acquire();
    // The first attempt may fail with the connection; none may find the lock free.
    let mut error = bounded("a reply", acquire()).await.unwrap_err();
    while error.kind() != ErrorKind::Contended {
        error = bounded("a reply", acquire()).await.unwrap_err();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ended_session_forgets_its_warm_locks() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "ended").await;
    let guard = ours.lock(&name).acquire().await.unwrap();
    let own = nodes(&client, name.as_str()).await.remove(0);
    zookeeper.end_session(session_of(&client, &own).await);
    bounded("the loss", guard.lost()).await;
    let theirs = enter_queue(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    client.delete(&theirs, None).await.unwrap();
    bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
    warm_up(&ours, &name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_entry_after_a_cancelled_acquire_is_seen() {
    let zookeeper = ZooKeeper::start(1);
    let (name, ours, client) = warm_lock(&zookeeper, zookeeper.proxy_endpoints(), "dropped").await;
    zookeeper.server(0).proxy().lose_replies();
    let acquire = tokio::spawn(ours.lock(&name).acquire());
    eventually("the node's creation", async || equal(nodes(&client, name.as_str()).await.len(), 1)).await;
    acquire.abort();
    drop(acquire.await);
    zookeeper.server(0).proxy().forward();
    eventually("the node's deletion", async || nodes(&client, name.as_str()).await.is_empty()).await;
    enter_queue(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    waiter.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_entry_after_a_lost_release_reply_is_seen() {
    let zookeeper = ZooKeeper::start(1);
    let (name, ours, client) = warm_lock(&zookeeper, zookeeper.proxy_endpoints(), "released").await;
    let guard = ours.lock(&name).acquire().await.unwrap();
    zookeeper.server(0).proxy().lose_replies();
    let release = tokio::spawn(guard.release());
    eventually("the node's deletion", async || nodes(&client, name.as_str()).await.is_empty()).await;
    enter_queue(&client, &name).await;
    zookeeper.server(0).proxy().forward();
    // It may have succeeded, or its effect may be unknown.
    drop(bounded("a reply", release).await.unwrap());
    let waiter = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    waiter.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_node_recreated_after_a_restart_is_read_again() {
    let mut zookeeper = ZooKeeper::start(1);
    let (name, ours, _) = warm_lock(&zookeeper, zookeeper.endpoints(), "killed").await;
    zookeeper.kill_all();
    zookeeper.start_all();
    let client = client(&zookeeper).await;
    recreate_lock_node(&client, &name).await;
    let acquire = || ours.lock(&name).wait(Duration::from_secs(1)).acquire();
    let mut error = bounded("a reply", acquire()).await.unwrap_err();
    while error.kind() != ErrorKind::Contended {
        error = bounded("a reply", acquire()).await.unwrap_err();
    }
}
