//! The Consul store for leasehold, suitable for correctness locks.
//!
//! Applications use it through `leasehold`, with the `consul` feature and a URL such as
//! `consul://10.0.0.1,10.0.0.2,10.0.0.3/app`.
//!
//! ```no_run
//! use lock_consul::{ConsulConfig, ConsulStore};
//! use lock_core::{Clock, Locks};
//!
//! # async fn example() -> lock_core::Result<()> {
//! let config = ConsulConfig::new(["10.0.0.1:8500", "10.0.0.2:8500", "10.0.0.3:8500"]).prefix("app/");
//! let locks = Locks::new(ConsulStore::connect(config, &Clock::system()).await?);
//! let guard = locks.lock("invoice/42").acquire().await?;
//! guard.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Layout
//!
//! The key layout follows Consul's own client, so these locks and those of `consul lock` or Go's `api.Lock` exclude
//! each other when they use the same key. A lock is the key `<prefix><name>`, held by a session. A semaphore is the key
//! `<prefix><name>/.lock`, which lists its holders, plus a key per holder, as in Go's `api.Semaphore`. The realm is
//! stored at `<prefix>%realm`.
//!
//! Renewed leases with the same TTL share a session, so thousands of held locks cost one renewal. Fixed
//! leases, leaders and permit holders have dedicated sessions. The fencing token is the Raft index at which
//! the lock key was created.
//!
//! # Limits
//!
//! - TTLs range from 10 seconds (by default) to 24 hours. Longer fixed leases and minimum hold times are refused.
//! - Sessions belong to the catalog node `leasehold-sessions`. If the ACL token may not register it, the limit
//!   is 60 seconds, and a lock is lost when its agent leaves the cluster.
//! - After a holder crashes, Consul ends its session in one to two TTLs, then keeps its locks blocked for
//!   another TTL (at most 60 seconds).
//! - Read locks are not supported, because a Consul transaction cannot check that a set of keys is empty.
//! - Waiters are served in order, but Consul's own clients can overtake them.
//! - Consul 1.14 or later is required.

mod admin;
mod client;
mod config;
mod driver;
mod error;
mod layout;
mod protocol;
mod store;

pub use self::admin::inspect::FenceCondition;
pub use self::config::ConsulConfig;
pub use self::driver::ConsulDriver;
pub use self::store::ConsulStore;
