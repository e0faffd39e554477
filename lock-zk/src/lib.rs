//! The ZooKeeper store for leasehold, suitable for correctness locks.
//!
//! Applications use it through `leasehold`, with the `zk` feature and a URL such as
//! `zk://10.0.0.1,10.0.0.2,10.0.0.3/app`. It can also be used directly:
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use lock_core::{Clock, Locks, Result};
//! use lock_zk::{ZkConfig, ZkStore};
//!
//! # async fn example() -> Result<()> {
//! let config = ZkConfig::new(["10.0.0.1:2181", "10.0.0.2:2181", "10.0.0.3:2181"], "/app");
//! let store = ZkStore::connect(config, &Clock::system()).await?;
//! let locks = Locks::builder_of(Arc::new(store)).build();
//! let guard = locks.lock("invoice/42").acquire().await?;
//! println!("held with the token {:?}", guard.token_if_any());
//! guard.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Layout
//!
//! The node layout follows Curator's `InterProcessMutex`, `InterProcessReadWriteLock`,
//! `InterProcessSemaphoreV2` and `LeaderSelector`, so both share one queue and exclude each other. Each
//! holder and waiter has an ephemeral sequential node `<path>/<name>/_c_<guid>-lock-<number>`, and the
//! lowest number holds the lock. Readers and writers use `__READ__` and `__WRIT__` instead of `lock-`, and
//! permits are under the child node `leases`. In a name, `/`, `%` and characters that ZooKeeper does not
//! allow are percent-encoded.
//!
//! Renewed leases with the same TTL share a ZooKeeper session, so thousands of held locks cost one
//! heartbeat. The fencing token is the `czxid` of the holder's node, and is kept on a downgrade.
//!
//! # Limits
//!
//! - ZooKeeper 3.6 or later is required.
//! - Acquiring, renewing and releasing need a quorum.
//! - A TTL is at least four server ticks, and at most the maximum session timeout. A fixed lease above that
//!   is refused.
//! - Each fixed lease needs a dedicated session and connection.
//! - Restoring from a backup requires a new realm.
//!
//! # Files
//!
//! | file | content |
//! |---|---|
//! | `config.rs` | [`ZkConfig`]: the settings, also from a URL |
//! | `driver.rs` | [`ZkDriver`]: opens `zk:` and `zks:` |
//! | `store.rs` | [`ZkStore`]: the contract; each method is a call of a file below |
//! | `connect.rs` | connecting, with the checks of the ensemble and its realm |
//! | `ensemble.rs` | what is known about the servers, and the guarantees that follow |
//! | `request.rs` | a request for a lock, by the entry of the claim or a new one |
//! | `enter.rs` | the creation of an entry at the end of the queue |
//! | `wait.rs` | waiting for the end of the entry that is in the way |
//! | `long_wait.rs` | waiting on a short session for a lease with a long TTL |
//! | `overflow.rs` | lock nodes whose sequence numbers are used up |
//! | `convert.rs` | writers that become readers, and the other way round |
//! | `publish.rs` | published values, and hints of changes |
//! | `vacancy.rs` | what keeps a name blocked after its release |
//! | `release.rs` | the deletion of an entry |
//! | `renewal.rs` | renewals, and what they show of the leases |
//! | `inspect.rs` | reads of holders and waiters, and the list of all names |
//! | `runs.rs` | the run records of jobs |
//! | `operator.rs` | breaking a lock |
//! | `diagnose.rs` | the findings for operators |
//! | `fence_condition.rs` | [`FenceCondition`]: for fenced writes inside ZooKeeper |
//! | `claim_state.rs` | the state that is kept with a claim |
//! | `entry.rs` | the record of a claim's entry, and its transitions |
//! | `folder.rs` | the node whose children are a queue |
//! | `queue.rs` | the entries of one name, in their order, and the limit rule |
//! | `entry_name.rs`, `entry_node.rs` | the name of an entry's node, and the node that was made |
//! | `listed_entry.rs` | an entry, with the content of its node |
//! | `record.rs` | the record of a holder in its node |
//! | `queue_reader.rs` | reads of queues that callers share |
//! | `folder_watcher.rs` | watches of folders that waiters share |
//! | `server_time.rs` | the clock by which the servers stamp nodes |
//! | `uncontended.rs`, `last_entries.rs` | the reads of the queue that an uncontended acquire saves, and a waiter behind another one of its process |
//! | `factory.rs` | opens sessions that carry leases |
//! | `session.rs` | a session that carries leases |
//! | `path_budget.rs` | the bound on the length of its paths |
//! | `heartbeat.rs` | its heartbeat |
//! | `session_client.rs` | calls on a session, with a bound on those in flight |
//! | `limit.rs` | the bound |
//! | `write_sender.rs` | entries that are made and deleted at the same time, in one transaction |
//! | `opener.rs` | opening a session |
//! | `handshake.rs` | the reason for a failed TLS handshake |
//! | `resolver.rs` | the addresses of servers that answer |
//! | `realm.rs` | the realm, which is checked on every new session |
//! | `acl.rs` | the access control list of the nodes |
//! | `layout.rs` | the paths of all nodes |
//! | `nodes.rs` | operations on single nodes |
//! | `error.rs` | the classification of failures |
//! | `sync.rs` | futures with many waiters |

mod acl;
mod claim_state;
mod compat;
mod config;
mod connect;
mod convert;
mod diagnose;
mod driver;
mod ensemble;
mod enter;
mod entry;
mod entry_name;
mod entry_node;
mod error;
mod factory;
mod fence_condition;
mod folder;
mod folder_watcher;
mod handshake;
mod heartbeat;
mod inspect;
mod last_entries;
mod layout;
mod limit;
mod listed_entry;
mod long_wait;
mod nodes;
mod opener;
mod operator;
mod overflow;
mod path_budget;
mod publish;
mod queue;
mod queue_reader;
mod realm;
mod record;
mod release;
mod renewal;
mod request;
mod resolver;
mod runs;
mod server_time;
mod session;
mod session_client;
mod store;
mod sync;
mod uncontended;
mod vacancy;
mod wait;
mod write_sender;

#[doc(hidden)]
pub use self::compat::*;
pub use self::config::{Login, ZkConfig};
pub use self::driver::ZkDriver;
pub use self::fence_condition::FenceCondition;
pub use self::store::ZkStore;
