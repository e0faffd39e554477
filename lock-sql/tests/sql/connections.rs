//! Holders and waiters on a server with few connections.

use lock_conformance::steps::name;
use lock_core::{Contention, Space};
use lock_testkit::{WAIT_TIMEOUT, equal, eventually};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::fixture::{init, locks, on_both_servers, open, try_open};
use crate::server::Server;

fn app_url<S: Server>(server: &S) -> String {
    server.url().replace(&format!("{}@", S::ADMIN), "app@")
}

async fn holder_outlives_its_runtime_on_a_full_server<S: Server>() {
    let server = S::start_small(10).await;
    let url = app_url(&server);
    let acquire = {
        let url = url.clone();
        move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async { locks(&open(&url).await).lock("job").acquire().await.unwrap() })
        }
    };
    let guard = tokio::task::spawn_blocking(acquire).await.unwrap();
    let mut others = Vec::new();
    while others.len() < 9 {
        others.push(open(&url).await);
    }
    let refusal = try_open(&url).await.expect_err("the server is full");
    assert!(refusal.to_string().contains("connection limit"), "{refusal}");
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
}

async fn waiter_uses_one_connection<S: Server>(parameters: &str) {
    let server = S::start_small(50).await;
    let admin = format!("{}{parameters}", server.url());
    init(&admin).await;
    server.sql(S::GRANT_ALL_TO_APP);
    let guard = locks(&open(&admin).await).lock("7").acquire().await.unwrap();
    let (waits, mut waiting) = tokio::sync::mpsc::unbounded_channel();
    let lock = locks(&open(&format!("{}{parameters}", app_url(&server))).await).lock("7");
    let waiter = tokio::spawn(lock.on_wait(move |_| _ = waits.send(())).acquire());
    // By the third refusal, it has listened or polled.
    for _ in 0..3 {
        waiting.recv().await.unwrap();
    }
    eventually("one connection", async || equal(server.count_connections("app"), 1)).await;
    guard.release().await.unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

async fn waiter_for_a_row_uses_one_connection<S: Server>() {
    waiter_uses_one_connection::<S>("").await;
}

async fn waiter_in_advisory_mode_uses_one_connection<S: Server>() {
    waiter_uses_one_connection::<S>("?table=advisory&mode=advisory").await;
}

async fn more_waiters_than_connections_are_all_queued_and_served<S: Server>() {
    const WAITERS: usize = 16;
    let server = S::start_small(12).await;
    let (url, job) = (app_url(&server), Contention::LONG_ENTRY_MARKER);
    let store = open(&url).await;
    let guard = locks(&store).lock(job).acquire().await.unwrap();
    let mut waiters = JoinSet::new();
    for count in 1..=WAITERS {
        let lock = locks(&open(&url).await).lock(job);
        waiters.spawn(async move { lock.acquire().await.unwrap().release().await.unwrap() });
        let queued = async || store.waiters(&name(job), Space::Locks).await.unwrap().len();
        eventually("one more waiter", async || equal(queued().await, count)).await;
    }
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
    timeout(2 * WAIT_TIMEOUT, waiters.join_all()).await.unwrap();
}

on_both_servers! {
    holder_outlives_its_runtime_on_a_full_server,
    waiter_for_a_row_uses_one_connection,
    waiter_in_advisory_mode_uses_one_connection,
    more_waiters_than_connections_are_all_queued_and_served,
}
