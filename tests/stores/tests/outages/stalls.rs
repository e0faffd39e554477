//! Checking a password is expensive, so a server that recovers from a stall must not find many logins waiting.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold::LockGuard;
use lock_testkit::{Etcd, MariaDb, PostgresServer, RedisServer, Server};
use store_tests::fixture::answered;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const HOLDERS: u64 = 3;
const STALL: Duration = Duration::from_secs(10);
const TTL: Duration = Duration::from_secs(120);

per_store!(
    stalled_server_does_not_multiply_logins: etcd, #[ignore = "full tier"] mysql, #[ignore = "full tier"] postgres,
    #[ignore = "full tier"] redis
);

async fn stalled_server_does_not_multiply_logins(store: &str) {
    let logins = match store {
        "etcd" => on_etcd().await,
        "mysql" => on_mysql().await,
        "postgres" => on_postgres().await,
        "redis" => on_redis().await,
        _ => unreachable!("{store} does not count logins"),
    };
    let per_holder = match store {
        // The password is part of a connection's first command, and costs the server only one SHA-256.
        "redis" => STALL.as_secs() + 1,
        _ => 3,
    };
    println!("{store}: {logins} logins of {HOLDERS} holders");
    assert!(logins <= HOLDERS * per_holder, "{HOLDERS} holders logged in {logins} times");
}

async fn on_etcd() -> u64 {
    // The cheapest hash saves CPU time, and does not change the count.
    let server = Etcd::start_with(1, &["--bcrypt-cost", "4"]);
    server.require_login("app", "secret", "app/");
    let endpoint = &server.endpoints()[0];
    let count = async || {
        let mut connection = TcpStream::connect(endpoint).await.unwrap();
        connection.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut metrics = String::new();
        connection.read_to_string(&mut metrics).await.unwrap();
        number_after(&metrics, r#"grpc_server_started_total{grpc_method="Authenticate""#)
    };
    logins_of_stall(&server, &format!("etcd://app:secret@{endpoint}/app"), count).await
}

async fn on_mysql() -> u64 {
    let server = MariaDb::start(&["--performance-schema"]);
    server.sql("create user app@'127.0.0.1' identified by 'secret'; grant all on *.* to app@'127.0.0.1'");
    let query = "select total_connections from performance_schema.users where user = 'app'";
    let count = async || number_after(&server.sql(query), "");
    logins_of_stall(&server, &format!("mysql://app:secret@127.0.0.1:{}/locks", server.port()), count).await
}

async fn on_postgres() -> u64 {
    let server = PostgresServer::start(&[]);
    server.psql("create role app login password 'secret'");
    server.psql("create database app owner app");
    server.require_password("app");
    let count = async || number_after(&server.psql("select sessions from pg_stat_database where datname = 'app'"), "");
    logins_of_stall(&server, &format!("postgres://app:secret@127.0.0.1:{}/app", server.port()), count).await
}

async fn on_redis() -> u64 {
    let server = RedisServer::start(&["--user", "app", "on", ">secret", "~*", "&*", "+@all"]);
    let count = async || {
        let statistics = server.cli(&["INFO", "commandstats"]);
        // After a login, the store inspects the server with five `CONFIG GET` and a `HELLO` that has no password.
        let inspections = number_after(&statistics, "cmdstat_config|get:") / 5;
        number_after(&statistics, "cmdstat_hello:") - inspections
    };
    logins_of_stall(&server, &format!("redis://app:secret@127.0.0.1:{}", server.port()), count).await
}

/// The first number that follows `label` in a server's statistics.
fn number_after(text: &str, label: &str) -> u64 {
    let (_, rest) = text.split_once(label).unwrap_or_else(|| panic!("no {label} in {text}"));
    rest.split(|c: char| !c.is_ascii_digit()).find_map(|digits| digits.parse().ok()).unwrap()
}

/// Pauses the server while holders renew, and returns how much `count` has risen when all have succeeded.
async fn logins_of_stall(server: &dyn Server, url: &str, count: impl AsyncFn() -> u64) -> u64 {
    answered(async || leasehold::registry().init(&url.parse().unwrap()).await).await;
    let mut guards = Vec::new();
    for number in 0..HOLDERS {
        let locks = answered(async || leasehold::connect(url).ttl(TTL).await).await;
        guards.push(locks.lock(format!("job-{number}")).acquire().await.unwrap());
    }
    let before = count().await;
    assert!(before >= HOLDERS, "the server has counted only {before} logins");

    server.pause();
    let mut renewals = Box::pin(join_all(guards.iter().map(renew)));
    let early = timeout(STALL, &mut renewals).await;
    server.resume();
    assert!(early.is_err(), "a paused server confirmed the renewals");
    renewals.await;
    // This round follows the requests that were waiting at the server.
    join_all(guards.iter().map(renew)).await;
    count().await - before
}

async fn renew(guard: &LockGuard) {
    answered(async || guard.renew().await).await;
}
