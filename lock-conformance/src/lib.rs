//! The conformance suite of leasehold: what every store must do, as named cases that one short test
//! file runs.
//!
//! A store that passes keeps the promises that users of a lock rely on: exclusion, true validity,
//! rising fencing tokens, single steps on the server, cancel safety, honest guarantees. The suite
//! uses only the public interface of `lock-core`, so that a store outside this workspace runs the
//! same cases as those inside.
//!
//! A store's whole test file, with `harness = false` in its manifest:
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
//! A case that the store's [guarantees](lock_core::Guarantees) rule out is not run or counted.
//! [`Suite`] runs the same cases inside a program and gives a [`Report`], which has the reason for
//! each case that does not apply. [`faults`] has the wrappers that delay, lose and repeat what a store does;
//! [`history`] decides whether a history of acquisitions was lawful; [`contention`] has clients that
//! make one, [`steps`] are those of tests on real servers, and [`survive_rotation`] changes a password.
//! [`try_fence`] tries a fence of your own.

mod case;
mod cases;
mod compat;
pub mod contention;
mod context;
mod ensure;
mod factory;
mod fence_trial;
mod harness;
pub mod history;
mod killable_servers;
mod report;
mod requirement;
mod rotation;
mod sharing;
mod stall_monitor;
pub mod steps;
mod suite;

pub use lock_core::async_trait;
pub use lock_core::testing::Random;

#[doc(hidden)]
pub use self::compat::checker;
pub use self::factory::{Deployment, Factory, Failure};
pub use self::fence_trial::try_fence;
pub use self::harness::{run, run_each};
pub use self::killable_servers::{KillableServers, ServerControls};
pub use self::report::{Outcome, Report, Verdict};
pub use self::rotation::{Rotation, survive_rotation};
pub use self::suite::Suite;

/// Faults between a program and its store, for any [`LockStore`](lock_core::LockStore).
pub mod faults {
    pub use lock_core::testing::{Call, Disturbance, Faulty, Mix};

    #[doc(hidden)]
    #[allow(deprecated, reason = "the warning is for the programs that use them")]
    pub use crate::compat::{Op, Step};
}
