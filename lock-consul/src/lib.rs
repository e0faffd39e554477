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
//! The key layout follows Consul's own client, so these locks and those of `consul lock` or Go's `api.Lock`
//! exclude each other when they use the same key; see `docs/stores/consul.md`. A lock is the key
//! `<prefix><name>`, held by a session. A semaphore is the key `<prefix><name>/.lock`, which lists its
//! holders, plus a key per holder, as in Go's `api.Semaphore`. The realm is stored at `<prefix>%realm`.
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
//! - Waiters are notified, but not served in order.
//! - Consul 1.14 or later is required.
//!
//! # Map of the files
//!
//! In reading order:
//!
//! | file | content |
//! |---|---|
//! | `store` | [`ConsulStore`]: the contract |
//! | `driver`, `config`, `environment`, `connect` | URLs, variables, settings and connection checks |
//! | `facts`, `ttl_range`, `agent_facts` | the guarantees and limits that those checks imply |
//! | `backend` | the state of one handle, and the calls that every operation uses |
//! | `request` | requests for locks, and waiting for them |
//! | `release`, `blocker`, `hold` | releases, and names that stay blocked after them |
//! | `runs` | the run records of jobs |
//! | `semaphore`, `permits`, `races` | the holders of a semaphore; requests for permits, and their release |
//! | `publish` | published values |
//! | `renewal` | renewals, and the deletion of orphaned keys |
//! | `operator`, `diagnose` | inspecting, listing, breaking; the state of a datacenter |
//! | `claim_state`, `shared_session` | the state of one claim, and of the session of many |
//! | `session_node` | the catalog node that lets sessions outlive agents |
//! | `holder_record`, `key_layout`, `realm_mark` | the value of a key, its name, and the realm |
//! | `fence_condition` | fenced writes inside Consul |
//! | `api`, `kv` | the requests to Consul, and its entries |
//! | `batches`, `watches` | batching of concurrent transactions; waiting for changes |
//! | `keep_alive` | the connection that stays open for renewals |
//! | `client`, `connection`, `tls`, `error` | HTTP requests to the agents, and their failures |

mod agent_facts;
mod api;
mod backend;
mod batches;
mod blocker;
mod claim_state;
mod client;
mod config;
mod connect;
mod connection;
mod diagnose;
mod driver;
mod environment;
mod error;
mod facts;
mod fence_condition;
mod hold;
mod holder_record;
mod keep_alive;
mod key_layout;
mod kv;
mod operator;
mod permits;
mod publish;
mod races;
mod realm_mark;
mod release;
mod renewal;
mod request;
mod runs;
mod semaphore;
mod session_node;
mod shared_session;
mod store;
mod tls;
mod ttl_range;
mod watches;

pub use self::config::ConsulConfig;
pub use self::driver::ConsulDriver;
pub use self::fence_condition::FenceCondition;
pub use self::store::ConsulStore;
