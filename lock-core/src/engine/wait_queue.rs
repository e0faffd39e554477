//! [`WaitQueues`]: the waiters of this process, one queue per name.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::baton::{Baton, BatonSlot};
use super::local_turn::LocalTurn;
use crate::contract::{Claim, LockStore, PollInterval, ReleaseOutcome, Session, StoreCall};
use crate::sync::locked;
use crate::types::{Clock, Error, HeldBy, LockName, Moment, Share, Space};

/// The number of waiters per name that may have a leased entry in the store's queue. Each costs a request per second.
const MAX_LEASED_ENTRIES: usize = 64;

/// The waiters of this process. Only the heads of a queue send requests and wait at the store; the others wait
/// here, in order.
///
/// If the store has no queue, there is one head. If its queue has leased entries, there are
/// [`MAX_LEASED_ENTRIES`]. Waiters in other store queues cost nothing while they wait, and take no ticket.
#[derive(Default)]
pub(crate) struct WaitQueues(Mutex<HashMap<(Space, LockName), WaitQueue>>);

#[derive(Default)]
struct WaitQueue {
    waiters: VecDeque<Arc<Waiter>>,
    /// The store orders the heads, so this queue neither tracks holders nor passes leases on.
    store_orders: bool,
    /// The waiters of this queue that were granted the name and still hold it: while one of them is
    /// in the way, no request is needed.
    holders: Vec<(Claim, Session)>,
    stint: LocalTurn,
    /// The holder in the store's last answer to the head.
    last_seen: Option<HeldBy>,
    /// Since when the head's requests have failed, and the last error.
    outage: Option<(Moment, Error)>,
}

struct Waiter {
    share: Share,
    has_value: bool,
    is_head: AtomicBool,
    wakeup: Notify,
    /// The lease that it is offered.
    baton: BatonSlot,
}

/// A place in a queue. When it is dropped, the next waiter becomes the head.
pub(crate) struct Ticket {
    queues: Arc<WaitQueues>,
    key: (Space, LockName),
    share: Share,
    waiter: Arc<Waiter>,
}

impl WaitQueues {
    /// A ticket at the end of the queue for this share of `name`, if there is a queue.
    pub(crate) fn join_existing(self: &Arc<Self>, name: &LockName, share: Share, has_value: bool) -> Option<Ticket> {
        let mut queues = Some(locked(&self.0)).filter(|queues| !queues.is_empty())?;
        let key = (share.space(), name.clone());
        let waiter = queues.get_mut(&key)?.join(share, has_value);
        Some(Ticket { queues: self.clone(), key, share, waiter })
    }

    /// A ticket at the end of the queue for this share of `name`.
    pub(crate) fn join(self: &Arc<Self>, name: &LockName, share: Share, has_value: bool, store_orders: bool) -> Ticket {
        let key = (share.space(), name.clone());
        let new = || WaitQueue { store_orders, ..WaitQueue::default() };
        let waiter = locked(&self.0).entry(key.clone()).or_insert_with(new).join(share, has_value);
        Ticket { queues: self.clone(), key, share, waiter }
    }

    /// The release of `claim` by the next waiter of this process, who takes the lock over in one step;
    /// `None` if the holder has to release it.
    pub(super) fn pass_on(
        self: &Arc<Self>,
        claim: &Claim,
        store: &Arc<dyn LockStore>,
        clock: &Clock,
    ) -> Option<StoreCall<ReleaseOutcome>> {
        let mut queues = locked(&self.0);
        // Without a waiter there is nothing to look up, and no name to copy. A claim that was never granted
        // has nothing to pass on.
        if queues.is_empty() || !claim.deadline().is_over() {
            return None;
        }
        let queue =
            queues.get_mut(&(claim.share().space(), claim.name().clone())).filter(|queue| !queue.store_orders)?;
        let next = queue.waiters.front()?;
        // Also for a store that cannot do it: its waiters hold back too.
        let goes_on = queue.stint.goes_on(clock.now());
        // Who observes a value has to hear of a release, and a handover writes none.
        let is_plain = [claim.share(), next.share] == [Share::Lock; 2] && claim.value().is_none() && !next.has_value;
        if !goes_on || !is_plain || store.hand_over().is_none() {
            return None;
        }
        let (transfer, next) = (next.baton.offer(claim), next.clone());
        next.wakeup.notify_one();
        let (queues, store, claim) = (self.clone(), store.clone(), claim.clone());
        Some(Box::pin(async move {
            match transfer.outcome(&next.baton).await {
                Some(released) => released,
                None => {
                    let released = store.release(&claim, Duration::ZERO).await;
                    queues.wake_head(claim.name(), claim.share().space());
                    released
                }
            }
        }))
    }

    /// Wakes the head of the queue, since a holder of this process gave up its lease, or a part of
    /// it.
    pub(crate) fn wake_head(&self, name: &LockName, space: Space) {
        let queues = locked(&self.0);
        // Without a waiter there is nothing to look up, and no name to copy.
        if !queues.is_empty()
            && let Some(head) = queues.get(&(space, name.clone())).and_then(|queue| queue.waiters.front())
        {
            head.wakeup.notify_one();
        }
    }
}

impl WaitQueue {
    fn heads(&self) -> usize {
        if self.store_orders { MAX_LEASED_ENTRIES } else { 1 }
    }

    fn join(&mut self, share: Share, has_value: bool) -> Arc<Waiter> {
        let is_head = AtomicBool::new(self.waiters.len() < self.heads());
        let waiter = Arc::new(Waiter { share, has_value, is_head, wakeup: Notify::new(), baton: BatonSlot::default() });
        self.waiters.push_back(waiter.clone());
        waiter
    }
}

impl Ticket {
    /// Completes when this waiter becomes the head, or the head is woken.
    pub(crate) async fn woken(&self) {
        self.waiter.wakeup.notified().await;
    }

    /// A holder that this queue served and that still keeps this waiter out, by the limits of their
    /// [shares](Share::limit).
    pub(crate) fn local_holder(&self) -> Option<(Claim, Session)> {
        let mut queues = locked(&self.queues.0);
        let holders = &mut queues.get_mut(&self.key)?.holders;
        holders.retain(|(claim, session)| !claim.deadline().is_over() && session.is_valid());
        let limits = holders.iter().map(|(claim, _)| claim.share().limit());
        let limit = limits.fold(self.share.limit(), u32::min);
        let is_full = holders.len() >= limit as usize;
        holders.first().filter(|_| is_full).cloned()
    }

    /// `by`, with the number of those ahead of this ticket: the holder, and the earlier waiters of
    /// this process.
    pub(crate) fn ahead(&self, mut by: HeldBy) -> HeldBy {
        let queues = locked(&self.queues.0);
        let waiters = queues.get(&self.key).map(|queue| &queue.waiters);
        let position = waiters.and_then(|waiters| waiters.iter().position(|waiter| Arc::ptr_eq(waiter, &self.waiter)));
        by.ahead = position.map(|position| position as u32 + 1);
        by
    }

    /// The lease that a holder of this process gives up for this waiter.
    pub(super) fn take_baton(&self) -> Option<Baton> {
        self.waiter.baton.take()
    }

    /// The moment until which this process leaves the lock to others, if it is not over.
    pub(super) fn held_back_until(&self, now: Moment) -> Option<Moment> {
        locked(&self.queues.0).get(&self.key)?.stint.held_back_until(now)
    }

    /// Notes that the store refused a request of this queue, and how often others poll; zero if they
    /// are notified of a release.
    pub(super) fn note_refusal(&self, by: &HeldBy, poll_interval: PollInterval) {
        if let Some(queue) = locked(&self.queues.0).get_mut(&self.key) {
            (queue.last_seen, queue.outage) = (Some(by.clone()), None);
            queue.stint.note_answer(false);
            queue.stint.expect_polls_every(poll_interval);
        }
    }

    /// Notes that a request of this queue failed, and returns since when they have.
    pub(super) fn note_failure(&self, now: Moment, error: &Error) -> Moment {
        let mut queues = locked(&self.queues.0);
        let Some(queue) = queues.get_mut(&self.key) else { return now };
        let since = queue.outage.as_ref().map_or(now, |(since, _)| *since);
        queue.outage = Some((since, error.clone()));
        since
    }

    /// The error of the head's last request, if it failed.
    pub(super) fn failure(&self) -> Option<Error> {
        Some(locked(&self.queues.0).get(&self.key)?.outage.as_ref()?.1.clone())
    }

    /// The holder that the store last reported to the head.
    pub(super) fn last_seen(&self) -> Option<HeldBy> {
        locked(&self.queues.0).get(&self.key)?.last_seen.clone()
    }

    pub(crate) fn is_head(&self) -> bool {
        self.waiter.is_head.load(Ordering::Acquire)
    }

    /// Notes that this waiter was served: `claim` holds its share on `session`.
    pub(crate) fn grant_to(self, claim: &Claim, session: &Session) {
        if let Some(queue) = locked(&self.queues.0).get_mut(&self.key) {
            (queue.last_seen, queue.outage) = (None, None);
            if queue.store_orders {
                return;
            }
            queue.stint.note_answer(true);
            queue.holders.retain(|(claim, _)| !claim.deadline().is_over());
            queue.holders.push((claim.clone(), session.clone()));
        }
    }
}

/// Description of a holder of this process.
pub(crate) fn held_by(claim: &Claim) -> HeldBy {
    let mut by = HeldBy::holder(claim.holder());
    by.info = Some(claim.info().clone());
    by.share = claim.share();
    by
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // Who waits no longer takes nothing over.
        self.waiter.baton.take().into_iter().for_each(Baton::decline);
        let mut queues = locked(&self.queues.0);
        let Some(queue) = queues.get_mut(&self.key) else { return };
        if let Some(at) = queue.waiters.iter().position(|waiter| Arc::ptr_eq(waiter, &self.waiter)) {
            queue.waiters.remove(at);
        }
        if queue.waiters.is_empty() {
            queues.remove(&self.key);
        } else if let Some(head) = queue.waiters.get(queue.heads() - 1)
            && !head.is_head.swap(true, Ordering::AcqRel)
        {
            head.wakeup.notify_one();
        }
    }
}
