//! [`Admission`]: which of a process's waiters for one name send requests, and which of them gets a grant.
//!
//! The [parent module](super) has the states, rules and invariants. A *creditor* has passed its grant to an older
//! waiter, and is owed a claim in exchange. An *heir* continues the claim of a waiter that gave up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::Notify;

use super::handover::{Handover, Terms};
use super::wait_mode::MAX_ENTRIES;
use crate::types::{Clock, Holder, Moment, Share};

/// How long a waiter has to react to a wake-up before it counts as stalled. The lock may be unused meanwhile.
pub(in crate::client::engine) const REACTION_TIME: Duration = Duration::from_millis(50);

/// How late a waiter's own next step may be before it counts as stalled. Nobody waits for this, so it allows for a busy
/// runtime. It ends before a leased entry expires.
const MAX_STEP_DELAY: Duration = Duration::from_millis(500);

/// The notifications of one waiter.
#[derive(Default)]
pub(in crate::client::engine) struct Wakeups {
    /// It has become a head, or a local holder has left, so a request may succeed.
    pub(in crate::client::engine) turn: Notify,
    /// It may have been given a claim.
    pub(in crate::client::engine) handover: Notify,
}

/// One acquire that waits.
struct Waiter {
    share: Share,
    /// `None` if the caller supplied the holder, whose claim is its own.
    terms: Option<Terms>,
    wakeups: Arc<Wakeups>,
    /// Claims that it has been given, and has not taken yet.
    handovers: Vec<Handover>,
    /// True once the store has answered a request of its claim.
    is_answered: bool,
    is_requesting: bool,
    /// From this moment it is stalled, until it is polled again.
    stalls_at: Option<Moment>,
}

impl Waiter {
    fn can_exchange_with(&self, other: &Waiter) -> bool {
        self.terms.is_some() && self.terms == other.terms
    }

    fn wake_expecting_reaction(&mut self, now: Moment) {
        let latest = now.after(REACTION_TIME);
        self.stalls_at = Some(self.stalls_at.unwrap_or(latest).min(latest));
        self.wakeups.handover.notify_one();
    }

    fn is_stalled(&self, now: Moment) -> bool {
        self.stalls_at.is_some_and(|stalls_at| now >= stalls_at)
    }

    /// Consumes a [`turn`](Wakeups::turn) notification that it has not seen. Returns false if there is none.
    fn take_turn_wakeup(&self) -> bool {
        self.wakeups.turn.notified().now_or_never().is_some()
    }

    fn has_grant(&self) -> bool {
        self.handovers.iter().any(Handover::is_granted)
    }
}

/// Why a waiter leaves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Departure {
    ServedByOwnClaim,
    ServedByInheritedClaim,
    GaveUp,
}

/// The waiters for one name, by their arrival numbers.
pub(super) struct Admission {
    clock: Clock,
    heads: BTreeMap<u64, Waiter>,
    parked: BTreeMap<u64, Waiter>,
    arrivals: u64,
    max_heads: usize,
    /// How far the limit is below `max_heads`, because heads gave up and have not been replaced.
    vacancies: usize,
    /// The waiters that have passed a grant on, and have not yet taken a claim in exchange.
    owed: BTreeSet<u64>,
}

impl Admission {
    pub(super) fn new(clock: Clock) -> Admission {
        Admission {
            clock,
            heads: BTreeMap::new(),
            parked: BTreeMap::new(),
            arrivals: 0,
            max_heads: usize::MAX,
            vacancies: 0,
            owed: BTreeSet::new(),
        }
    }

    /// Limits the number of heads, and parks the excess. Each of those withdraws its claim after its next answer.
    pub(super) fn limit_heads(&mut self, max_heads: usize) {
        self.max_heads = max_heads;
        self.vacancies = 0;
        while self.heads.len() > max_heads
            && let Some((number, waiter)) = self.heads.pop_last()
        {
            self.parked.insert(number, waiter);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    pub(super) fn is_head(&self, number: u64) -> bool {
        self.heads.contains_key(&number)
    }

    /// The share of the only head, if other waiters are parked behind it.
    pub(super) fn sole_head_share(&self) -> Option<Share> {
        if self.heads.len() > 1 || self.parked.is_empty() {
            return None;
        }
        self.heads.values().next().map(|head| head.share)
    }

    pub(super) fn is_answered(&self, number: u64) -> bool {
        self.get(number).is_answered
    }

    /// True if the newest head awaits an answer of the store.
    pub(super) fn is_last_head_requesting(&self) -> bool {
        let Some(head) = self.heads.values().next_back() else { return false };
        head.is_requesting && !head.is_stalled(self.clock.now())
    }

    /// The waiters that are not stalled, oldest first.
    fn active(&self) -> impl Iterator<Item = (&u64, &Waiter)> {
        let now = self.clock.now();
        let waiters = self.heads.iter().chain(&self.parked);
        waiters.filter(move |(_, waiter)| !waiter.is_stalled(now))
    }

    /// The waiters before this one that are not stalled, oldest first.
    fn active_before(&self, number: u64) -> impl Iterator<Item = (&u64, &Waiter)> {
        self.active().take_while(move |(other, _)| **other < number)
    }

    /// Notes that this waiter is being polled, and when a timer will wake it next.
    pub(super) fn note_next_step(&mut self, number: u64, due: Option<Moment>, is_requesting: bool) {
        let waiter = self.get_mut(number);
        waiter.is_requesting = is_requesting;
        waiter.stalls_at = due.map(|due| due.after(MAX_STEP_DELAY));
    }

    /// True if this is the oldest waiter, and the one behind it could not continue its claim.
    pub(super) fn lacks_heir(&self, number: u64) -> bool {
        let mut waiters = self.active();
        let Some((&oldest_number, oldest)) = waiters.next() else { return false };
        let Some((_, next)) = waiters.next() else { return false };
        oldest_number == number && !next.can_exchange_with(oldest)
    }

    /// The number of waiters that arrived before this one.
    pub(super) fn ahead_of(&self, number: u64) -> usize {
        self.heads.range(..number).count() + self.parked.range(..number).count()
    }

    pub(super) fn wakeups(&self, number: u64) -> Arc<Wakeups> {
        self.get(number).wakeups.clone()
    }

    pub(super) fn wake_first_head(&self) {
        if let Some(head) = self.heads.values().next() {
            head.wakeups.turn.notify_one();
        }
    }

    /// Adds a waiter, and returns its arrival number, which counts from zero.
    pub(super) fn join(&mut self, share: Share, terms: Option<Terms>) -> u64 {
        let number = self.arrivals;
        self.arrivals += 1;
        let waiter = Waiter {
            share,
            terms,
            wakeups: Arc::default(),
            handovers: Vec::new(),
            is_answered: false,
            is_requesting: false,
            stalls_at: None,
        };
        self.parked.insert(number, waiter);
        // It is not woken: the notification would stay, and cut its first wait short.
        if self.next_head() == Some(number) {
            self.promote(number);
        }
        self.check_invariants();
        number
    }

    /// Notes that the store has refused this waiter's claim, which therefore has its place.
    pub(super) fn note_refusal(&mut self, number: u64) {
        self.get_mut(number).is_answered = true;
        self.owed.remove(&number);
        self.admit();
    }

    pub(super) fn take_handovers(&mut self, number: u64) -> Vec<Handover> {
        let handovers = std::mem::take(&mut self.get_mut(number).handovers);
        if !handovers.is_empty() {
            self.owed.remove(&number);
        }
        handovers
    }

    /// The oldest waiter before this one that can use its grant.
    pub(super) fn older_claimant(&self, number: u64) -> Option<u64> {
        let granted = self.get(number);
        // A reader takes nothing from an earlier one.
        if granted.share == Share::Read {
            return None;
        }
        let mut older = self.active_before(number);
        let (&claimant, _) = older.find(|(_, waiter)| waiter.can_exchange_with(granted) && !waiter.has_grant())?;
        Some(claimant)
    }

    /// Gives this waiter's grant to its [older claimant](Admission::older_claimant), or back to itself if that has
    /// just left. Returns the receiver.
    pub(super) fn offer_grant(&mut self, number: u64, grant: Handover) -> u64 {
        let claimant = self.older_claimant(number).unwrap_or(number);
        self.owed.insert(number);
        self.give(claimant, grant);
        claimant
    }

    /// Takes back the grant of `holder`, if the `receiver` has not taken it. That waiter is then stalled.
    pub(super) fn take_back(&mut self, number: u64, receiver: u64, holder: Holder) -> Option<Handover> {
        let now = self.clock.now();
        let receiver = self.heads.get_mut(&receiver).or_else(|| self.parked.get_mut(&receiver))?;
        let index = receiver.handovers.iter().position(|handover| handover.claim.holder() == holder)?;
        let grant = receiver.handovers.remove(index);
        receiver.stalls_at = Some(now);
        self.owed.remove(&number);
        // The futures of a stream stall together. Waking all of them now saves a reaction time for each.
        for (_, older) in self.heads.range_mut(..number).chain(self.parked.range_mut(..number)) {
            older.wake_expecting_reaction(now);
        }
        Some(grant)
    }

    /// Ends this waiter's wait for a claim in exchange, after its last offer was taken.
    ///
    /// Several permits can be on offer at once, so its claim may have gone to a waiter whose offer is still open. It
    /// then takes back that grant instead.
    pub(super) fn end_exchange(&mut self, number: u64) -> Option<Handover> {
        let was_owed = self.owed.remove(&number);
        let creditor = self.get(number);
        if !was_owed || creditor.share.limit() == 1 {
            return None;
        }
        let (receiver, holder) = self.surplus_grant_for(creditor)?;
        self.take_back(number, receiver, holder)
    }

    /// An untaken grant whose receiver has another claim.
    fn surplus_grant_for(&self, creditor: &Waiter) -> Option<(u64, Holder)> {
        for (&number, waiter) in self.heads.iter().chain(&self.parked) {
            let Some(grant) = waiter.handovers.iter().find(|handover| handover.is_granted()) else { continue };
            let has_other_claim = !self.owed.contains(&number) || waiter.handovers.len() > 1;
            if has_other_claim && waiter.can_exchange_with(creditor) {
                return Some((number, grant.claim.holder()));
            }
        }
        None
    }

    /// Gives a claim that this waiter no longer needs to one that is owed a claim. Returns it if there is none.
    pub(super) fn pass_spare(&mut self, number: u64, spare: Handover) -> Option<Handover> {
        let Some(creditor) = self.creditor_of(self.get(number)) else { return Some(spare) };
        self.give(creditor, spare);
        None
    }

    /// Removes a waiter, and offers its `claims` to the others, the foremost first. Returns those that nobody
    /// continues, to be withdrawn.
    pub(super) fn remove(&mut self, number: u64, departure: Departure, claims: Vec<Handover>) -> Vec<Handover> {
        let was_oldest = self.is_head(number) && self.active_before(number).next().is_none();
        self.update_vacancies(number, departure, was_oldest);
        let leaving = self.heads.remove(&number).or_else(|| self.parked.remove(&number));
        let mut leaving = leaving.expect("BUG: a waiter must leave its queue only once");
        self.owed.remove(&number);

        let mut unused = Vec::new();
        // Only a waiter that gives up leaves its place in the store's queue to another, and only its foremost one.
        let mut may_pass_place = departure == Departure::GaveUp;
        for claim in std::mem::take(&mut leaving.handovers).into_iter().chain(claims) {
            let receiver = if !claim.has_place() {
                None
            } else if let Some(creditor) = self.creditor_of(&leaving) {
                Some(creditor)
            } else if claim.is_granted() {
                self.oldest_if_like(&leaving)
            } else if may_pass_place {
                may_pass_place = false;
                self.choose_heir(&leaving, was_oldest)
            } else {
                None
            };
            match receiver {
                Some(receiver) => self.give(receiver, claim),
                None => unused.push(claim),
            }
        }
        self.admit();
        // The news of a local release must not leave with the waiter.
        if departure == Departure::GaveUp && was_oldest && leaving.take_turn_wakeup() {
            self.wake_first_head();
        }
        unused
    }

    /// Lowers the limit of heads when one gives up, and raises it when a waiter is served by its own claim. The
    /// departing waiter must still be in the queue.
    fn update_vacancies(&mut self, number: u64, departure: Departure, was_oldest: bool) {
        match departure {
            Departure::ServedByOwnClaim => self.vacancies = self.vacancies.saturating_sub(1),
            Departure::ServedByInheritedClaim => {}
            Departure::GaveUp => {
                if was_oldest && self.heads.len() > MAX_ENTRIES {
                    // This store has no limit of heads, so the number that remain becomes the limit.
                    let remaining_heads = self.heads.len() - 1;
                    self.vacancies = self.max_heads - remaining_heads;
                } else if self.is_head(number) && !self.has_room() {
                    // The limit stays at least one.
                    self.vacancies = (self.vacancies + 1).min(self.max_heads - 1);
                }
            }
        }
    }

    /// The waiter that continues the claim of one that gave up. If it is parked, it becomes a head.
    fn choose_heir(&mut self, leaving: &Waiter, was_oldest: bool) -> Option<u64> {
        // With this claim, a parked waiter would overtake any head that cannot take its grant.
        if let Some(next) = self.next_head()
            && self.get(next).can_exchange_with(leaving)
            && self.heads.values().all(|head| head.can_exchange_with(leaving))
        {
            self.promote(next);
            return Some(next);
        }
        let oldest = self.oldest_if_like(leaving)?;
        if was_oldest && self.is_head(oldest) && self.is_answered(oldest) { Some(oldest) } else { None }
    }

    fn oldest_if_like(&self, other: &Waiter) -> Option<u64> {
        let (&number, oldest) = self.active().next()?;
        if oldest.can_exchange_with(other) { Some(number) } else { None }
    }

    fn creditor_of(&self, debtor: &Waiter) -> Option<u64> {
        self.owed.iter().copied().find(|&number| {
            let waiter = self.get(number);
            waiter.handovers.is_empty() && waiter.can_exchange_with(debtor)
        })
    }

    fn give(&mut self, number: u64, handover: Handover) {
        let now = self.clock.now();
        let waiter = self.get_mut(number);
        waiter.is_answered = handover.refusal.is_some() || handover.is_granted();
        waiter.handovers.push(handover);
        waiter.wake_expecting_reaction(now);
    }

    fn has_room(&self) -> bool {
        let Some(oldest) = self.heads.values().next() else { return true };
        let can_hold_together = (oldest.share.limit() as usize).min(self.max_heads);
        self.heads.len() < can_hold_together.max(self.max_heads - self.vacancies)
    }

    /// The oldest parked waiter, if it may become a head.
    fn next_head(&self) -> Option<u64> {
        let (&number, _) = self.parked.first_key_value()?;
        if self.has_room() { Some(number) } else { None }
    }

    /// Promotes and wakes parked waiters while they may become heads.
    fn admit(&mut self) {
        while let Some(number) = self.next_head() {
            self.promote(number);
            self.get(number).wakeups.turn.notify_one();
        }
        if self.parked.is_empty() && self.heads.len() <= MAX_ENTRIES {
            self.vacancies = 0;
        }
        self.check_invariants();
    }

    fn promote(&mut self, number: u64) {
        let mut waiter = self.parked.remove(&number).expect("BUG: only a parked waiter can be promoted");
        waiter.is_answered = false;
        self.heads.insert(number, waiter);
    }

    fn get(&self, number: u64) -> &Waiter {
        let waiter = self.heads.get(&number).or_else(|| self.parked.get(&number));
        waiter.expect("BUG: a waiter must be in its queue until it leaves")
    }

    fn get_mut(&mut self, number: u64) -> &mut Waiter {
        let waiter = self.heads.get_mut(&number).or_else(|| self.parked.get_mut(&number));
        waiter.expect("BUG: a waiter must be in its queue until it leaves")
    }

    fn check_invariants(&self) {
        debug_assert!(self.next_head().is_none(), "a waiter is parked although it could be a head");
        if let Some(parked) = self.parked.keys().next() {
            debug_assert!(self.heads.keys().next_back() < Some(parked), "a head is newer than a parked waiter");
        }
    }
}
