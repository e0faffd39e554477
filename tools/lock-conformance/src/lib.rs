//! The conformance suite for leasehold stores.
//!
//! It checks mutual exclusion, lease validity, increasing fencing tokens, atomic operations, cancel safety
//! and the accuracy of a store's guarantees. It uses only the public API of `lock-core`, so third-party
//! stores run the same cases as the built-in ones.
//!
//! A complete test file, with `harness = false` in the manifest:
//!
//! ```no_run
//! use std::{process::ExitCode, sync::Arc, time::Duration};
//!
//! use lock_conformance::{Deployment, Factory, Failure, async_trait};
//! use lock_core::{LockStore, MemoryStore};
//!
//! struct Memory;
//! struct Data(MemoryStore);
//!
//! #[async_trait]
//! impl Factory for Memory {
//!     async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
//!         Ok(Arc::new(Data(MemoryStore::new())))
//!     }
//!
//!     fn ttl(&self) -> Duration {
//!         Duration::from_millis(300)
//!     }
//! }
//!
//! #[async_trait]
//! impl Deployment for Data {
//!     async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
//!         Ok(Arc::new(self.0.clone()))
//!     }
//! }
//!
//! fn main() -> ExitCode {
//!     lock_conformance::run(Memory)
//! }
//! ```
//!
//! Cases that the store's [guarantees](lock_core::Guarantees) rule out are not run or counted. [`Suite`] runs
//! the same cases from a program and returns a [`Report`], which says why each such case does not apply.
//!
//! A violation fails its case at once. An attempt that missed a precondition, such as a lease that had expired by
//! the case's own clock, is [inconclusive](Outcome::inconclusive): it is reported, and the case is repeated.
//!
//! The crate also has tools for other tests. [`faults`] delays, drops and repeats store calls. [`contention`]
//! generates histories of acquisitions, and [`history`] checks them. [`steps`] has helpers for tests on real
//! servers, [`survive_rotation`] tests a password change, and [`try_fence`] tests a custom fence.
//!
//! # What it covers
//!
//! Cases are named `group::case`. The promises P1 to P9 are those of `docs/internals/design.md` in the `leasehold`
//! package.
//!
//! | group | promises | checks |
//! |---|---|---|
//! | `guarantees` | P7 | Tokens, sessions and queues exist exactly when claimed |
//! | `release` | P3, P6 | Only the holder can release; repeats are harmless; failures are retried |
//! | `inspection` | P3, P7 | Status is accurate; a break evicts only the observed holder |
//! | `diagnosis` | P3, P7 | Findings are complete, documented and read-only |
//! | `tokens` | P4 | Tokens rise across release, expiry, break, reopening and claimed faults |
//! | `raising` | P1, P3, P4 | Only the holder can raise its token, and nothing else changes |
//! | `keeping` | P3, P4, P5 | The quorum record is shared and replaced by compare-and-swap |
//! | `names` | P9 | Names stay distinct, and are listed unchanged in byte order |
//! | `listing` | P7 | No held lock or semaphore is missing from a listing while others come and go |
//! | `exclusion` | P3 | One holder at a time, across handles and claimed faults |
//! | `shares` | P1, P3 | Readers coexist, exclude writers, and end independently |
//! | `permits` | P3 | The smallest permit count bounds the holders |
//! | `share_tokens` | P4 | Of two conflicting leases, the later has the higher token |
//! | `conversion` | P2, P3, P5, P6 | Downgrade and upgrade survive lost and late messages |
//! | `marks` | P6, P8 | Readers cannot starve a writer; the writer's mark ends with it |
//! | `linger` | P3 | A released name stays blocked for `hold_at_least` |
//! | `publish` | P3 | Only the holder changes its value; observers see the changes |
//! | `runs` | P3, P5 | Run records change only by compare-and-swap, and outlive leases, sessions and restarts |
//! | `renewal` | P2, P3 | Renewals extend live leases and never revive ended ones |
//! | `expiry` | P1 | A lease lasts as long as its validity, then frees the name |
//! | `waiting` | P8 | Waiters are served promptly and in order, past dead ones |
//! | `queue` | P8 | A store's queue orders locks, readers and permits, and passes dead, paused and cancelled waiters |
//! | `waiters` | P3, P7, P8 | A refusal names the waiter in the way; an eviction ends that wait and no lease |
//! | `passing` | P1, P3, P4, P8 | A release passes an ordinary lease, and only to a first waiter that has just asked |
//! | `withdrawal` | P3 | A waiter stays out when the one ahead of it leaves, on one handle and on two |
//! | `unknown` | P5, P6 | Lost replies, and lost or late requests, leave no duplicate or orphan |
//! | `cancellation` | P6 | Dropping a future at any await point leaves nothing behind |
//! | `loss` | P2 | A guard is lost before another is granted, and stays lost |
//!
//! The suite probes a queue first. `waiters` applies if a refusal behind a waiter has `HeldBy::waiting` set. A leased
//! entry whose first `retry_after` exceeds a second counts as a ticket, which need not lapse until it has left a free
//! lock untaken for two seconds.
//!
//! Each case has a separate runtime and deadline, so a hang fails only that case. A store that cannot be opened fails a
//! single case named `deployment`.
//!
//! # How the suite is tested
//!
//! - **Mutants.** `cargo test -p lock-conformance --test mutants` plants flaws in in-memory stores. Each flaw in
//!   `tests/mutants/flaw.rs` names the case that must catch it, and the unmodified stores must pass everything. One
//!   mutant grants twice only while the machine is loaded. Add `-- --all FLAW` to run every case against one mutant.
//! - **Histories.** The checker in [`history`] is compared with an exhaustive search on random histories.
//! - **Other libraries' bugs.** `tests/docs/known_bugs.rs` maps bugs reported in other lock libraries to the tests that
//!   would catch them here.

mod case;
mod cases;
pub mod contention;
mod context;
mod ensure;
mod factory;
mod fence_trial;
mod harness;
pub mod history;
mod killable_servers;
mod precondition;
mod queue_traits;
mod report;
mod requirement;
mod rotation;
mod shared_server;
mod sharing;
mod stall_monitor;
pub mod steps;
mod suite;

pub use lock_core::async_trait;
pub use lock_core::testing::Random;

pub use self::factory::{Deployment, Factory, Failure};
pub use self::fence_trial::try_fence;
pub use self::harness::{run, run_each};
pub use self::killable_servers::{KillableServers, ServerControls};
pub use self::report::{Outcome, Report, Verdict};
pub use self::rotation::{Rotation, survive_rotation};
pub use self::shared_server::SharedServer;
#[doc(hidden)] // For lock-simulator; not a stable API.
pub use self::stall_monitor::StallMonitor;
pub use self::suite::Suite;

/// Faults between a program and its store, for any [`LockStore`](lock_core::LockStore).
pub mod faults {
    pub use lock_core::testing::{Call, Disturbance, Faulty, Mix};
}
