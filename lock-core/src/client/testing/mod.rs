//! Test utilities: an in-memory test store, and fault injection for any store.
//!
//! ```
//! # mod leasehold { pub use lock_core::{self as locking, *}; }
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
//! use leasehold::locking::LossReason;
//! use leasehold::testing::TestStore;
//!
//! let store = TestStore::new();
//! let locks = store.locks();
//! let guard = locks.lock("invoice/42").acquire().await?; // a `FencedGuard`, with a token
//! let work = guard.while_held(async {
//!     assert!(store.lose("invoice/42", LossReason::NotHeld), "it was held");
//!     std::future::pending::<()>().await // cancelled because the lease is lost
//! });
//! assert_eq!(work.await, Err(LossReason::NotHeld));
//! # Ok(()) }
//! ```

mod connect;
mod disturbance;
mod faulty;
mod late_calls;
mod random;
mod test_store;

pub use self::disturbance::{Call, Disturbance, Mix};
pub use self::faulty::Faulty;
pub use self::random::Random;
pub use self::test_store::TestStore;
