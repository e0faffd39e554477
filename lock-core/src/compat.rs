//! Names from the first release, kept so that its programs still compile.

#![allow(deprecated, reason = "old items refer to each other")]
#![allow(non_snake_case, non_upper_case_globals, reason = "constants and functions stand in for renamed variants")]

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use crate::contract::{
    BreakMode, Claim, Contention, Eviction, PendingSession, RaiseOutcome, ReleaseOutcome, Renewal, RenewalBatch,
    RenewalOutcome, Retention, Session,
};
use crate::open::{CredentialsProvider, MissingDriver};
use crate::types::{Clock, Error, Moment};

macro_rules! renamed {
    ($($old:ident = $new:ty, $note:literal;)*) => {$(
        #[doc(hidden)]
        #[deprecated(note = $note)]
        pub type $old = $new;
    )*};
}

renamed! {
    Break = BreakMode, "use `BreakMode`";
    Broken = Eviction, "use `Eviction`";
    Missing = MissingDriver, "use `MissingDriver`";
    Opening = PendingSession, "use `PendingSession`";
    Raised = RaiseOutcome, "use `RaiseOutcome`";
    Released = ReleaseOutcome, "use `ReleaseOutcome`";
    Remembers = Retention, "use `Retention`";
    Renewals = RenewalBatch, "use `RenewalBatch`";
    Renewed = RenewalOutcome, "use `RenewalOutcome`";
    Waiting = Contention, "use `Contention`";
}

// `StoreUrl` and the stores' configurations contain a provider, and were unwind safe before they did. The provider has
// no state of its own that a panic could leave half changed.
impl UnwindSafe for CredentialsProvider {}
impl RefUnwindSafe for CredentialsProvider {}

#[doc(hidden)]
#[deprecated(note = "use `RenewalBatch::leases` and `RenewalBatch::sessions`")]
#[derive(Clone, Copy, Debug)]
pub enum Beat<'a> {
    Lease(&'a Claim),
    Session(&'a Session),
}

#[doc(hidden)]
impl Renewal {
    #[deprecated(note = "use `RenewalBatch::leases` and `RenewalBatch::sessions`")]
    pub fn of(&self) -> Beat<'_> {
        self.session().only_claim().map_or(Beat::Session(self.session()), Beat::Lease)
    }

    #[deprecated(note = "use `outcome`")]
    pub fn answered(&self) -> Option<RenewalOutcome> {
        self.outcome()
    }
}

#[doc(hidden)]
impl RenewalBatch {
    #[deprecated(note = "return the error from `LockStore::renew`")]
    pub fn fail(&self, error: Error) {
        self.note_failure(error);
    }
}

#[doc(hidden)]
impl RenewalOutcome {
    #[deprecated(note = "use `RenewalOutcome::HeldFor`")]
    pub const fn For(ttl: Duration) -> RenewalOutcome {
        RenewalOutcome::HeldFor(ttl)
    }

    #[deprecated(note = "use `RenewalOutcome::HeldSince`")]
    pub const fn Since(sent: Moment, ttl: Duration) -> RenewalOutcome {
        RenewalOutcome::HeldSince(sent, ttl)
    }
}

#[doc(hidden)]
impl Retention {
    #[deprecated(note = "use `Retention::Complete`")]
    pub const Everything: Retention = Retention::Complete;

    #[deprecated(note = "use `Retention::Since`")]
    pub const fn For(time: Duration) -> Retention {
        Retention::Since(time)
    }
}

#[doc(hidden)]
impl Claim {
    #[deprecated(note = "use `is_retired`")]
    pub fn is_spent(&self) -> bool {
        self.is_retired()
    }

    #[deprecated(note = "use `retire`")]
    pub fn spend(&self) {
        self.retire();
    }

    #[deprecated(note = "use `is_in_doubt`")]
    pub fn is_unclear(&self) -> bool {
        self.is_in_doubt()
    }

    #[deprecated(note = "use `store_state`")]
    pub fn notes<T: Send + Sync + 'static>(&self, init: impl FnOnce() -> T) -> &T {
        self.store_state(init)
    }

    #[deprecated(note = "use `for_member(false)`")]
    pub fn vote(&self) -> Claim {
        self.for_member(false)
    }

    #[deprecated(note = "use `Session::carries`")]
    pub fn session(&self) -> Option<Session> {
        Session::by_number(self.session_number())
    }
}

#[doc(hidden)]
impl Session {
    #[deprecated(note = "use `Session::start`")]
    pub fn opening(clock: &Clock) -> PendingSession {
        Session::start(clock)
    }
}

#[doc(hidden)]
impl PendingSession {
    #[deprecated(note = "use `established`")]
    pub fn opened(self, key: u64, ttl: Duration) -> Session {
        self.established(key, ttl)
    }
}

#[doc(hidden)]
impl Contention {
    #[deprecated(note = "use `with_version`")]
    #[must_use]
    pub fn seen(self, version: u64) -> Contention {
        self.with_version(version)
    }
}

/// `lock-conformance` re-exports these types, and had these methods.
#[cfg(feature = "test-util")]
mod testing {
    use std::time::Duration;

    use crate::testing::{Call, Disturbance, Faulty, Random};

    #[doc(hidden)]
    impl Disturbance {
        #[deprecated(note = "use `Disturbance::DelayBoth`")]
        pub const fn Around(delay: Duration) -> Disturbance {
            Disturbance::DelayBoth(delay)
        }

        #[deprecated(note = "use `Disturbance::ApplyLate`")]
        pub const fn Ghost(delay: Duration) -> Disturbance {
            Disturbance::ApplyLate(delay)
        }

        #[deprecated(note = "use `Disturbance::ApplyTwice`")]
        pub const fn Repeat(delay: Duration) -> Disturbance {
            Disturbance::ApplyTwice(delay)
        }
    }

    #[doc(hidden)]
    impl Faulty {
        #[deprecated(note = "use `script`")]
        pub fn next(&self, call: Call, disturbances: impl IntoIterator<Item = Disturbance>) {
            self.script(call, disturbances);
        }
    }

    #[doc(hidden)]
    impl Random {
        #[deprecated(note = "use `next_u64`")]
        pub fn number(&mut self) -> u64 {
            self.next_u64()
        }
    }
}
