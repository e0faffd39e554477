//! The store over the application's connection.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_core::{Attempt, ErrorKind, LockStore as _, Locks, Retention, WaitStyle};
use lock_redis::{OwnConnection, RedisConfig, RedisStore};
use lock_testkit::{CountingProxy, RedisServer, WAIT_TIMEOUT};
use redis::AsyncConnectionConfig;
use redis::aio::{ConnectionManager, ConnectionManagerConfig, MultiplexedConnection};

use crate::fixture::{LONG_TTL, locks, open, request, server, writer};

async fn borrow(connection: impl Into<OwnConnection>) -> Arc<RedisStore> {
    Arc::new(RedisStore::from_connection(connection, RedisConfig::default()).await.unwrap())
}

fn client(server: &RedisServer) -> redis::Client {
    redis::Client::open(server.url()).unwrap()
}

/// Connects with a timeout for a busy machine.
async fn plain_connection(server: &RedisServer) -> MultiplexedConnection {
    let config = AsyncConnectionConfig::new().set_response_timeout(Some(WAIT_TIMEOUT));
    client(server).get_multiplexed_async_connection_with_config(&config).await.unwrap()
}

async fn managed_connection(server: &RedisServer) -> ConnectionManager {
    let config = ConnectionManagerConfig::new().set_response_timeout(Some(WAIT_TIMEOUT));
    client(server).get_connection_manager_with_config(config).await.unwrap()
}

/// Counts the server's connections, except the one that this query uses.
fn count_connections(server: &RedisServer) -> usize {
    server.cli(&["CLIENT", "LIST"]).lines().filter(|line| !line.trim().is_empty()).count() - 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_opens_no_additional_connection() {
    let server = server();
    let store = borrow(managed_connection(&server).await).await;
    assert_eq!(store.guarantees().waiting, WaitStyle::Queued);
    let locks = locks(&store);
    let guard = locks.lock("job").acquire().await.unwrap();
    // Either may be first in the queue, so each releases by itself.
    let take_turn = async |lock: lock_core::Lock| lock.acquire().await?.release().await;
    let waiter = tokio::spawn(take_turn(locks.lock("job")));
    let elsewhere = Locks::builder_of(store.clone()).ttl(LONG_TTL).build();
    let far = tokio::spawn(take_turn(elsewhere.lock("job")));
    guard.renew().await.unwrap();
    assert_eq!(count_connections(&server), 1);
    drop(guard);
    waiter.await.unwrap().unwrap();
    far.await.unwrap().unwrap();
    assert_eq!(count_connections(&server), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_managed_connection_reconnects() {
    let server = server();
    let managed = locks(&borrow(managed_connection(&server).await).await);
    let plain = locks(&borrow(plain_connection(&server).await).await);
    let (held, lost) = (managed.lock("a").acquire().await.unwrap(), plain.lock("b").acquire().await.unwrap());
    server.cli(&["CLIENT", "KILL", "TYPE", "normal"]);
    while held.renew().await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    held.release().await.unwrap();
    let error = lost.renew().await.unwrap_err();
    assert!(error.to_string().contains("the application's connection"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_the_connection_are_refused() {
    let server = server();
    let connection = plain_connection(&server).await;
    let refusal = async |change: fn(&mut RedisConfig)| {
        let mut config = RedisConfig::default();
        change(&mut config);
        let error = RedisStore::from_connection(connection.clone(), config).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
        error.to_string()
    };
    assert!(refusal(|config| config.wait = 1).await.contains("wait cannot be set"));
    assert!(refusal(|config| config.database = 2).await.contains("database cannot be set"));
    let nothing = RedisStore::connect(RedisConfig::default()).await.err().unwrap();
    assert!(nothing.to_string().contains("from_connection"), "{nothing}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_observer_polls_rarely_and_sees_a_change() {
    let server = server();
    let leader = locks(&open(&server.url()).await).election("job").campaign("first").await.unwrap();
    let proxy = CountingProxy::to(server.port(), Duration::ZERO);
    let client = redis::Client::open(format!("redis://127.0.0.1:{}", proxy.port())).unwrap();
    let config = AsyncConnectionConfig::new().set_response_timeout(Some(WAIT_TIMEOUT));
    let connection = client.get_multiplexed_async_connection_with_config(&config).await.unwrap();
    let mut seen = locks(&borrow(connection).await).election("job").observe().await.unwrap();

    let started = Instant::now();
    let before = proxy.traffic().round_trips;
    tokio::time::sleep(Duration::from_secs(4)).await;
    let rate = (proxy.traffic().round_trips - before) as f64 / started.elapsed().as_secs_f64();
    assert!(rate < 4.0, "an idle observer made {rate:.1} round trips a second");

    leader.resign().await.unwrap();
    let resigned = tokio::time::timeout(WAIT_TIMEOUT, seen.wait_for(Option::is_none)).await;
    assert!(matches!(resigned, Ok(Ok(_))), "the observer still shows the leader");
}

/// The connection can reconnect to a restarted server unnoticed, so a quorum must not count on the server's uptime.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_without_persistence_has_no_retention() {
    let server = RedisServer::start(&[]);
    let store = borrow(managed_connection(&server).await).await;
    let Attempt::Granted(lease) = request(&store, &writer("job")).await else { panic!("the lock should be free") };
    assert_eq!(lease.retention, Retention::Since(Duration::ZERO));
}
