//! Names that the first release had at the crate root. `docs/upgrading.md` lists their replacements.

#[doc(hidden)]
pub use lock_core::{
    Attempt, Claim, Driver, KeyValue, Lease, LockStore, MemoryDriver, Moment, QuorumDriver, Raise, Renewal, Session,
    StoreParts, Suspender, async_trait,
};
#[doc(hidden)]
#[allow(deprecated, reason = "the warning is for the programs that use them")]
pub use lock_core::{Beat, Break, Broken, Missing, Opening, Raised, Released, Remembers, Renewals, Renewed, Waiting};
