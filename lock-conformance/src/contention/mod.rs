//! [`Client`]: a client that takes, converts and gives back locks of all kinds at random. A
//! [`Witness`] hears of its leases, and [`Observations`] make a [`History`] of what many witnesses
//! heard. A [`Crowd`] is many clients in one process.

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

/// Shares of all kinds. Those that can be held together are more frequent, so that they meet.
pub const ALL_SHARES: &[Share] =
    &[Share::Lock, Share::Write, Share::Read, Share::Read, Share::Read, permit_of(2), permit_of(3), permit_of(3)];

/// What a client knows of one of its leases.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Observation {
    /// The name that is held.
    pub name: LockName,
    /// The realm of its token.
    pub realm: Realm,
    /// The holder, which stays the same when the lease is converted.
    pub holder: Holder,
    /// The number of conversions of this holder before.
    pub conversions: u32,
    /// The lease.
    pub lease: ObservedLease,
}

/// Hears of the leases of a [`Client`], and uses what they protect.
#[async_trait]
pub trait Witness: Debug + Send + Sync {
    /// The time of the history, which all clients of a name must share.
    fn time(&self) -> Duration;

    /// Notes what is known of a lease. A later observation of the same lease replaces the earlier
    /// one. The beginning of a release is told before it is sent, so that a witness who is killed
    /// with its client has not claimed too much.
    fn note(&self, observation: &Observation);

    /// Notes that the holder of this guard has at most `share` from now on.
    fn note_share(&self, _guard: &Validity, _share: Share) {}

    /// Uses what the lock protects.
    async fn access(&self, held: &Held, share: Share, random: &mut Random);
}
