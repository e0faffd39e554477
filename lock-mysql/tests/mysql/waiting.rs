//! Waiters, and their cost.

use std::time::{Duration, Instant};

use lock_core::Contention;
use lock_testkit::fixture::start_waiting;
use lock_testkit::{CountingProxy, Proxy, WAIT_TIMEOUT, equal, eventually};
use tokio::task::JoinSet;

use crate::fixture::{LONG_TTL, Table, locks, open};

/// Number of statements that the server has run, of any kind.
fn count_statements(table: &Table) -> u64 {
    let count = "select variable_value from information_schema.global_status where variable_name = 'QUESTIONS'";
    table.server.sql(count).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unqueued_waiters_share_one_poll_and_leak_nothing() {
    // A dedicated server, because the test counts its statements.
    let server = lock_testkit::MariaDb::start(&[]);
    let table = Table { server: server.into(), name: "leasehold".to_owned() };
    crate::fixture::init(&table.server.url()).await.unwrap();
    // With the queue, each waiter extends its entry once a second.
    table.server.sql("drop table leasehold_queue");
    let url = format!("{}?connections=2", table.server.url());
    let holder = locks(&open(&url).await).lock("job").acquire().await.unwrap();
    let others = locks(&open(&url).await);
    let mut waiters = Vec::new();
    for _ in 0..100 {
        waiters.push(start_waiting(&others, "job").await);
    }
    let second = || async { tokio::time::sleep(Duration::from_secs(1)).await };
    // A slow machine can only lower the rate.
    eventually("several polls", async || {
        let started = Instant::now();
        let before = count_statements(&table);
        second().await;
        let polls = count_statements(&table) - before;
        let elapsed = started.elapsed();
        assert!(polls as f64 / elapsed.as_secs_f64() < 60.0, "{polls} statements in {elapsed:?}, for 100 waiters");
        polls >= 5
    })
    .await;
    waiters.iter().for_each(|waiter| waiter.abort());
    for waiter in waiters {
        assert!(waiter.await.is_err_and(|error| error.is_cancelled()));
    }
    others.close().await;
    let before = count_statements(&table);
    second().await;
    assert!(count_statements(&table) - before < 5, "polling continues without waiters");
    holder.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_in_another_process_sees_the_release() {
    let table = Table::new().await;
    let (here, there) = (locks(&table.open().await), locks(&table.open().await));
    let mut guard = here.lock("job").acquire().await.unwrap();
    for _ in 0..10 {
        let waiter = tokio::spawn(there.lock("job").acquire());
        tokio::time::sleep(Duration::from_millis(20)).await;
        // The lease lasts for far longer than the test.
        guard.release().await.unwrap();
        waiter.await.unwrap().unwrap().release().await.unwrap();
        guard = here.lock("job").acquire().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_recovers_from_a_silently_dead_connection() {
    let table = Table::new().await;
    let proxy = Proxy::to(table.server.port());
    let far = table.open_through(&proxy, "&connect_timeout=500ms&response_timeout=500ms").await;
    let holder = locks(&table.open().await).lock("job").acquire().await.unwrap();
    let (waits, mut waiting) = tokio::sync::mpsc::unbounded_channel();
    let waiter = tokio::spawn(locks(&far).lock("job").on_wait(move |_| _ = waits.send(())).acquire());
    waiting.recv().await.unwrap();
    proxy.drop_traffic();
    holder.release().await.unwrap();
    let next = tokio::time::timeout(WAIT_TIMEOUT, waiter).await.expect("the waiter timed out").unwrap().unwrap();
    assert!(next.remaining() > LONG_TTL / 2);
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_observer_polls_rarely_and_sees_a_change() {
    let table = Table::new().await;
    let leader = locks(&table.open().await).election("job").campaign("first").await.unwrap();
    let proxy = CountingProxy::to(table.server.port(), Duration::ZERO);
    let url = table.url("").replace(&format!(":{}/", table.server.port()), &format!(":{}/", proxy.port()));
    let mut seen = locks(&open(&url).await).election("job").observe().await.unwrap();

    let started = Instant::now();
    let before = proxy.traffic().round_trips;
    tokio::time::sleep(Duration::from_secs(4)).await;
    let rate = (proxy.traffic().round_trips - before) as f64 / started.elapsed().as_secs_f64();
    assert!(rate < 4.0, "an idle observer made {rate:.1} round trips a second");

    leader.resign().await.unwrap();
    let resigned = tokio::time::timeout(WAIT_TIMEOUT, seen.wait_for(Option::is_none)).await;
    assert!(matches!(resigned, Ok(Ok(_))), "the observer still shows the leader");
}

/// The runtime has one thread, so a stall of the test also stops the polls that it counts.
#[tokio::test]
async fn freed_permits_reach_all_waiters_in_a_few_round_trips() {
    const PERMITS: u32 = 48;
    let table = Table::new().await;
    let proxy = CountingProxy::to(table.server.port(), Duration::from_millis(20));
    let url = table.url_of("root", "");
    let holding = locks(&open(&url).await);
    let waiting =
        locks(&open(&url.replace(&format!(":{}/", table.server.port()), &format!(":{}/", proxy.port()))).await);
    let mut counts = Vec::new();
    for round in 0..3 {
        let job = format!("{} {round}", Contention::LONG_ENTRY_MARKER);
        let permits = holding.semaphore(&job, PERMITS).acquire_many(PERMITS).await.unwrap();
        let waiters: JoinSet<_> = (0..PERMITS).map(|_| waiting.semaphore(&job, PERMITS).acquire()).collect();
        let entries = format!("select count(*) from {}_queue", table.name);
        eventually("all waiters", async || equal(table.server.sql(&entries), PERMITS.to_string())).await;
        // Until then, even the last waiters would poll often.
        let queued = proxy.traffic().round_trips;
        eventually("a long wait", async || proxy.traffic().round_trips > queued + 40).await;

        permits.release().await.unwrap();
        let before = proxy.traffic().round_trips;
        let guards = waiters.join_all().await;
        counts.push(proxy.traffic().round_trips - before);
        assert!(guards.iter().all(Result::is_ok));
    }
    assert!(counts.iter().any(|count| *count <= 10), "round trips for {PERMITS} waiters: {counts:?}");
}
