//! The SQLite store for leasehold, which locks across the processes of one machine.
//!
//! No server is needed. Each name has a row with its holder, expiry time and last fencing token. The row
//! remains after a release, so that the token keeps increasing. Each operation is a transaction that is
//! written to disk before it returns.
//!
//! ```
//! # use std::time::Duration;
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
//! # let folder = tempfile::tempdir().unwrap();
//! # let path = folder.path().join("locks.db");
//! let store = lock_sqlite::SqliteStore::open(lock_sqlite::SqliteConfig::new(path)).await?;
//! let locks = lock_core::Locks::new(store);
//! let guard = locks.lock("nightly-report").ttl(Duration::from_secs(30)).acquire().await?;
//! guard.release().await?;
//! # Ok(()) }
//! ```
//!
//! # Limits
//!
//! - One machine only. Expiry uses this machine's boot-time clock and boot ID, so the store rejects a file
//!   on a network file system, a file from another machine, and a time namespace with an offset.
//! - One writer at a time. A process paused inside its transaction blocks every lock in the file until it
//!   resumes or exits. A transaction lasts about one disk write.
//! - Waiters poll, at first every few milliseconds. Processes are not served in order.
//!
//! # Files
//!
//! | file | contents |
//! |---|---|
//! | `config`, `driver` | the configuration; opening stores by URL |
//! | `open` | opening a [`SqliteStore`], and its guarantees |
//! | `store` | [`SqliteStore`], the contract |
//! | `op`, `pending_op` | an operation on the tables; one with its caller |
//! | `request`, `hand_over`, `lease_ops`, `operator` | the operations: asking for a name, giving it to the next holder, on a lease, for operators |
//! | `facts`, `diagnose` | what the guarantees depend on; the findings for operators |
//! | `message`, `thread`, `worker` | the thread of a store, which runs operations in batches |
//! | `tables`, `tables/sharers` | the operations' view of the tables: names, and the sharers of a name |
//! | `runs`, `tables/runs` | run records: the operations, and their table |
//! | `tables/lost_rows` | noticing rows that were deleted by hand |
//! | `statements`, `share_statements` | the SQL of both |
//! | `key`, `row` | a name in its space; the row of one name |
//! | `open_file`, `schema` | the open file; its layout |
//! | `file`, `inode`, `wal_files`, `presence` | the file, its identity, its log, and who else uses it |
//! | `machine` | the machine and the boot, by which times are comparable |
//! | `changes`, `shared` | notifications of changes; state shared with the thread |
//! | `error` | classifying errors |

mod byte_lock;
mod changes;
mod config;
mod diagnose;
mod driver;
mod error;
mod facts;
mod file;
mod hand_over;
mod inode;
mod key;
mod lease_ops;
mod machine;
mod message;
mod op;
mod open;
mod open_file;
mod operator;
mod pending_op;
mod presence;
mod request;
mod row;
mod runs;
mod schema;
mod share_statements;
mod shared;
mod statements;
mod store;
mod system;
mod tables;
mod thread;
mod wal_files;
mod worker;

pub use self::config::SqliteConfig;
pub use self::driver::SqliteDriver;
pub use self::store::SqliteStore;
