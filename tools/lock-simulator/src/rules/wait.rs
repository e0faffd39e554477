//! [`Wait`]: what the rules know of a call that waits.

use std::fmt;
use std::time::Duration;

use lock_core::{LockName, Share};

/// What a call needs of its names.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Demand {
    /// One share of one name.
    One,
    /// As `One`, with a leader value, so it cannot exchange its claim with callers that have none.
    Leadership,
    Permits(u32),
    All,
    Any,
    /// All names, between a read and a write of the run records.
    Job,
}

#[derive(Clone)]
pub(crate) struct Wait {
    /// Unique in the run.
    pub(crate) id: u64,
    pub(crate) process: usize,
    /// False if its process uses only one of the two stores of a move.
    pub(crate) uses_every_store: bool,
    pub(crate) round_trip: Duration,
    pub(crate) names: Vec<LockName>,
    pub(crate) share: Share,
    pub(crate) demand: Demand,
    pub(crate) start: Duration,
}

impl Wait {
    /// True if the call has several steps, so that it is unknown when it joins which queue.
    pub(crate) fn is_composite(&self) -> bool {
        !matches!(self.demand, Demand::One | Demand::Leadership)
    }

    /// True if the call may have to wait for the gate of its semaphore.
    pub(crate) fn may_use_gate(&self) -> bool {
        self.leases_per_name() > 1
    }

    /// True if the call cannot be served without the gate. One for up to half of the permits also tries without it.
    pub(crate) fn must_use_gate(&self) -> bool {
        self.may_use_gate() && self.leases_per_name() > self.share.limit() / 2
    }

    /// The number of leases that it needs of one name.
    pub(crate) fn leases_per_name(&self) -> u32 {
        match self.demand {
            Demand::Permits(count) => count,
            Demand::One | Demand::Leadership | Demand::All | Demand::Any | Demand::Job => 1,
        }
    }

    /// The most steps that it takes one after another if its names are free.
    pub(crate) fn steps(&self) -> u32 {
        let names = self.names.len() as u32;
        match self.demand {
            Demand::One | Demand::Leadership | Demand::All | Demand::Any => names,
            // The gate, or the records, are one more.
            Demand::Permits(count) => count + 1,
            Demand::Job => names + 1,
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{} (for {} as {:?} since {:?})", self.process, self.names[0], self.share, self.start)
    }
}
