//! The tickets in a name's queue record.

use lock_core::{Holder, HolderInfo, Share};
use serde::{Deserialize, Serialize};

use super::term::Term;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Queue {
    /// Sorted by `since`.
    pub(crate) tickets: Vec<Ticket>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) evicted: Vec<Evicted>,
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.tickets.is_empty() && self.evicted.is_empty()
    }

    pub(crate) fn terms(&self) -> impl Iterator<Item = &Term> {
        let calls = self.tickets.iter().filter_map(|ticket| ticket.call.as_ref());
        calls.chain(self.evicted.iter().map(|evicted| &evicted.term))
    }

    pub(crate) fn find(&self, holder: Holder) -> Option<usize> {
        self.tickets.iter().position(|ticket| ticket.holder == holder)
    }

    /// The position that a new ticket with this sort key gets.
    pub(crate) fn position_of(&self, since: u64) -> usize {
        self.tickets.partition_point(|ticket| ticket.since <= since)
    }

    pub(crate) fn is_evicted(&self, holder: Holder, since: u64) -> bool {
        self.evicted.iter().any(|evicted| evicted.holder == holder && evicted.since == since)
    }
}

/// A waiter's entry in the queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ticket {
    /// A random number, because a holder can wait more than once.
    pub(crate) id: u64,
    pub(crate) holder: Holder,
    pub(crate) info: HolderInfo,
    pub(crate) share: Share,
    /// When the waiter arrived, raised so that it sorts after the existing tickets.
    pub(crate) since: u64,
    /// The waiter's round trip to the server. A distant waiter gets more time to answer a call.
    pub(crate) round_trip_ms: u64,
    /// Another claim has asked whether the waiter is alive. The ticket lapses at the end of this term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) call: Option<Term>,
    /// The call went to all waiters, so its lapse causes no further one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_roll_call: bool,
}

/// Tells the owner of a ticket that an operator has removed it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Evicted {
    pub(crate) holder: Holder,
    pub(crate) since: u64,
    pub(crate) term: Term,
}
