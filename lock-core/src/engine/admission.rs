//! [`Admission`]: which of a process's waiters for one name may send requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::Notify;

use super::handover::{Handover, Terms};
use super::overload::Overload;
use crate::types::{Moment, Share};

/// How many of the newest waiters are examined in a search for heads.
const MAX_CANDIDATES: usize = 64;

/// One acquire that waits.
pub(super) struct Waiter {
    share: Share,
    /// `None` if the caller supplied the holder, whose claim is its own.
    terms: Option<Terms>,
    arrived: Moment,
    wakeup: Arc<Notify>,
    /// A claim that it has inherited, and has not taken yet.
    handover: Option<Handover>,
    /// True if it was a head, and has not yet learned that it must withdraw its claim.
    is_demoted: bool,
}

impl Waiter {
    pub(super) fn new(share: Share, terms: Option<Terms>, arrived: Moment, wakeup: Arc<Notify>) -> Waiter {
        Waiter { share, terms, arrived, wakeup, handover: None, is_demoted: false }
    }
}

/// The waiter that arrived first.
struct Oldest {
    number: u64,
    arrived: Moment,
}

/// What a waiter must do with its claim before it continues.
pub(super) enum ClaimChange {
    Keep,
    Withdraw,
    Replace(Handover),
}

/// The waiters for one name, by their arrival numbers. The *heads* send requests, and the others are *parked*.
///
/// Normally the oldest waiters are the heads. Under [`Overload`] that order would serve nobody: the oldest waiter
/// has less than a round trip left, so the front of the store's queue is always a claim that is being withdrawn.
/// Three rules then apply instead:
///
/// - There are only as many heads as can hold the name together, or one writer and the readers before it. The others
///   are parked, and cost the store nothing.
/// - The newest waiter becomes a head, because it has the most time left.
/// - A head that leaves passes its claim on, with its place in the store's queue and its request in flight.
///
/// Invariants: each waiter is either a head or parked, and none is parked while there is room for a head. So there
/// is a head as long as there is a waiter.
pub(super) struct Admission {
    max_heads: usize,
    heads: BTreeMap<u64, Waiter>,
    parked: BTreeMap<u64, Waiter>,
    arrivals: u64,
    overload: Overload,
    is_overloaded: bool,
}

impl Admission {
    pub(super) fn new(max_heads: usize) -> Admission {
        Admission {
            max_heads,
            heads: BTreeMap::new(),
            parked: BTreeMap::new(),
            arrivals: 0,
            overload: Overload::default(),
            is_overloaded: false,
        }
    }

    /// Changes the number of heads for later admissions.
    pub(super) fn limit_heads(&mut self, max_heads: usize) {
        self.max_heads = self.max_heads.min(max_heads);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    pub(super) fn is_head(&self, number: u64) -> bool {
        self.heads.contains_key(&number)
    }

    /// The number of waiters that arrived before this one.
    pub(super) fn ahead_of(&self, number: u64) -> usize {
        self.heads.range(..number).count() + self.parked.range(..number).count()
    }

    pub(super) fn wake_first_head(&self) {
        if let Some(head) = self.heads.values().next() {
            head.wakeup.notify_one();
        }
    }

    /// Adds a waiter, and returns its arrival number.
    pub(super) fn join(&mut self, waiter: Waiter) -> u64 {
        self.overload.note_arrival();
        self.update_overload(waiter.arrived);
        // If an overload has just ended, the parked waiters get the room before the newcomer.
        self.admit();
        let number = self.arrivals;
        self.arrivals += 1;
        // It is not woken: the notification would stay, and cut its first wait short.
        if self.has_room() {
            self.heads.insert(number, waiter);
        } else {
            self.parked.insert(number, waiter);
        }
        self.check_invariants();
        number
    }

    /// Returns what has happened to this waiter's claim since the last call.
    pub(super) fn take_change(&mut self, number: u64) -> ClaimChange {
        if let Some(head) = self.heads.get_mut(&number) {
            return match head.handover.take() {
                Some(handover) => ClaimChange::Replace(handover),
                None => ClaimChange::Keep,
            };
        }
        let Some(waiter) = self.parked.get_mut(&number) else { return ClaimChange::Keep };
        if !waiter.is_demoted {
            return ClaimChange::Keep;
        }
        if let Some(handover) = waiter.handover.take() {
            // It stays demoted, so that the next call withdraws this claim too.
            return ClaimChange::Replace(handover);
        }
        waiter.is_demoted = false;
        ClaimChange::Withdraw
    }

    /// Removes a waiter that was granted. Returns a claim that it had inherited meanwhile, to be withdrawn.
    pub(super) fn remove_served(&mut self, number: u64, now: Moment) -> Option<Handover> {
        let waiter = self.remove(number);
        self.update_overload(now);
        self.admit();
        waiter.handover
    }

    /// Removes a waiter that leaves without the lock, and offers its `own` claim to the others. Returns the claims
    /// that nobody continues, to be withdrawn.
    pub(super) fn remove_unserved(&mut self, number: u64, own: Option<Handover>, now: Moment) -> Vec<Handover> {
        let was_oldest = self.oldest().is_some_and(|oldest| oldest.number == number);
        let was_head = self.is_head(number);
        let waiter = self.remove(number);
        if was_oldest {
            self.overload.note_departure(now, now.since(waiter.arrived));
        }
        self.update_overload(now);

        // An inherited claim is further ahead in the store's queue, so it goes last and is passed on.
        let mut claims = Vec::new();
        if let Some(own) = own {
            claims.push(own);
        }
        if let Some(inherited) = waiter.handover {
            claims.push(inherited);
        }
        if self.is_overloaded
            && was_head
            && let Some(terms) = &waiter.terms
            && let Some(heir) = self.find_heir(terms)
            && let Some(handover) = claims.pop()
        {
            self.promote(heir, Some(handover));
        }
        self.admit();
        claims
    }

    /// Notes that a caller was cancelled while it held the name. If the oldest waiters have too little time left to
    /// use the lock, all are served and none departs, yet no work is done.
    pub(super) fn note_interruption(&mut self, now: Moment) {
        self.update_overload(now);
        // During an overload, only the oldest waiter's departures may prolong it, or that waiter could starve.
        if !self.is_overloaded
            && let Some(oldest) = self.oldest()
        {
            let waited = now.since(oldest.arrived);
            self.overload.note_departure(now, waited);
            self.update_overload(now);
        }
        self.admit();
    }

    fn remove(&mut self, number: u64) -> Waiter {
        let waiter = self.heads.remove(&number).or_else(|| self.parked.remove(&number));
        waiter.expect("BUG: a waiter must leave its queue only once")
    }

    fn oldest(&self) -> Option<Oldest> {
        // Under overload, a parked waiter can be older than every head.
        let head = first_of(&self.heads);
        let parked = first_of(&self.parked);
        match (head, parked) {
            (Some(head), Some(parked)) if parked.number < head.number => Some(parked),
            (Some(head), _) => Some(head),
            (None, parked) => parked,
        }
    }

    /// The newest parked waiter that can continue a claim with these terms.
    fn find_heir(&self, terms: &Terms) -> Option<u64> {
        for (&number, waiter) in self.parked.iter().rev().take(MAX_CANDIDATES) {
            if waiter.handover.is_none() && waiter.terms.as_ref() == Some(terms) {
                return Some(number);
            }
        }
        None
    }

    /// Parks all heads when an overload starts. Their claims would block the store's queue for another wait limit.
    fn update_overload(&mut self, now: Moment) {
        let was_overloaded = self.is_overloaded;
        self.is_overloaded = self.overload.is_active(now);
        if self.is_overloaded && !was_overloaded {
            for (number, mut head) in std::mem::take(&mut self.heads) {
                head.is_demoted = true;
                head.wakeup.notify_one();
                self.parked.insert(number, head);
            }
        }
    }

    fn has_room(&self) -> bool {
        let count = self.heads.len();
        if count >= self.max_heads {
            return false;
        }
        if !self.is_overloaded {
            return true;
        }
        self.heads.values().all(|head| count < head.share.limit() as usize)
    }

    /// Promotes parked waiters while there is room.
    fn admit(&mut self) {
        while self.has_room() {
            let next = if self.is_overloaded { self.parked.last_key_value() } else { self.parked.first_key_value() };
            let Some((&number, waiter)) = next else { break };
            let is_exclusive = waiter.share.is_exclusive();
            if self.is_overloaded && is_exclusive {
                self.admit_recent_readers();
            }
            self.promote(number, None);
        }
        self.check_invariants();
    }

    /// Promotes the readers among the newest waiters, ahead of a writer that will leave no room for them. One at a
    /// time, they would take as long as writers do.
    fn admit_recent_readers(&mut self) {
        let mut readers = Vec::new();
        for (&number, waiter) in self.parked.iter().rev().take(MAX_CANDIDATES) {
            if waiter.share == Share::Read {
                readers.push(number);
            }
        }
        let room_beside_writer = self.max_heads - self.heads.len() - 1;
        readers.truncate(room_beside_writer);
        for number in readers {
            self.promote(number, None);
        }
    }

    fn promote(&mut self, number: u64, handover: Option<Handover>) {
        let mut waiter = self.parked.remove(&number).expect("BUG: only a parked waiter can be promoted");
        if handover.is_some() {
            debug_assert!(waiter.handover.is_none(), "a waiter inherits one claim at a time");
            waiter.handover = handover;
        }
        waiter.is_demoted = false;
        waiter.wakeup.notify_one();
        self.heads.insert(number, waiter);
    }

    fn check_invariants(&self) {
        debug_assert!(self.parked.is_empty() || !self.has_room(), "a waiter is parked although there is room");
        debug_assert!(self.parked.is_empty() || !self.heads.is_empty(), "waiters are parked behind no head");
    }
}

fn first_of(waiters: &BTreeMap<u64, Waiter>) -> Option<Oldest> {
    let (&number, waiter) = waiters.first_key_value()?;
    Some(Oldest { number, arrived: waiter.arrived })
}
