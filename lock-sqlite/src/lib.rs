//! The SQLite store for leasehold, which locks across the processes of one machine.
//!
//! No server is needed. Each name has a row with its holder, expiry time and last fencing token. The row
//! remains after a release, so that the token keeps increasing. Each operation is a transaction, and a grant
//! is written to disk before it returns.
//!
//! ```
//! # use std::time::Duration;
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
//! # let dir = tempfile::tempdir().unwrap();
//! # let path = dir.path().join("locks.db");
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
//! - On Windows, a lease may outlast a reboot, and `for_correctness()` needs [`durable`](field@SqliteConfig::durable).
//!   Windows and WSL must not share a file.
//! - One writer at a time. A process paused inside its transaction blocks every lock in the file until it
//!   resumes or exits. A transaction lasts about one disk write.
//! - Waiters are served in order, but they poll: after a long hold, a handover between processes can take
//!   [`poll_interval`](field@SqliteConfig::poll_interval).

mod admin;
mod client;
mod config;
mod driver;
mod error;
mod layout;
mod protocol;
mod store;

pub use self::config::SqliteConfig;
pub use self::driver::SqliteDriver;
pub use self::store::SqliteStore;
