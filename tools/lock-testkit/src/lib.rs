//! Real servers and processes for leasehold's own tests: start, stop, kill, pause.
//!
//! Nothing here sleeps for a fixed time: a test waits [`until`] a condition holds, and fails after
//! [`WAIT_TIMEOUT`]. A program that is not installed fails the test too.
//!
//! | file | content |
//! |---|---|
//! | `until.rs` | waiting for a condition |
//! | `conclude.rs` | repeating a test whose precondition was missed |
//! | `tier.rs` | the test tier that is running |
//! | `fixture.rs` | helpers that the fixtures of the store crates share |
//! | `shared.rs` | the servers that the tests of one program share |
//! | `port.rs` | private ports |
//! | `process.rs`, `kill_on_exit.rs` | child processes, and their cleanup when the test program exits early |
//! | `go.rs` | Go programs that use other client libraries |
//! | `clock.rs`, `clock.c` | an adjustable wall clock |
//! | `folder.rs`, `disk.rs` | data directories; full disks and power loss |
//! | `authority.rs` | certificates |
//! | `proxy.rs` | a TCP proxy that holds, cuts, delays and loses replies |
//! | `counting_proxy.rs` | a TCP proxy that counts round trips |
//! | `server.rs` | operations that all servers share |
//! | `release.rs` | current server releases |
//! | `maintenance/` | the scenario that runs during routine operations |
//! | `redis/`, `etcd/`, `consul/`, `mariadb/`, `postgres/`, `zookeeper/`, `kubernetes.rs`, `minio.rs`, `mongodb.rs`, `nats.rs`, `azurite.rs` | the servers |
//! | `daemon.rs`, `curl.rs` | a server process that can be restarted; requests to it |

mod authority;
mod azurite;
mod clock;
mod cluster;
mod conclude;
mod consul;
mod counting_proxy;
mod curl;
mod daemon;
mod disk;
mod etcd;
#[doc(hidden)]
pub mod fixture;
mod folder;
mod go;
mod kill_on_exit;
mod kubernetes;
mod maintenance;
mod mariadb;
mod minio;
mod mongodb;
mod nats;
mod port;
mod postgres;
mod process;
mod proxy;
mod redis;
mod release;
mod server;
mod shared;
mod tier;
mod until;
mod zookeeper;

pub use self::authority::Authority;
pub use self::azurite::Azurite;
pub use self::clock::WallClock;
pub use self::cluster::Cluster;
pub use self::conclude::{Inconclusive, conclude, conclude_async};
pub use self::consul::{Consul, ConsulServer};
pub use self::counting_proxy::{CountingProxy, Traffic};
pub use self::disk::Disk;
pub use self::etcd::{Etcd, EtcdGrpcProxy, EtcdMember};
pub use self::folder::new_folder;
pub use self::go::{GoProgram, GoPrograms};
pub use self::kubernetes::{KubeScheduler, Kubernetes};
pub use self::maintenance::Maintenance;
pub use self::mariadb::{MariaDb, MySqlGroup};
pub use self::minio::Minio;
pub use self::mongodb::MongoDb;
pub use self::nats::Nats;
pub use self::port::free_port;
pub use self::postgres::{PgBouncer, Pgpool, PooledPostgres, PostgresServer, ReplicatedPostgres};
pub use self::process::Process;
pub use self::proxy::Proxy;
pub use self::redis::{
    ManagedRedis, RedisCluster, RedisSentinels, RedisServer, RedisUser, ReplicatedRedis, SlotMigration, redlock_url,
    unique_prefix,
};
pub use self::release::Release;
pub use self::server::Server;
pub use self::tier::{is_full_tier, may_use_root};
pub use self::until::{Check, WAIT_TIMEOUT, bounded, equal, eventually, until, wait_at_most, wait_until};
pub use self::zookeeper::{ZooKeeper, ZooKeeperServer};
