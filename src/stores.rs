//! The stores that Cargo features enable.

use lock_core::{MemoryDriver, Registry};

/// Returns the registry of the stores enabled by Cargo features.
pub fn registry() -> Registry {
    let registry = Registry::new().with(MemoryDriver);
    #[cfg(feature = "consul-base")]
    let registry = registry.with(lock_consul::ConsulDriver);
    #[cfg(not(feature = "consul-base"))]
    let registry = registry.without(&["consul", "consuls"], "consul");
    #[cfg(feature = "etcd-base")]
    let registry = registry.with(lock_etcd::EtcdDriver);
    #[cfg(not(feature = "etcd-base"))]
    let registry = registry.without(&["etcd", "etcds"], "etcd");
    #[cfg(feature = "mysql-base")]
    let registry = registry.with(lock_mysql::MySqlDriver);
    #[cfg(not(feature = "mysql-base"))]
    let registry = registry.without(&["mysql", "mariadb"], "mysql");
    #[cfg(feature = "postgres-base")]
    let registry = registry.with(lock_postgres::PostgresDriver);
    #[cfg(not(feature = "postgres-base"))]
    let registry = registry.without(&["postgres", "postgresql"], "postgres");
    #[cfg(feature = "redis-base")]
    let registry = registry.with(lock_redis::RedisDriver).with(lock_core::QuorumDriver::redlock());
    #[cfg(not(feature = "redis-base"))]
    let registry =
        registry.without(&["redis", "rediss", "redis+unix", "redis-sentinel", "redis-cluster", "redlock"], "redis");
    #[cfg(feature = "sqlite-base")]
    let registry = registry.with(lock_sqlite::SqliteDriver);
    #[cfg(not(feature = "sqlite-base"))]
    let registry = registry.without(&["sqlite"], "sqlite");
    #[cfg(feature = "zk-base")]
    let registry = registry.with(lock_zk::ZkDriver);
    #[cfg(not(feature = "zk-base"))]
    let registry = registry.without(&["zk", "zks"], "zk");
    #[cfg(feature = "kubernetes-base")]
    let registry = registry.with(lock_kubernetes::KubernetesDriver);
    #[cfg(not(feature = "kubernetes-base"))]
    let registry = registry.without(&["kubernetes"], "kubernetes");
    #[cfg(feature = "s3-base")]
    let registry = registry.with(lock_object_store::S3Driver);
    #[cfg(not(feature = "s3-base"))]
    let registry = registry.without(&["s3"], "s3");
    #[cfg(feature = "azure-base")]
    let registry = registry.with(lock_object_store::azure::AzureDriver);
    #[cfg(not(feature = "azure-base"))]
    let registry = registry.without(&["az"], "azure");
    #[cfg(feature = "nats-base")]
    let registry = registry.with(lock_nats::NatsDriver);
    #[cfg(not(feature = "nats-base"))]
    let registry = registry.without(&["nats"], "nats");
    #[cfg(feature = "mongodb-base")]
    let registry = registry.with(lock_mongodb::MongoDbDriver);
    #[cfg(not(feature = "mongodb-base"))]
    let registry = registry.without(&["mongodb", "mongodb+srv"], "mongodb");
    registry
}

/// The Azure Blob Storage store.
#[cfg(feature = "azure-base")]
pub mod azure {
    pub use lock_object_store::azure::*;
}

/// The Consul store.
#[cfg(feature = "consul-base")]
pub mod consul {
    pub use lock_consul::*;
}

/// The etcd store.
#[cfg(feature = "etcd-base")]
pub mod etcd {
    pub use lock_etcd::*;
}

/// The Kubernetes store.
#[cfg(feature = "kubernetes-base")]
pub mod kubernetes {
    pub use lock_kubernetes::*;
}

/// The MongoDB store.
#[cfg(feature = "mongodb-base")]
pub mod mongodb {
    pub use lock_mongodb::*;
}

/// The MySQL and MariaDB store.
#[cfg(feature = "mysql-base")]
pub mod mysql {
    pub use lock_mysql::*;
}

/// The NATS store.
#[cfg(feature = "nats-base")]
pub mod nats {
    pub use lock_nats::*;
}

/// The PostgreSQL store.
#[cfg(feature = "postgres-base")]
pub mod postgres {
    pub use lock_postgres::*;
}

/// The Redis store.
#[cfg(feature = "redis-base")]
pub mod redis {
    pub use lock_redis::*;
}

/// The S3 store.
#[cfg(feature = "s3-base")]
pub mod s3 {
    pub use lock_object_store::{Bucket, FINDING_CODES, S3Config, S3Credentials, S3Driver, S3Store, connect};
}

/// The SQLite store.
#[cfg(feature = "sqlite-base")]
pub mod sqlite {
    pub use lock_sqlite::*;
}

/// The ZooKeeper store.
#[cfg(feature = "zk-base")]
pub mod zk {
    pub use lock_zk::*;
}
