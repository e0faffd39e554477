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
