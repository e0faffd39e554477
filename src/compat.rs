//! Names that released versions had at the crate root. Each is now in a module, or names its replacement.

#[doc(hidden)]
pub use lock_core::{
    AllOf, AnyOf, BreakMode, Clock, ClockKind, Connect, Credentials, CredentialsProvider, Effect, Eviction, Evidence,
    Expiry, Fault, Faults, FenceMarks, Fenced, FencedLeader, FencedPermit, FencedReadGuard, FencingToken, Filesystem,
    Finding, Guarantees, Guard, HeldBy, Holder, HolderInfo, Leader, LeaseLimits, LeaseNeeds, LockName, LocksBuilder,
    LossReason, Member, MemoryStore, MissingDriver, MultiGuard, Offer, Offers, Pass, Permit, Profile, Purpose, Quorum,
    ReadGuard, Realm, Registry, Require, Run, RunOutcome, RunRecord, Sequencer, Severity, Share, Shortfall, Space,
    Start, StoreKind, StoreUrl, Tls, Validity, WaitStyle,
};
#[doc(hidden)]
pub use lock_core::{
    Attempt, Claim, Driver, KeyValue, Lease, LockStore, MemoryDriver, Moment, QuorumDriver, Raise, Renewal, Session,
    StoreParts, Suspender, async_trait,
};
#[doc(hidden)]
#[allow(deprecated, reason = "the warning is for the programs that use them")]
pub use lock_core::{Beat, Break, Broken, Missing, Opening, Raised, Released, Remembers, Renewals, Renewed, Waiting};
