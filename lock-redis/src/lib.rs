//! The store of leasehold in Redis: one server, the master that sentinels name, or a cluster.
//!
//! A lock is one key with one expiry: `lock:` and the name. It excludes other clients that keep a
//! text at the same key, and is excluded by them. Each step of the contract is one script, and a
//! release notifies the waiters by a message. Readers and holders of permits are a sorted set at
//! such a key, which excludes the same clients.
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
//! - A lock and its token survive only the faults that the server's data survives. Without
//!   persistence a restart forgets the holder of a lock, and so does a fail-over to a replica that
//!   lags. [`RedisStore`] reads the server's settings and declares no more.
//! - A lease ends by the server's wall clock. If that is set forward, leases end early while their
//!   holders still believe in them; if it is set back, they end late.
//! - Processes take turns and are not served in order: the first request after a release has the lock.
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
//! | `realm` | the realm of the data, and scripts that depend on it |
//! | `quorum_member` | raising tokens and keeping a record, for a quorum |
//! | `replication`, `acknowledgement` | waiting for replicas, and sharing one `WAIT` |
//! | `connect` | opening a store |
//! | `config`, `topology`, `tls`, `driver` | settings, URLs, certificates |
//! | `keys`, `value`, `tokens` | the layout in Redis, and the tokens known here |
//! | `claim_state` | the store's part of a claim |
//! | `script`, `script_call`, `reply` | the Lua scripts of `scripts/`, their calls and replies |
//! | `slot_batcher` | requests and releases of the same time, sent in one call |
//! | `router`, `routed`, `cluster`, `slot_map` | from a slot to the node that owns it |
//! | `connections` | router, batcher and acknowledgement of one runtime |
//! | `node`, `connection`, `handle` | one server and its connection |
//! | `own_connection` | a store over a connection of the program |
//! | `connector`, `endpoint` | opening a connection, by sentinels too |
//! | `subscribing`, `subscriptions` | channels on which releases are published |
//! | `detached` | work that outlives its caller |
//! | `server_info`, `guarantees` | a server's report, its guarantees |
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
mod driver;
mod endpoint;
mod error;
mod guarantees;
mod hand_over;
mod handle;
mod keys;
mod listing;
mod node;
mod operator;
#[cfg(feature = "redis-connection")]
mod own_connection;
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
mod script;
mod script_call;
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

#[doc(hidden)]
pub use self::compat::*;
pub use self::config::RedisConfig;
pub use self::driver::RedisDriver;
#[cfg(feature = "redis-connection")]
pub use self::own_connection::OwnConnection;
pub use self::store::RedisStore;
pub use self::topology::Topology;

/// A script that runs a command on a key, unless a later holder was there: a fence for data in Redis,
/// whichever store its locks are in.
///
/// Its keys are that of the data, and one for the fence, which remembers the highest token. Its
/// arguments are the [token](lock_core::FencingToken) as text, the command, and what follows the key in
/// it. Its answer is that of the command, or an error with the code `FENCED`.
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
/// The check and the write are one step, and a replica has both or neither. The fence is as durable as
/// the data: after a loss of data it may admit a holder that it had refused. It must not be evicted or
/// expire.
pub const FENCE_SCRIPT: &str = concat!(include_str!("scripts/compare.lua"), include_str!("scripts/fence.lua"));
