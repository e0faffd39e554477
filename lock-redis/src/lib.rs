//! The Redis store for leasehold, on a single server, with Sentinel, or on a cluster.
//!
//! A lock is one expiring key, `lock:` followed by the name. It excludes, and is excluded by, other clients
//! that store a string at the same key. Each operation is one script, and a release publishes a message to
//! waiters. Readers and permit holders are stored as a sorted set at such a key, which also excludes those
//! clients.
//!
//! ```no_run
//! # use std::time::Duration;
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
//! let url: lock_core::StoreUrl = "redis://10.0.0.1:6379/0".parse()?;
//! let store = lock_redis::RedisStore::connect(lock_redis::RedisConfig::from_url(&url)?).await?;
//! let locks = lock_core::Locks::new(store);
//! let guard = locks.lock("nightly-report").ttl(Duration::from_secs(30)).acquire().await?;
//! guard.release().await?;
//! # Ok(()) }
//! ```
//!
//! # Limits
//!
//! - Locks and tokens are only as durable as the server's data. A restart without persistence loses them, as
//!   does a failover to a lagging replica. [`RedisStore`] reads the server's settings, and reports its
//!   guarantees accordingly.
//! - Leases expire by the server's wall clock. If that jumps forward, they end while their holders still
//!   rely on them; if it jumps back, they end late.
//! - Processes are not served in order: the first request after a release gets the lock.
//!
//! # Map of the files
//!
//! In the order in which they are best read:
//!
//! | file | what is in it |
//! |---|---|
//! | `store` | [`RedisStore`] and the contract; each method leads to one of the next modules |
//! | `request`, `renewal`, `release` | the life of a lease |
//! | `hand_over` | a lock goes to the next holder in one step |
//! | `share`, `conversion`, `publication` | readers and permits, a lease that gets another share, the values of holders |
//! | `listing`, `operator` | inspecting, listing and breaking locks |
//! | `runs` | the run records of jobs |
//! | `realm` | the realm of the data, and scripts that depend on it |
//! | `quorum_member` | raising tokens and keeping a record, for a quorum |
//! | `replication`, `acknowledgement` | waiting for replicas, and sharing one `WAIT` |
//! | `connect` | opening a store |
//! | `config`, `topology`, `dialects`, `login`, `tls`, `driver` | settings, URLs, passwords, certificates |
//! | `keys`, `value`, `tokens` | the layout in Redis, and the tokens known here |
//! | `claim_state` | the store's part of a claim |
//! | `script`, `script_call`, `reply` | the Lua scripts of `scripts/`, their calls and replies |
//! | `slot_batcher` | batching of concurrent requests and releases |
//! | `router`, `routed`, `cluster`, `slot_map` | from a slot to the node that owns it |
//! | `connections` | router, batcher and acknowledgement of one runtime |
//! | `node`, `connection`, `handle` | one server and its connection |
//! | `own_connection` | a store on the application's connection |
//! | `connector`, `endpoint` | opening a connection, by sentinels too |
//! | `primary`, `sentinel_watch` | moving all connections to a new master |
//! | `subscribing`, `subscriptions` | channels on which releases are published |
//! | `detached` | work that outlives its caller |
//! | `server_info`, `facts`, `guarantees` | a server's report, and what follows from it |
//! | `diagnose`, `sentinels` | the findings for operators |
//! | `error` | classification of the client crate's errors |

mod acknowledgement;
mod claim_state;
mod cluster;
mod compat;
mod config;
mod connect;
mod connection;
mod connections;
mod connector;
mod conversion;
mod detached;
mod diagnose;
mod dialects;
mod driver;
mod endpoint;
mod error;
mod facts;
mod guarantees;
mod hand_over;
mod handle;
mod keys;
mod listing;
mod login;
mod node;
mod operator;
#[cfg(feature = "redis-connection")]
mod own_connection;
mod primary;
mod publication;
mod quorum_member;
mod realm;
mod release;
mod renewal;
mod replication;
mod reply;
mod request;
mod routed;
mod router;
mod runs;
mod script;
mod script_call;
mod sentinel_watch;
mod sentinels;
mod server_info;
mod share;
mod slot_batcher;
mod slot_map;
mod store;
mod subscribing;
mod subscriptions;
mod tls;
mod tokens;
mod topology;
mod value;

pub use lock_core::kit::sql::FailOver;

#[doc(hidden)]
#[allow(deprecated, reason = "the warning is for the programs that use them")]
pub use self::compat::{Finding, Place, Tls};
pub use self::config::RedisConfig;
pub use self::driver::RedisDriver;
#[cfg(feature = "redis-connection")]
pub use self::own_connection::OwnConnection;
pub use self::store::RedisStore;
pub use self::topology::Topology;

/// A Lua script that runs a command on a key unless a later holder has written. It fences data in Redis,
/// whichever store holds the locks.
///
/// Its keys are the data key and a fence key, which stores the highest token. Its arguments are the
/// [token](lock_core::FencingToken) as text, the command, and the command's arguments after the key. It
/// returns the command's reply, or an error with the code `FENCED`.
///
/// ```no_run
/// # use redis::aio::MultiplexedConnection;
/// # async fn write(mut redis: MultiplexedConnection, guard: lock_core::FencedGuard) -> redis::RedisResult<()> {
/// let fence = redis::Script::new(lock_redis::FENCE_SCRIPT);
/// let keys = ["stock", "stock:fence"]; // in a cluster "{stock}:fence", for the same slot
/// fence.key(&keys).arg(guard.token().to_string()).arg("SET").arg(41).invoke_async(&mut redis).await
/// # }
/// ```
///
/// The command passes through Lua, which limits it to about 8,000 arguments and rounds integers above 2^53.
/// The `INCR` and `DECR` commands and `HINCRBY` return such a result exactly, as a string.
///
/// The check and write are atomic, and are replicated together. The fence is only as durable as the data, so
/// after data loss it may admit a holder that it had rejected. The fence key must not expire or be evicted.
pub const FENCE_SCRIPT: &str = concat!(include_str!("scripts/compare.lua"), include_str!("scripts/fence.lua"));
