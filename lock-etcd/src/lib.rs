//! The etcd store for leasehold, suitable for correctness locks.
//!
//! Applications use it through `leasehold`, with the `etcd` feature and a URL such as
//! `etcd://10.0.0.1,10.0.0.2,10.0.0.3/app`.
//!
//! ```no_run
//! use lock_core::{Clock, Locks};
//! use lock_etcd::{EtcdConfig, EtcdStore};
//!
//! # async fn example() -> lock_core::Result<()> {
//! let config = EtcdConfig::new(["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]).prefix("app/");
//! let locks = Locks::new(EtcdStore::connect(config, &Clock::system()).await?);
//! let guard = locks.lock("invoice/42").acquire().await?;
//! guard.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Layout
//!
//! The key layout follows etcd's own lock, so these locks share a queue with `etcdctl lock` and Go's
//! `concurrency.Mutex` when they use the same key prefix; see `docs/stores/etcd.md`. Each holder and waiter
//! has a key `<prefix><name>/<number in hex>` on an etcd lease, and the key with the lowest create revision
//! holds the lock. In a name, `/` is encoded as `%2F` and `%` as `%25`, so that no name is a prefix of
//! another.
//!
//! Readers use `<prefix><name>/read/…` in the same queue, and semaphores use
//! `<prefix>%permits/<name>/<permits>/…`. A key is admitted when the number of keys ahead of it is below the
//! smallest holder limit among them and itself. An election candidate stores its value in the key, as Go's
//! `concurrency.Election` does, and its holder record in the key's name.
//!
//! The realm is stored at `<prefix>%realm`. A handle that sees a different realm, a different cluster or
//! older data loses all its locks and fails every later call.
//!
//! Renewed leases with the same TTL share an etcd lease, so thousands of held locks cost one heartbeat. The
//! fencing token is the revision of the read that found the key at the head of the queue.
//!
//! # Limits
//!
//! - TTLs are rounded up to whole seconds and to etcd's minimum.
//! - If no member is reachable for a TTL, every guard is lost at its deadline.
//! - An etcd leader that was paused may expire a renewed lease early when it resumes. Only a fence or a
//!   [`FenceCondition`] protects against that.
//!
//! # Map of the files
//!
//! In reading order:
//!
//! | file | content |
//! |---|---|
//! | `store` | [`EtcdStore`]: the contract |
//! | `driver`, `config`, `environment` | URLs, settings and the variables of `etcdctl` |
//! | `backend` | the state of one handle, and the calls that every operation uses |
//! | `request` | requests for locks, and waiting for them |
//! | `sharer_request` | the same for readers and holders of permits |
//! | `conversion`, `key_change` | conversions of shares, and published values |
//! | `leader_record` | the record of a leader, with its epoch |
//! | `place` | the place of a waiter in the queue |
//! | `promotion` | the move of an admitted waiter to its long lease |
//! | `collision` | keys below a name that are not locks |
//! | `etcdctl_check` | the warning about a lock of `etcdctl` under other keys |
//! | `runs` | the run records of jobs |
//! | `release` | releases, and the withdrawal of waiters |
//! | `renewal` | renewals, and the deletion of orphaned keys |
//! | `inspection`, `line` | who holds a name, and who waits for it |
//! | `operator` | the eviction of holders |
//! | `facts`, `diagnose`, `log_syncs` | the state of a cluster, and its guarantees |
//! | `transactions` | the transactions on the queue of one lock |
//! | `queue_view`, `released_entry`, `lock_key` | the replies to them |
//! | `sharer_transactions`, `sharer_view` | the transactions of sharers, and their replies |
//! | `claim_state`, `queue_entry` | the state of one claim, and its entry in the queue |
//! | `holder_record`, `key_layout`, `key_pool` | the value of a key, its name, and its reuse |
//! | `realm_mark`, `fence_condition` | realm, fenced writes inside etcd |
//! | `lease_grant`, `shared_lease`, `heartbeat` | the etcd leases of locks, and their renewal |
//! | `watches` | the watches of the names that this process waits for |
//! | `txn_sender`, `txn_reply` | batched requests and releases, and their replies |
//! | `members`, `fail_over` | calls to the members, and their attempts |
//! | `call`, `reply`, `error` | the outcome of a call, of a reply, and of a failed attempt |
//! | `identity` | the cluster that a handle belongs to |
//! | `connections` | the connections of one runtime, and its calls in flight |
//! | `own_client` | a store over a client of the program |

mod backend;
mod call;
mod claim_state;
mod collision;
mod compat;
mod config;
mod connections;
mod conversion;
mod diagnose;
mod driver;
mod environment;
mod error;
mod etcdctl_check;
mod facts;
mod fail_over;
mod fence_condition;
mod heartbeat;
mod holder_record;
mod identity;
mod inspection;
mod key_change;
mod key_layout;
mod key_pool;
mod leader_record;
mod lease_grant;
mod line;
mod lock_key;
mod log_syncs;
mod members;
mod operator;
#[cfg(feature = "etcd-client")]
mod own_client;
mod place;
mod promotion;
mod queue_entry;
mod queue_view;
mod realm_mark;
mod release;
mod released_entry;
mod renewal;
mod reply;
mod request;
mod runs;
mod shared_lease;
mod sharer_request;
mod sharer_transactions;
mod sharer_view;
mod store;
mod transactions;
mod txn_reply;
mod txn_sender;
mod watches;

#[doc(hidden)]
pub use self::compat::*;
pub use self::config::EtcdConfig;
pub use self::driver::EtcdDriver;
pub use self::fence_condition::FenceCondition;
pub use self::store::EtcdStore;
