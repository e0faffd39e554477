//! Redis on private ports.

mod cluster;
mod managed;
mod masters;
mod replicated;
mod sentinels;
mod server;
mod slot_migration;
mod user;

pub use self::cluster::RedisCluster;
pub use self::managed::ManagedRedis;
pub use self::replicated::ReplicatedRedis;
pub use self::sentinels::RedisSentinels;
pub use self::server::{RedisServer, redlock_url, unique_prefix};
pub use self::slot_migration::SlotMigration;
pub use self::user::RedisUser;
