//! Rolls a fleet from `SET NX` to leasehold and back, one host at a time, while every host increments a counter.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::Locks;
use lock_testkit::{RedisServer, bounded};
use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands, AsyncConnectionConfig};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const HOSTS: usize = 4;
const INCREMENTS_PER_STEP: usize = 10;
const OLD_KEY: &str = "app:report";

/// The locks that a host takes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Old,
    Both,
    New,
}

struct Host {
    version: Version,
    redis: MultiplexedConnection,
    locks: Locks,
}

impl Host {
    async fn start(server: &RedisServer, prefix: &str, version: Version) -> Result<Host> {
        let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let redis = redis::Client::open(server.url())?.get_multiplexed_async_connection_with_config(&config).await?;
        let locks = leasehold::connect(format!("{}?prefix={prefix}&response_timeout=30s", server.url())).await?;
        Ok(Host { version, redis, locks })
    }

    async fn work(&mut self) -> Result {
        for _ in 0..INCREMENTS_PER_STEP {
            match self.version {
                Version::Old => self.increment_under_old_lock().await?,
                Version::Both => {
                    let guard = self.locks.lock("report").acquire().await?;
                    self.increment_under_old_lock().await?;
                    guard.release().await?;
                }
                Version::New => {
                    let guard = self.locks.lock("report").acquire().await?;
                    self.increment().await?;
                    guard.release().await?;
                }
            }
        }
        Ok(())
    }

    async fn increment_under_old_lock(&mut self) -> Result {
        self.take_old_lock().await?;
        self.increment().await?;
        let owner: String = self.redis.get_del(OLD_KEY).await?;
        assert_eq!(owner, "old");
        Ok(())
    }

    async fn take_old_lock(&mut self) -> Result {
        let mut set = redis::cmd("SET");
        set.arg(&[OLD_KEY, "old", "NX", "PX", "600000"]);
        while !set.query_async::<bool>(&mut self.redis).await? {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    /// Loses an update if two hosts overlap.
    async fn increment(&mut self) -> Result {
        let count: Option<usize> = self.redis.get("counter").await?;
        tokio::time::sleep(Duration::from_millis(5)).await;
        Ok(self.redis.set("counter", count.unwrap_or(0) + 1).await?)
    }
}

pub(crate) fn on_a_shared_key() -> Result {
    roll("app:", &[Version::New, Version::Old])
}

pub(crate) fn with_both_locks() -> Result {
    roll("lock:", &[Version::Both, Version::New, Version::Both, Version::Old])
}

#[tokio::main]
async fn roll(prefix: &str, deployments: &[Version]) -> Result {
    let server = RedisServer::start(&[]);
    let mut hosts = try_join_all((0..HOSTS).map(|_| Host::start(&server, prefix, Version::Old))).await?;
    let mut expected = 0;
    for &version in deployments {
        for index in 0..HOSTS {
            hosts[index].locks.close().await;
            hosts[index] = Host::start(&server, prefix, version).await?;
            bounded("every host's increments", try_join_all(hosts.iter_mut().map(Host::work))).await?;
            expected += HOSTS * INCREMENTS_PER_STEP;
            assert_eq!(server.cli(&["GET", "counter"]), expected.to_string(), "after host {index} got {version:?}");
        }
    }
    Ok(())
}
