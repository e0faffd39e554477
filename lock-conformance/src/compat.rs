//! Names from the first release, kept so that its programs still compile.

#![allow(deprecated, reason = "old items refer to each other")]

use lock_core::testing::{Call, Disturbance};

#[doc(hidden)]
#[deprecated(note = "use `Call`")]
pub type Op = Call;

#[doc(hidden)]
#[deprecated(note = "use `Disturbance`")]
pub type Step = Disturbance;

/// Histories of exclusive locks only, checked by `history`.
#[doc(hidden)]
pub mod checker {
    use std::time::Duration;

    use lock_core::Share;

    pub use crate::history::Violation;
    use crate::history::{self, Access, ObservedLease};

    #[deprecated(note = "use `history::History`")]
    #[derive(Clone, Debug, Default)]
    pub struct History {
        pub leases: Vec<Heard>,
        pub accepted: Vec<u64>,
    }

    #[deprecated(note = "use `history::ObservedLease`")]
    #[derive(Clone, Debug, Default)]
    pub struct Heard {
        pub token: u64,
        pub invoked: Duration,
        pub returned: Duration,
        pub expires: Duration,
        pub released: Option<Duration>,
        pub believed_until: Duration,
        pub confirmed: Vec<Duration>,
    }

    impl History {
        pub fn check(&self) -> Result<(), Violation> {
            let share = Share::Lock;
            let observed =
                |Heard { token, invoked, returned, expires, released, believed_until, confirmed }| ObservedLease {
                    token,
                    share,
                    was_downgraded: false,
                    invoked,
                    returned,
                    expires,
                    released,
                    believed_until,
                    confirmed,
                };
            let leases = self.leases.iter().cloned().map(observed).collect();
            let admitted = self.accepted.iter().map(|&token| Access { token, share }).collect();
            history::History { leases, admitted }.check()
        }
    }
}
