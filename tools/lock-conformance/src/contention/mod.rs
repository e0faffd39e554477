//! Random contention. A [`Client`] acquires, converts and releases locks of all kinds, and reports its leases to a
//! [`Witness`]. [`Observations`] combines the reports into a [`History`]. A [`Crowd`] is many clients in one process.

mod client;
mod crowd;
mod held;
mod load;
mod observations;

use std::fmt::Debug;
use std::time::Duration;

use async_trait::async_trait;
use lock_core::testing::Random;
use lock_core::{Holder, LockName, Realm, Share, Validity};
use serde::{Deserialize, Serialize};

pub use self::client::Client;
pub use self::crowd::Crowd;
pub use self::held::Held;
pub use self::load::Load;
pub use self::observations::{Observations, Subject};
use crate::history::ObservedLease;
use crate::sharing::permit_of;

#[cfg(doc)]
use crate::history::History;

/// Shares of all kinds. Compatible shares are more frequent, so that they overlap.
pub const ALL_SHARES: &[Share] =
    &[Share::Lock, Share::Write, Share::Read, Share::Read, Share::Read, permit_of(2), permit_of(3), permit_of(3)];

/// A client's record of one of its leases.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Observation {
    /// The name that is held.
    pub name: LockName,
    /// The realm of its token.
    pub realm: Realm,
    /// The holder, which stays the same when the lease is converted.
    pub holder: Holder,
    /// How often this holder converted before this lease.
    pub conversions: u32,
    /// The lease.
    pub lease: ObservedLease,
}

/// Records the leases of a [`Client`], and accesses the protected resource.
#[async_trait]
pub trait Witness: Debug + Send + Sync {
    /// The current time, on a clock that all clients of a name must share.
    fn time(&self) -> Duration;

    /// Records what is known of a lease, replacing any earlier observation of it. A release is recorded before it is
    /// sent, so the record stays correct if the witness is killed with its client.
    fn note(&self, observation: &Observation);

    /// Notes that the holder of this guard has at most `share` from now on.
    fn note_share(&self, _guard: &Validity, _share: Share) {}

    /// Returns true if the run's faults can make the store refuse access for longer than a client waits.
    fn expects_denials(&self) -> bool {
        false
    }

    /// Accesses the protected resource.
    async fn access(&self, held: &Held, share: Share, random: &mut Random);
}
