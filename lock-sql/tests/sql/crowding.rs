//! More waiting processes than the server has connections.

use lock_conformance::steps::name;
use lock_core::{Contention, Space};
use lock_testkit::{MariaDb, PostgresServer, WAIT_TIMEOUT, equal, eventually};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::fixture::{init, locks, on_both_servers, open};
use crate::server::Server;

const CONNECTIONS: usize = 8;
const WAITERS: usize = CONNECTIONS + 2;

#[derive(Clone, Copy, PartialEq)]
enum Crowd {
    /// Each is at the front of the one queue.
    Readers,
    /// Each is the first in a separate queue.
    OnManyNames,
}

/// The waiters could not all connect if each kept its connection, and neither could a holder that has lost its own.
async fn leave_connections_free<S: Server>(server: &S, crowd: Crowd) {
    let url = server.url().replace(&format!("{}@", S::ADMIN), "app@");
    let store = open(&url).await;
    let holder = locks(&store);
    let mut guards = Vec::new();
    let mut waiters = JoinSet::new();
    for number in 0..WAITERS {
        let (suffix, ahead) = if crowd == Crowd::Readers { (0, number) } else { (number, 0) };
        let job = format!("{}-{suffix}", Contention::LONG_ENTRY_MARKER);
        if ahead == 0 {
            guards.push(holder.lock(&job).acquire().await.unwrap());
        }
        let waiter = locks(&open(&url).await);
        let wanted = job.clone();
        waiters.spawn(async move {
            match crowd {
                Crowd::Readers => waiter.rw_lock(wanted).read().await.unwrap().release().await.unwrap(),
                Crowd::OnManyNames => waiter.lock(wanted).acquire().await.unwrap().release().await.unwrap(),
            }
        });
        let queued = async || store.waiters(&name(&job), Space::Locks).await.unwrap().len();
        eventually("one more waiter", async || equal(queued().await, ahead + 1)).await;
    }
    // A new process stands for the holder after a reconnect.
    drop(open(&url).await);
    for guard in guards {
        guard.release().await.unwrap();
    }
    timeout(2 * WAIT_TIMEOUT, waiters.join_all()).await.unwrap();
}

async fn readers_behind_readers_yield<S: Server>() {
    leave_connections_free(&S::start_small(CONNECTIONS + 2).await, Crowd::Readers).await;
}

async fn waiters_on_many_names_yield<S: Server>() {
    leave_connections_free(&S::start_small(CONNECTIONS + 2).await, Crowd::OnManyNames).await;
}

on_both_servers! {
    readers_behind_readers_yield,
    waiters_on_many_names_yield,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_reserved_connections_do_not_count_as_free() {
    let limit = format!("max_connections={}", CONNECTIONS + 10);
    let server = PostgresServer::start(&[&limit, "superuser_reserved_connections=10"]);
    init(&server.url()).await;
    server.psql(&format!("create role app login; {}", PostgresServer::GRANT_ALL_TO_APP));
    leave_connections_free(&server, Crowd::OnManyNames).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_limit_of_the_database_counts() {
    let server = PostgresServer::start_small(100).await;
    server.psql(&format!("alter database postgres connection limit {CONNECTIONS}"));
    leave_connections_free(&server, Crowd::OnManyNames).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mysql_limit_of_the_user_counts() {
    let server = MariaDb::start_small(100).await;
    server.sql(&format!("alter user app@'127.0.0.1' with max_user_connections {CONNECTIONS}"));
    leave_connections_free(&server, Crowd::OnManyNames).await;
}
