//! The queue inside the holders' record, in the format of version 0.1.1.

use lock_core::{Holder, HolderInfo, Share};
use serde::{Deserialize, Serialize};

use super::queue::Evicted;
use super::term::Term;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EmbeddedQueue {
    /// Sorted by `since`.
    pub(crate) tickets: Vec<EmbeddedTicket>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) evicted: Vec<Evicted>,
}

impl EmbeddedQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.tickets.is_empty() && self.evicted.is_empty()
    }

    pub(crate) fn terms(&self) -> impl Iterator<Item = &Term> {
        let tickets = self.tickets.iter().filter_map(|ticket| ticket.term.as_ref());
        tickets.chain(self.evicted.iter().map(|evicted| &evicted.term))
    }

    pub(crate) fn ticket_of(&self, holder: Holder) -> Option<&EmbeddedTicket> {
        self.tickets.iter().find(|ticket| ticket.holder == holder)
    }

    /// The lowest sort key that is behind every ticket.
    pub(crate) fn next_since(&self) -> u64 {
        self.tickets.last().map_or(0, |last| last.since.saturating_add(1))
    }

    pub(crate) fn is_evicted(&self, holder: Holder, since: u64) -> bool {
        self.evicted.iter().any(|evicted| evicted.holder == holder && evicted.since == since)
    }

    pub(crate) fn remove(&mut self, holder: Holder) {
        self.tickets.retain(|ticket| ticket.holder != holder);
        self.evicted.retain(|evicted| evicted.holder != holder);
    }

    /// Drops all tickets if one has lapsed, because other waiters may be dead too. Live ones restore theirs.
    pub(crate) fn expire(&mut self, has_ended: impl Fn(&Term) -> bool) {
        self.evicted.retain(|evicted| !has_ended(&evicted.term));
        if self.tickets.iter().any(|ticket| ticket.term.as_ref().is_some_and(&has_ended)) {
            self.tickets.clear();
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct EmbeddedTicket {
    pub(crate) holder: Holder,
    pub(crate) info: HolderInfo,
    pub(crate) share: Share,
    /// The same sort key as in the queue record.
    pub(crate) since: u64,
    /// The claim's TTL, or zero in a copy. Version 0.1.1 would drop a separate flag.
    pub(crate) ttl_ms: u64,
    /// The ticket lapses at the end of this term, unless its waiter removes the term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) term: Option<Term>,
    /// The term belongs to a roll call.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_called: bool,
}

impl EmbeddedTicket {
    /// Returns true if its waiter also uses the queue record.
    pub(crate) fn is_copy(&self) -> bool {
        self.ttl_ms == 0
    }
}
