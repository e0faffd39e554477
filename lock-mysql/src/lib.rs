//! The MySQL and MariaDB store for leasehold, which keeps leases as table rows.
//!
//! Each lock is one row, which remains after a release so that its token keeps increasing. Each operation is
//! one round trip and uses the server's clock. A process polls for all its waiters with one statement. For
//! data on the same server, [`FenceCondition`] fences your own transaction.
//!
//! ```no_run
//! # use std::time::Duration;
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
//! let url: lock_core::StoreUrl = "mysql://app@10.0.0.1/orders".parse()?;
//! let config = lock_mysql::MySqlConfig::from_url(&url)?;
//! lock_mysql::init(config.clone()).await?; // once; `leasehold init URL` does the same
//! let store = lock_mysql::MySqlStore::connect(config).await?;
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
//! - A failover to a lagging replica loses locks and can issue a token twice. [`MySqlStore`] detects
//!   replicas and clusters, and reports its guarantees accordingly. On MySQL that needs the `PROCESS`
//!   privilege.
//! - Processes are not served in order: the first request after a release gets the lock.
//!
//! # Files
//!
//! | file | contents |
//! |---|---|
//! | `config`, `other_clients`, `login` | the configuration; URL parameters of other clients; the default login |
//! | `table` | the name of the table |
//! | `driver` | opening stores by URL |
//! | `connect`, `connect_options`, `primary`, `primary_check`, `variables` | opening a store; connecting to the primary |
//! | `connection`, `pool`, `database` | one connection; a pool of them; the pools of a store |
//! | `statement`, `statements` | a statement with its parameters; the SQL for lease rows |
//! | `message`, `step_sender`, `reply` | sending steps together, and reading what comes back |
//! | `store` | [`MySqlStore`], the contract |
//! | `columns`, `row`, `row_name`, `description`, `row_decoder` | what a row says |
//! | `shares` | readers, permits, conversions and published values |
//! | `request`, `release`, `renewal`, `operator`, `pruner` | requesting, releasing and renewing leases, breaking locks, removing old rows |
//! | `runs`, `run_reads` | run records of jobs |
//! | `batcher` | requests and releases of the same time, as one change of many rows |
//! | `poller` | waiting for a release |
//! | `claim_state` | what the store keeps with a claim |
//! | `advisory` | [`AdvisoryStore`], the mode for existing code that uses `GET_LOCK` |
//! | `lender` | the connections of the program's own pool |
//! | `fence`, `admission`, `fence_rows` | [`FenceCondition`]; its check in a transaction of `sqlx`; repairing its tables |
//! | `schema`, `tables` | the layout of the tables; checking and creating them |
//! | `server_status`, `replicas`, `diagnose` | guarantees of a server, and findings for operators |
//! | `error` | classifying errors |

#[cfg(feature = "sqlx-pool")]
mod admission;
mod advisory;
mod batcher;
mod claim_state;
mod columns;
mod config;
mod connect;
mod connect_options;
mod connection;
mod database;
mod description;
mod diagnose;
mod driver;
mod error;
mod fence;
mod fence_rows;
#[cfg(feature = "sqlx-pool")]
mod lender;
mod login;
mod message;
mod operator;
mod other_clients;
mod poller;
mod pool;
mod primary;
mod primary_check;
mod pruner;
mod release;
mod renewal;
mod replicas;
mod reply;
mod request;
mod row;
mod row_decoder;
mod row_name;
mod run_reads;
mod runs;
mod schema;
mod server_status;
mod shares;
mod statement;
mod statements;
mod step_sender;
mod store;
mod table;
mod tables;
mod variables;

pub use lock_core::kit::sql::{FailOver, TlsMode};

pub use self::advisory::AdvisoryStore;
pub use self::config::{Mode, MySqlConfig};
pub use self::driver::MySqlDriver;
pub use self::fence::FenceCondition;
pub use self::store::MySqlStore;
pub use self::table::Table;
pub use self::tables::init;

/// SQL that installs a fence for data in MySQL or MariaDB, whichever store holds the locks. It creates the
/// table `fence_marks` and the procedure `enter_fence(name, token)`, which a writing transaction calls
/// first. Run it with the `mariadb` or `mysql` command, because it sets a delimiter. If the locks are on the
/// same server, [`FenceCondition`] is stronger and needs no extra table.
pub const FENCE_SQL: &str = include_str!("fence.sql");
