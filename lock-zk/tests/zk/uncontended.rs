//! Locks that are used repeatedly: an uncontended acquire saves the read of the queue, and is never
//! wrong about it.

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

/// The uses of a lock before its acquires save the read.
const WARM_UP_CYCLES: i64 = 4;

async fn cycle(locks: &Locks, name: &LockName) {
    locks.lock(name).acquire().await.unwrap().release().await.unwrap();
}

async fn warm_up(locks: &Locks, name: &LockName) {
    for _ in 0..WARM_UP_CYCLES {
        cycle(locks, name).await;
    }
}

/// A lock after its warm-up, the store of that, and another program's client.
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

/// Deletes and makes the lock node again, and uses it until the next number is the one that would
/// have come without that.
async fn recreate_lock_node(client: &Client, name: &LockName) -> String {
    let folder = format!("/app/{name}");
    client.delete(&folder, None).await.unwrap();
    client.create(&folder, b"", &CreateMode::Container.with_acls(Acls::anyone_all())).await.unwrap();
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
async fn together<F: Future>(zookeeper: &ZooKeeper, calls: impl IntoIterator<Item = F>) -> Vec<F::Output> {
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
async fn a_lock_that_is_used_often_costs_a_request_to_acquire_and_one_to_release() {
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
async fn locks_that_are_used_at_the_same_time_share_requests_and_each_has_tokens_of_its_own() {
    const NAMES: usize = 64;
    const CYCLES: usize = 50;
    let zookeeper = ZooKeeper::start(1);
    let ours = store(zookeeper.proxy_endpoints()).await;
    let names: Vec<_> = (0..NAMES).map(|_| unique_name("together")).collect();
    let mut last = vec![0; NAMES];
    let mut run_cycles = async |count| {
        for _ in 0..count {
            let claims: Vec<_> = names.iter().map(claim).collect();
            let tokens = together(&zookeeper, claims.iter().map(|claim| grant(&ours, claim))).await;
            assert!(tokens.iter().zip(&last).all(|(token, last)| token > last), "{tokens:?} after {last:?}");
            last = tokens;
            together(&zookeeper, claims.iter().map(|claim| release(&ours, claim))).await;
        }
    };
    run_cycles(WARM_UP_CYCLES as usize).await;
    with_at_most((NAMES * CYCLES) as u64 / 2, &zookeeper, run_cycles(CYCLES)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_names_share_requests_and_one_that_another_program_holds_keeps_none_of_them() {
    const LOCKS: u64 = 200;
    let zookeeper = ZooKeeper::start(1);
    let (store, client) = (store(zookeeper.proxy_endpoints()).await, client(&zookeeper).await);
    let ours = locks_on(&store, secs(100));
    let new_names = || -> Vec<_> { (0..LOCKS).map(|_| unique_name("new")).collect() };
    // After this one it expects new names.
    cycle(&ours, &unique_name("first")).await;
    let claims: Vec<_> = new_names().iter().map(claim).collect();
    with_at_most(LOCKS / 2, &zookeeper, together(&zookeeper, claims.iter().map(|claim| grant(&store, claim)))).await;

    let (names, held) = (new_names(), unique_name("held"));
    client.mkdir(&format!("/app/{held}"), &CreateMode::Container.with_acls(Acls::anyone_all())).await.unwrap();
    let entry = enter_queue(&client, &held).await;
    let waiting = tokio::spawn(ours.lock(&held).acquire());
    let others = join_all(names.iter().map(|name| tokio::spawn(ours.lock(name).acquire()))).await;
    let others: Vec<_> = others.into_iter().map(|guard| guard.unwrap().unwrap()).collect();
    for name in claims.iter().map(Claim::name).chain(others.iter().map(|guard| guard.name())) {
        assert_eq!(nodes(&client, name.as_str()).await.len(), 1);
    }
    assert!(!waiting.is_finished(), "another program holds it");
    client.delete(&entry, None).await.unwrap();
    waiting.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_somebody_deleted_keeps_no_other_from_being_released() {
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
async fn acquires_that_travel_together_and_are_dropped_when_their_replies_were_lost_leave_nothing() {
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
    eventually("their end", async || equal(count().await, 0)).await;
    for name in &names {
        cycle(&ours, name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_behind_another_of_its_process_costs_a_request_to_wait_one_to_look_and_one_to_release() {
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
            bounded("its turn", wait).await.unwrap();
            grant(&ours, &waiter).await;
            holder = waiter;
        }
    };
    with_at_most(3 * CYCLES, &zookeeper, handovers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handover_between_processes_costs_six_requests_and_wakes_one_waiter() {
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
            let next = bounded("its turn", waiters.pop_front().unwrap()).await.unwrap().unwrap();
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
async fn a_waiter_whose_node_was_deleted_does_not_get_the_lock_that_was_passed_on_to_it() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "passed").await;
    let first = ours.lock(&name).acquire().await.unwrap();
    let second = start_waiting(&ours, &name).await;
    client.delete(&nodes(&client, name.as_str()).await[1], None).await.unwrap();
    let theirs = enter_queue(&client, &name).await;
    first.release().await.unwrap();
    // It enters again, behind whom the lock went to.
    eventually("its new node", async || equal(nodes(&client, name.as_str()).await.len(), 2)).await;
    assert!(theirs.ends_with(nodes(&client, name.as_str()).await[0].rsplit('/').next().unwrap()));
    assert!(!second.is_finished());
    client.delete(&theirs, None).await.unwrap();
    bounded("its turn", second).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn who_came_since_is_seen() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "since").await;
    let theirs = enter_queue(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    client.delete(&theirs, None).await.unwrap();
    bounded("its turn", waiter).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_tasks_that_use_a_lock_often_never_hold_it_both() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "both").await;
    let first = ours.lock(&name).acquire().await.unwrap();
    let second = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    first.release().await.unwrap();
    bounded("its turn", second).await.unwrap().unwrap().release().await.unwrap();
    cycle(&ours, &name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_whose_node_was_deleted_and_made_anew_is_looked_at() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "anew").await;
    let theirs = recreate_lock_node(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    // It has the number that it would have had, and is not the first.
    let entries = nodes(&client, name.as_str()).await;
    assert!(entries[1].ends_with(&format!("-lock-{WARM_UP_CYCLES:010}")), "{entries:?}");
    client.delete(&theirs, None).await.unwrap();
    bounded("its turn", waiter).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_whose_node_was_made_anew_while_the_connection_was_cut_is_looked_at() {
    let zookeeper = ZooKeeper::start(1);
    let (name, ours, client) = warm_lock(&zookeeper, zookeeper.proxy_endpoints(), "cut").await;
    zookeeper.server(0).proxy().cut();
    recreate_lock_node(&client, &name).await;
    zookeeper.server(0).proxy().forward();
    let acquire = || ours.lock(&name).wait(Duration::from_secs(1)).acquire();
    // The first attempt may fail with the connection; none may find the lock free.
    let mut ends = bounded("an answer", acquire()).await.unwrap_err();
    while ends.kind() != ErrorKind::Contended {
        ends = bounded("an answer", acquire()).await.unwrap_err();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_ended_takes_what_it_knew_with_it() {
    let zookeeper = shared_server();
    let (name, ours, client) = warm_lock(zookeeper, zookeeper.endpoints(), "ended").await;
    let guard = ours.lock(&name).acquire().await.unwrap();
    let own = nodes(&client, name.as_str()).await.remove(0);
    zookeeper.end_session(session_of(&client, &own).await);
    bounded("the loss", guard.lost()).await;
    let theirs = enter_queue(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    client.delete(&theirs, None).await.unwrap();
    bounded("its turn", waiter).await.unwrap().unwrap().release().await.unwrap();
    warm_up(&ours, &name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acquire_that_is_dropped_when_its_reply_was_lost_leaves_nothing_and_who_came_since_is_seen() {
    let zookeeper = ZooKeeper::start(1);
    let (name, ours, client) = warm_lock(&zookeeper, zookeeper.proxy_endpoints(), "dropped").await;
    zookeeper.server(0).proxy().lose_replies();
    let acquire = tokio::spawn(ours.lock(&name).acquire());
    eventually("its node", async || equal(nodes(&client, name.as_str()).await.len(), 1)).await;
    acquire.abort();
    zookeeper.server(0).proxy().forward();
    eventually("its end", async || nodes(&client, name.as_str()).await.is_empty()).await;
    enter_queue(&client, &name).await;
    let waiter = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    waiter.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn who_came_after_a_release_whose_reply_was_lost_is_seen() {
    let zookeeper = ZooKeeper::start(1);
    let (name, ours, client) = warm_lock(&zookeeper, zookeeper.proxy_endpoints(), "released").await;
    let guard = ours.lock(&name).acquire().await.unwrap();
    zookeeper.server(0).proxy().lose_replies();
    let release = tokio::spawn(guard.release());
    eventually("its end", async || nodes(&client, name.as_str()).await.is_empty()).await;
    enter_queue(&client, &name).await;
    zookeeper.server(0).proxy().forward();
    // It may have succeeded, or its effect may be unknown.
    drop(bounded("an answer", release).await.unwrap());
    let waiter = start_waiting(&ours, &name).await;
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    waiter.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_whose_node_was_made_anew_after_the_server_was_killed_and_came_back_is_looked_at() {
    let mut zookeeper = ZooKeeper::start(1);
    let (name, ours, _) = warm_lock(&zookeeper, zookeeper.endpoints(), "killed").await;
    zookeeper.kill_all();
    zookeeper.start_all();
    let client = client(&zookeeper).await;
    recreate_lock_node(&client, &name).await;
    let acquire = || ours.lock(&name).wait(Duration::from_secs(1)).acquire();
    let mut ends = bounded("an answer", acquire()).await.unwrap_err();
    while ends.kind() != ErrorKind::Contended {
        ends = bounded("an answer", acquire()).await.unwrap_err();
    }
}
