//! The PostgreSQL store for leasehold, using lease rows or advisory locks.
//!
//! Each lock is one row, which remains after a release so that its token keeps increasing. Each operation is
//! one statement and uses the server's clock, and a grant never waits for a row lock. Waiters are notified
//! of releases. For data in the same database, [`FenceCondition`] fences your own transaction.
//!
//! ```no_run
//! # use std::time::Duration;
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
//! let url: lock_core::StoreUrl = "postgres://app@10.0.0.1/orders".parse()?;
//! let config = lock_postgres::PostgresConfig::from_url(&url)?;
//! lock_postgres::init(config.clone()).await?; // once; `leasehold init URL` does the same
//! let store = lock_postgres::PostgresStore::connect(config).await?;
//! let locks = lock_core::Locks::new(store);
//! let guard = locks.lock("nightly-report").ttl(Duration::from_secs(30)).acquire().await?;
//! guard.release().await?;
//! # Ok(()) }
//! ```
//!
//! # Limits
//!
//! - Leases expire by the server's wall clock. If that jumps forward, they end while their holders still
//!   rely on them; if it jumps back, they end late.
//! - A failover to a lagging standby loses locks and can issue a token twice. [`PostgresStore`] detects
//!   standbys, and reports its guarantees accordingly.
//! - Processes are not served in order: the first request after a release gets the lock.
//!
//! # Files
//!
//! | file | contents |
//! |---|---|
//! | `config`, `libpq` | the configuration; the keys of a URL that are libpq's |
//! | `table`, `key` | the name of the table, the keys of advisory locks |
//! | `driver` | opening stores by URL |
//! | `connect`, `connect_options`, `primary`, `relay` | opening a store; connecting to the primary |
//! | `connection`, `pool`, `database` | one connection; a pool of them; the pools of a store |
//! | `current_primary` | following the primary |
//! | `replication` | standbys that could take over; confirming commits on synchronous ones |
//! | `lender` | the connections of the program's own pool |
//! | `statement`, `statements` | a statement with its parameters; the SQL for lease rows |
//! | `store` | [`PostgresStore`], the contract |
//! | `batcher` | requests and releases in batches |
//! | `columns`, `row`, `description` | what a row says |
//! | `row_decoder` | from a row to the outcome of a request |
//! | `realm_id`, `realm_cache` | the realm |
//! | `shares` | readers, permits, conversions and published values |
//! | `renew`, `release`, `hand_over`, `operator`, `pruner` | renewing, releasing and passing on leases, breaking locks, removing old rows |
//! | `waiting`, `wakeups` | waiting for a release; notifications of releases |
//! | `fence`, `admission` | [`FenceCondition`]; its check in a transaction of `sqlx` |
//! | `schema`, `tables` | the layout of the tables; checking and creating them |
//! | `server_status`, `diagnose` | guarantees of a server, and findings for operators |
//! | `advisory` | [`AdvisoryStore`], the store with advisory locks |
//! | `error` | classifying errors |

#[cfg(feature = "sqlx-pool")]
mod admission;
mod advisory;
mod batcher;
mod columns;
mod compat;
mod config;
mod connect;
mod connect_options;
mod connection;
mod current_primary;
mod database;
mod description;
mod diagnose;
mod driver;
mod endpoint;
mod error;
mod fence;
mod hand_over;
mod key;
#[cfg(feature = "sqlx-pool")]
mod lender;
mod libpq;
mod operator;
mod pool;
mod primary;
mod pruner;
mod realm_cache;
mod realm_id;
mod release;
mod renew;
mod replication;
mod row;
mod row_decoder;
mod runs;
mod schema;
mod server_status;
mod shares;
mod statement;
mod statements;
mod store;
mod table;
mod tables;
mod waiting;
mod wakeups;

pub use lock_core::kit::sql::{FailOver, TlsMode};

pub use self::advisory::AdvisoryStore;
#[doc(hidden)]
pub use self::compat::*;
pub use self::config::{Mode, PostgresConfig};
pub use self::driver::PostgresDriver;
pub use self::fence::FenceCondition;
pub use self::key::KeyForm;
pub use self::store::PostgresStore;
pub use self::table::Table;
pub use self::tables::init;

/// SQL that installs a fence for data in PostgreSQL, whichever store holds the locks. It creates the table
/// `fence_marks` and the function `enter_fence(name, token)`, which a writing transaction calls first. If
/// the locks are in the same database, [`FenceCondition`] is stronger and needs no extra table.
pub const FENCE_SQL: &str = include_str!("fence.sql");
