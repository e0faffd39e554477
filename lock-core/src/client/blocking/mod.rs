//! A blocking API for programs without an async runtime.
//!
//! ```
//! # use lock_core as leasehold;
//! # fn main() -> leasehold::Result<()> {
//! # let registry = leasehold::Registry::new().with(leasehold::MemoryDriver);
//! let locks = registry.connect("memory:").blocking()?;
//! let guard = locks.lock("nightly-report").wait(std::time::Duration::from_secs(5)).acquire()?;
//! guard.while_held(|lease| -> leasehold::Result<()> {
//!     for _chapter in 1..=3 {
//!         lease.check()?; // between two steps: is it still ours?
//!     }
//!     Ok(())
//! })??;
//! guard.release()
//! # }
//! ```
//!
//! This is a thin layer over the async API. Settings, errors, tokens and [`Validity`](crate::Validity) are
//! the same types, and the same background thread renews leases, so a guard stays valid while its thread is
//! busy. The documentation of each async type also applies to its blocking version.
//!
//! # What differs
//!
//! - **Work is not interrupted.** `while_held` passes the work a [`Validity`](crate::Validity), which it
//!   should [check](crate::Validity::check) between steps.
//! - **A wait ends** at the limit set by [`wait`](Lock::wait), when another thread cancels it
//!   ([`Cancellation`]), or when another thread closes the [`Locks`].
//! - All threads share the background thread's connections.
//!
//! # In async code
//!
//! Blocking a tokio worker thread would stall its tasks, possibly including the one that holds the lock. A
//! multi-threaded runtime moves those tasks to another thread first, so blocking calls work there. On a
//! `current_thread` runtime, every blocking call fails with
//! [`InvalidConfig`](crate::ErrorKind::InvalidConfig) without contacting the store. Use the async API
//! instead, or call the blocking one inside `tokio::task::spawn_blocking`, which works on any runtime.
//!
//! Tokio reports that a thread cannot block only by panicking. The panic is caught but still printed to
//! standard error, and with `panic = "abort"` it ends the program. Other runtimes are not detected, so a
//! call simply blocks their thread.

// Rustdoc lists methods in the order of their modules, so those with the most common ones come first.
mod lock;

mod election;

mod job;

mod multi;

mod cancellation;
mod description;
mod guard;
#[allow(clippy::module_inception, reason = "each file is named after its type, and this one is `Locks`")]
mod locks;
mod reentrant;
mod scoped;
mod wait_for;

pub use self::cancellation::Cancellation;
pub use self::description::Description;
pub use self::election::{Election, FencedLeader, Leader, Leaders};
pub use self::guard::{BlockingGuard, FencedGuard, FencedPermit, FencedReadGuard, LockGuard, Permit, ReadGuard};
pub use self::job::Job;
pub use self::lock::{Lock, RwLock, Semaphore};
pub use self::locks::{FencedLocks, Locks};
pub use self::multi::{AllOf, AnyOf, MultiGuard};
