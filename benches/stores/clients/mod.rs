//! The Rust clients under test: leasehold, and the locks that the servers' own clients provide.

mod bare;
mod cas;
mod consul;
mod consul_http;
mod etcd;
mod features;
mod leasehold;
mod mongodb;
mod mysql;
mod nats;
mod pool;
mod postgres;
mod redis;
mod sqlite;
mod zk;

use std::time::Duration;

use crate::worker::{Result, version_of};

/// The main function of a worker of this program: `CLIENT ADDRESS TTL_SECONDS`.
pub(crate) async fn work(arguments: &[String]) -> Result<()> {
    let [client, address, ttl] = arguments else { return Err("a client, an address and a TTL are needed".into()) };
    let ttl = Duration::from_secs(ttl.parse()?);
    match &**client {
        "leasehold" => leasehold::work(address, ttl).await,
        "observer" => leasehold::observe(address).await,
        "bare-consul" => consul::work(address, ttl).await,
        "bare-etcd" => etcd::work_bare(address).await,
        "lock-rpc" => etcd::work_rpc(address).await,
        "bare-kubernetes" => cas::work_kubernetes(address).await,
        "bare-s3" => cas::work_s3(address).await,
        "bare-mongodb" => mongodb::work(address, ttl).await,
        "bare-mysql" => mysql::work_bare(address).await,
        "get-lock" => mysql::work_named(address).await,
        "bare-nats" => nats::work(address).await,
        "bare-postgres" => postgres::work_bare(address).await,
        "pg-advisory-lock" => postgres::work_advisory(address).await,
        "bare-redis" => redis::work(address, ttl).await,
        "bare-sqlite" => sqlite::work(address).await,
        "bare-zk" => zk::work_bare(address, ttl).await,
        "zookeeper-client" => zk::work_recipe(address, ttl).await,
        _ => Err(format!("there is no client {client:?}").into()),
    }
}

/// The version of this dependency of leasehold.
fn version(package: &str) -> &'static str {
    version_of(include_str!("../../../Cargo.lock"), package)
}
