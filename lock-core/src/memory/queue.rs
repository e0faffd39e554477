//! [`Queue`]: the holders and waiters of one name.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::contract::{Claim, PassedLease};
use crate::types::sync::locked;
use crate::types::{HeldBy, Holder, HolderInfo, Moment, Share};

/// The holders and waiters of one name, in arrival order.
///
/// An entry is granted if the number of entries ahead is below the smallest limit among its share and theirs. A
/// name therefore never has more holders than their smallest limit: all other holders were ahead of the newest
/// one, and entries ahead can only leave.
#[derive(Default)]
pub(super) struct Queue {
    entries: Vec<Entry>,
    /// In a store without a queue: the exclusive claim that waits for shared holders to leave.
    mark: Option<Box<Mark>>,
}

/// The first waiter's wish to be passed the lock.
pub(super) struct Ask {
    pub(super) number: u64,
    pub(super) ttl: Duration,
    until: Moment,
}

/// A lease that a release has granted to the first waiter.
pub(super) struct Pass {
    pub(super) ask: Ask,
    pub(super) token: u64,
    pub(super) wakeup: Arc<Wakeup>,
}

/// A waiting exclusive claim's mark. While it lasts, no new shared lease is granted, so that overlapping shared
/// holders cannot starve the claim. It applies even while the name is free, since shared claims would otherwise
/// always win.
struct Mark {
    holder: Holder,
    info: Arc<HolderInfo>,
    share: Share,
    until: Moment,
}

/// A notification for a waiting claim.
#[derive(Default)]
pub(super) struct Wakeup {
    pub(super) notify: Notify,
    pub(super) is_evicted: AtomicBool,
    /// Its last request as the first waiter.
    ask: Mutex<Option<Ask>>,
    /// The last lease that was passed to it.
    pub(super) passed: Mutex<Option<PassedLease>>,
}

pub(super) struct Entry {
    pub(super) holder: Holder,
    pub(super) info: Arc<HolderInfo>,
    pub(super) share: Share,
    /// The token; `None` for an entry that waits.
    pub(super) token: Option<u64>,
    /// The published value.
    pub(super) value: Option<Arc<[u8]>>,
    pub(super) since: Moment,
    pub(super) until: LeaseEnd,
    /// True for a placeholder that only keeps the name blocked.
    pub(super) vacant: bool,
    /// Wakes an entry that waits.
    wakeup: Option<Arc<Wakeup>>,
}

/// A request, with the expiry of its entry.
pub(super) struct Request<'a> {
    pub(super) claim: &'a Claim,
    pub(super) now: Moment,
    pub(super) until: LeaseEnd,
}

#[derive(Clone, Copy)]
pub(super) enum LeaseEnd {
    Moment(Moment),
    Session(u64),
}

impl Queue {
    /// Grants the claim its share if it already holds it or is admissible. Returns the token.
    pub(super) fn grant(&mut self, request: &Request<'_>, last_token: &mut u64) -> Option<u64> {
        let at = self.position(request.claim.holder());
        if let Some(entry) = at.map(|at| &mut self.entries[at]).filter(|entry| entry.token.is_some()) {
            // A holder that has downgraded cannot resume its exclusive lease.
            if request.claim.share().is_exclusive() && !entry.share.is_exclusive() {
                return None;
            }
            entry.extend(request);
            return entry.token;
        }
        if !self.admits(at.unwrap_or(self.entries.len()), request.claim.share()) || self.is_reserved(request) {
            return None;
        }
        self.mark.take_if(|mark| mark.holder == request.claim.holder());
        let at = self.enter(request);
        *last_token += 1;
        let entry = &mut self.entries[at];
        entry.token = Some(*last_token);
        entry.since = request.now;
        if request.claim.ask().is_some() {
            self.wake_first_waiter();
        }
        Some(*last_token)
    }

    /// Grants a free name to its first waiter, if that has just asked for it.
    pub(super) fn pass(&mut self, now: Moment, last_token: &mut u64) -> Option<Pass> {
        let first = self.entries.first_mut().filter(|first| first.token.is_none())?;
        let wakeup = first.wakeup.clone()?;
        let ask = locked(&wakeup.ask).take().filter(|ask| now < ask.until)?;
        *last_token += 1;
        first.token = Some(*last_token);
        first.since = now;
        first.until = LeaseEnd::Moment(now.after(ask.ttl));
        self.wake_first_waiter();
        Some(Pass { ask, token: *last_token, wakeup })
    }

    /// Wakes the waiter behind a new exclusive holder, so that it asks for the lock.
    fn wake_first_waiter(&self) {
        if let Some(wakeup) = self.entries.get(1).and_then(|entry| entry.wakeup.as_ref()) {
            wakeup.notify.notify_one();
        }
    }

    /// True if a waiting claim's mark keeps this one out.
    fn is_reserved(&self, request: &Request<'_>) -> bool {
        let is_kept = |mark: &Mark| mark.holder != request.claim.holder() && mark.until > request.now;
        !request.claim.share().is_exclusive() && self.mark.as_deref().is_some_and(is_kept)
    }

    /// Leaves a mark for a waiting exclusive claim that shared holders block, unless there is one already.
    pub(super) fn mark(&mut self, request: &Request<'_>, until: Moment) {
        let claim = request.claim;
        let is_free = self.mark.as_ref().is_none_or(|mark| mark.until <= request.now);
        let is_shared = self.entries.iter().any(|entry| !entry.share.is_exclusive());
        let is_own = self.mark.as_ref().is_some_and(|mark| mark.holder == claim.holder());
        if claim.leaves_mark() && claim.share().is_exclusive() && (is_own || is_free && is_shared) {
            self.mark =
                Some(Box::new(Mark { holder: claim.holder(), info: claim.shared_info(), share: claim.share(), until }));
        }
    }

    /// Extends the claim's queue entry, or adds one if the claim queues. `wakeup` fires when it can be granted.
    /// Returns the number of entries ahead.
    pub(super) fn enqueue(&mut self, request: &Request<'_>, wakeup: &Arc<Wakeup>) -> Option<usize> {
        // A refused request must not extend a shared lease of its holder.
        let entry = self.position(request.claim.holder()).map(|at| &self.entries[at]);
        if entry.map_or(!request.claim.queues(), |entry| entry.token.is_some()) {
            return None;
        }
        let at = self.enter(request);
        self.entries[at].wakeup.get_or_insert_with(|| wakeup.clone());
        let claim = request.claim;
        let is_first = at == 1 && self.entries[0].token.is_some();
        if is_first && let Some(number) = claim.ask() {
            let until = request.now.after(PassedLease::ASK_TTL);
            *locked(&wakeup.ask) = Some(Ask { number, ttl: claim.ttl(), until });
        }
        Some(at)
    }

    /// The index of the claim's entry, which is made or extended.
    fn enter(&mut self, request: &Request<'_>) -> usize {
        if let Some(at) = self.position(request.claim.holder()) {
            self.entries[at].extend(request);
            return at;
        }
        // Most names have one holder and no waiters.
        self.entries.reserve_exact(usize::from(self.entries.is_empty()));
        self.entries.push(Entry {
            holder: request.claim.holder(),
            info: request.claim.shared_info(),
            share: request.claim.share(),
            token: None,
            value: request.claim.value(),
            since: request.now,
            until: request.until,
            vacant: false,
            wakeup: None,
        });
        self.entries.len() - 1
    }

    /// The limit rule, for an entry with this share behind the first `ahead` ones.
    fn admits(&self, ahead: usize, share: Share) -> bool {
        let limit = self.entries[..ahead].iter().map(|entry| entry.share.limit()).fold(share.limit(), u32::min);
        ahead < limit as usize
    }

    /// Converts the share held under `token`, and returns the resulting token. Returns `None` if other holders
    /// conflict, or the claim does not hold the name under that token.
    pub(super) fn convert(&mut self, claim: &Claim, token: u64, to: Share, last_token: &mut u64) -> Option<u64> {
        let at = self.position(claim.holder())?;
        let holders = self.holders().count();
        let entry = self.entries.get_mut(at).filter(|entry| entry.token.is_some() && !entry.vacant)?;
        if to.is_exclusive() != entry.share.is_exclusive() && entry.token != Some(token) {
            return None;
        }
        if to.is_exclusive() && !entry.share.is_exclusive() {
            if at > 0 || holders > 1 {
                return None;
            }
            // The readers that left may have had greater tokens.
            *last_token += 1;
            entry.token = Some(*last_token);
        }
        entry.share = to;
        entry.token
    }

    /// True if the claim's holder has acquired the name again since this claim was granted.
    pub(super) fn has_newer_lease(&self, claim: &Claim) -> bool {
        let held = self.position(claim.holder()).and_then(|at| self.entries[at].token);
        held.zip(claim.token()).is_some_and(|(held, own)| held > own)
    }

    /// The entry of a claim that holds the name.
    pub(super) fn held_mut(&mut self, claim: &Claim) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.holder == claim.holder() && entry.token.is_some())
    }

    /// Removes this holder's entry. If it held the name, the name stays blocked until `lingers`.
    pub(super) fn leave(&mut self, holder: Holder, lingers: Option<Moment>) -> Option<Entry> {
        self.mark.take_if(|mark| mark.holder == holder);
        let at = self.position(holder)?;
        let left = self.entries.remove(at);
        // A waiter has no token, and leaves nothing behind.
        if let Some(until) = lingers
            && left.token.is_some()
        {
            self.entries.insert(at, left.vacated(until));
        }
        Some(left)
    }

    /// Removes the entry of this holder if it still waits, and makes its next request fail.
    pub(super) fn evict(&mut self, holder: Holder) -> Option<Entry> {
        let at = self.position(holder).filter(|at| self.entries[*at].token.is_none())?;
        let left = self.entries.remove(at);
        if let Some(wakeup) = &left.wakeup {
            wakeup.is_evicted.store(true, Ordering::Release);
            wakeup.notify.notify_one();
        }
        Some(left)
    }

    /// What refused the claim: a holder if the holders leave no room, or else the waiter ahead with the smallest limit.
    pub(super) fn obstacle(&self, claim: &Claim) -> Option<&Entry> {
        let limit = self.holders().map(|entry| entry.share.limit()).fold(claim.share().limit(), u32::min);
        if self.holders().count() >= limit as usize {
            return self.holders().next();
        }
        let ahead = self.entries.iter().take_while(|entry| entry.holder != claim.holder());
        ahead.filter(|entry| entry.token.is_none()).min_by_key(|entry| entry.share.limit())
    }

    /// The waiter that has left a mark.
    pub(super) fn marked_by(&self, now: Moment) -> Option<HeldBy> {
        let mark = self.mark.as_deref()?;
        let info = Some(HolderInfo::clone(&mark.info));
        let remaining = Some(mark.until.since(now));
        Some(HeldBy { info, remaining, share: mark.share, waiting: true, ..HeldBy::holder(mark.holder) })
    }

    /// The holders, and the entries that only keep the name blocked.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.token.is_some())
    }

    /// The entries that wait, each with the number of those ahead.
    pub(super) fn waiters(&self) -> impl Iterator<Item = (usize, &Entry)> {
        self.entries.iter().enumerate().filter(|(_, entry)| entry.token.is_none())
    }

    /// Wakes the waiters that can be granted now. It stops at the first that cannot, since the smallest limit
    /// only decreases along the queue.
    pub(super) fn wake_admitted(&self) {
        let mut limit = u32::MAX;
        let admitted = self.entries.iter().enumerate().take_while(|(ahead, entry)| {
            limit = limit.min(entry.share.limit());
            *ahead < limit as usize
        });
        let waiting = admitted.filter(|(_, entry)| entry.token.is_none());
        waiting.filter_map(|(_, entry)| entry.wakeup.as_ref()).for_each(|wakeup| wakeup.notify.notify_one());
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, Entry> {
        self.entries.iter()
    }

    pub(super) fn retain(&mut self, keeps: impl FnMut(&Entry) -> bool) {
        self.entries.retain(keeps);
    }

    /// True if the queue has no entry and no live mark at `now`.
    pub(super) fn is_over(&self, now: Moment) -> bool {
        self.entries.is_empty() && !self.has_mark(now)
    }

    pub(super) fn has_mark(&self, now: Moment) -> bool {
        self.mark.as_ref().is_some_and(|mark| mark.until > now)
    }

    fn position(&self, holder: Holder) -> Option<usize> {
        self.entries.iter().position(|entry| entry.holder == holder)
    }
}

impl Entry {
    /// Applies a further request of its holder.
    fn extend(&mut self, request: &Request<'_>) {
        // During a move, a holder asks with one claim after another. A late request of an earlier one would put this
        // entry on that claim's session, which can end while the guard relies on its own.
        let is_late = request.claim.is_settled();
        if is_late && matches!(request.until, LeaseEnd::Session(_)) {
            return;
        }
        self.until = request.until;
    }

    /// A placeholder that blocks the name until `until`, after this holder has left.
    fn vacated(&self, until: Moment) -> Entry {
        Entry {
            holder: Holder::fresh(),
            info: self.info.clone(),
            value: None,
            until: LeaseEnd::Moment(until),
            vacant: true,
            wakeup: None,
            ..*self
        }
    }
}

impl LeaseEnd {
    pub(super) fn is_session(self, id: u64) -> bool {
        matches!(self, LeaseEnd::Session(other) if other == id)
    }
}
