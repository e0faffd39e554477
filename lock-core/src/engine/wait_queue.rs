//! [`WaitQueues`]: the waiters of this process, one queue per name.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::local_turn::LocalTurn;
use crate::contract::{Claim, Contention, PollInterval, Session};
use crate::internal::is_server_full;
use crate::sync::locked;
use crate::types::{Clock, Error, HeldBy, LockName, Moment, Share, Space, WaitStyle};

/// Where an acquire waits, as determined by its first refusal or by the existing local queue that it joins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitMode {
    /// In the store's queue, where an entry needs no requests.
    Store,
    /// In the store's queue, with an entry that its requests keep alive. To bound these, only the first 64 waiters of
    /// this process have one.
    LeasedEntry,
    /// In this process, because the store has no queue. Only the first waiter sends requests.
    Local,
}

impl WaitMode {
    pub(super) fn choose(style: WaitStyle, held: &Contention) -> WaitMode {
        match style {
            _ if held.has_leased_entry => WaitMode::LeasedEntry,
            WaitStyle::Queued => WaitMode::Store,
            _ => WaitMode::Local,
        }
    }

    /// The number of this process's waiters per name that send requests; `None` if all do.
    fn heads(self) -> Option<usize> {
        match self {
            WaitMode::Store => None,
            WaitMode::LeasedEntry => Some(64),
            WaitMode::Local => Some(1),
        }
    }
}

/// The waiters of this process. Only the heads of a queue send requests; the others wait here, in order.
#[derive(Default)]
pub(crate) struct WaitQueues(Mutex<HashMap<(Space, LockName), WaitQueue>>);

#[derive(Default)]
struct WaitQueue {
    waiters: VecDeque<Arc<Waiter>>,
    heads: usize,
    /// In [`WaitMode::Local`], former waiters that still hold the name. No request is needed while one of them
    /// conflicts.
    holders: Vec<(Claim, Session)>,
    /// Present in [`WaitMode::Local`].
    turn: Option<LocalTurn>,
    /// The obstacle in the store's last refusal, and the head that was refused.
    last_refusal: Option<(HeldBy, HeldBy)>,
    /// When the head's requests began to fail, and the last error.
    outage: Option<(Moment, Error)>,
}

struct Waiter {
    is_head: AtomicBool,
    wakeup: Notify,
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
    pub(super) fn join_existing(self: &Arc<Self>, name: &LockName, share: Share) -> Option<Ticket> {
        let mut queues = Some(locked(&self.0)).filter(|queues| !queues.is_empty())?;
        let key = (share.space(), name.clone());
        let waiter = queues.get_mut(&key)?.join();
        Some(Ticket { queues: self.clone(), key, share, waiter })
    }

    /// A ticket at the end of the queue for this share of `name`, if `mode` needs one.
    pub(super) fn join(self: &Arc<Self>, name: &LockName, share: Share, mode: WaitMode) -> Option<Ticket> {
        let (heads, key) = (mode.heads()?, (share.space(), name.clone()));
        let new =
            || WaitQueue { heads, turn: (mode == WaitMode::Local).then(LocalTurn::default), ..WaitQueue::default() };
        let waiter = locked(&self.0).entry(key.clone()).or_insert_with(new).join();
        Some(Ticket { queues: self.clone(), key, share, waiter })
    }

    /// Notes that `claim` is about to be released, which may end this process's turn.
    pub(super) fn note_release(&self, claim: &Claim, clock: &Clock) {
        let mut queues = locked(&self.0);
        // The deadline of a claim that was never granted is not over.
        if !queues.is_empty()
            && claim.deadline().is_over()
            && let Some(WaitQueue { turn: Some(turn), .. }) =
                queues.get_mut(&(claim.share().space(), claim.name().clone()))
        {
            turn.note_release(clock.now());
        }
    }

    /// Wakes the head of the queue after a local holder has released or downgraded its lease.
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
    fn join(&mut self) -> Arc<Waiter> {
        let is_head = AtomicBool::new(self.waiters.len() < self.heads);
        let waiter = Arc::new(Waiter { is_head, wakeup: Notify::new() });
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

    /// What keeps the claim of this ticket waiting: the local `holder`, the obstacle of a head, or that head itself.
    pub(super) fn obstacle(&self, claim: &Claim, holder: Option<&Claim>) -> HeldBy {
        let queues = locked(&self.queues.0);
        let Some(queue) = queues.get(&self.key) else { return HeldBy::default() };
        let mut by = match (holder, &queue.last_refusal) {
            (Some(holder), _) => describe(holder),
            // Shared holders that block a head with a smaller limit may have room for this claim.
            (None, Some((by, head))) if head.share.limit() < by.share.limit().min(self.share.limit()) => head.clone(),
            (None, Some((by, _))) => by.clone(),
            (None, None) if self.is_head() => HeldBy::default(),
            (None, None) => HeldBy { info: Some(claim.info().clone()), waiting: true, ..HeldBy::default() },
        };
        let position = queue.waiters.iter().position(|waiter| Arc::ptr_eq(waiter, &self.waiter));
        by.ahead = position.map(|position| position as u32 + 1);
        by
    }

    /// The end of the pause in which this process leaves the lock to others, if it is still ahead.
    pub(super) fn held_back_until(&self, now: Moment) -> Option<Moment> {
        locked(&self.queues.0).get(&self.key)?.turn.as_ref()?.held_back_until(now)
    }

    /// Notes that the store refused `claim`, the request of this ticket.
    pub(super) fn note_refusal(&self, claim: &Claim, held: &Contention, style: WaitStyle) {
        let mut queues = locked(&self.queues.0);
        let Some(queue) = queues.get_mut(&self.key) else { return };
        let head = HeldBy { waiting: true, ..describe(claim) };
        (queue.last_refusal, queue.outage) = (Some((held.by.clone(), head)), None);
        if let Some(turn) = &mut queue.turn {
            turn.note_answer(false);
            turn.expect_polls_every(match style {
                WaitStyle::Polled => held.poll_interval.unwrap_or(PollInterval::constant(held.retry_after)),
                _ => PollInterval::constant(Duration::ZERO),
            });
        }
    }

    /// Records a failed request, and returns when the failures began.
    pub(super) fn note_failure(&self, now: Moment, error: &Error) -> Moment {
        let mut queues = locked(&self.queues.0);
        let Some(queue) = queues.get_mut(&self.key) else { return now };
        let since = queue.outage.as_ref().filter(|(_, last)| !is_server_full(last)).map_or(now, |(since, _)| *since);
        queue.outage = Some((since, error.clone()));
        since
    }

    /// The error of the head's last request, if it failed.
    pub(super) fn failure(&self) -> Option<Error> {
        Some(locked(&self.queues.0).get(&self.key)?.outage.as_ref()?.1.clone())
    }

    pub(crate) fn is_head(&self) -> bool {
        self.waiter.is_head.load(Ordering::Acquire)
    }

    /// Notes that this waiter was served: `claim` holds its share on `session`.
    pub(crate) fn grant_to(self, claim: &Claim, session: &Session) {
        if let Some(queue) = locked(&self.queues.0).get_mut(&self.key) {
            (queue.last_refusal, queue.outage) = (None, None);
            let Some(turn) = &mut queue.turn else { return };
            turn.note_answer(true);
            queue.holders.retain(|(claim, _)| !claim.deadline().is_over());
            queue.holders.push((claim.clone(), session.clone()));
        }
    }
}

fn describe(claim: &Claim) -> HeldBy {
    let mut by = HeldBy::holder(claim.holder());
    by.info = Some(claim.info().clone());
    by.share = claim.share();
    by
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut queues = locked(&self.queues.0);
        let Some(queue) = queues.get_mut(&self.key) else { return };
        if let Some(at) = queue.waiters.iter().position(|waiter| Arc::ptr_eq(waiter, &self.waiter)) {
            queue.waiters.remove(at);
        }
        if queue.waiters.is_empty() {
            queues.remove(&self.key);
        } else if let Some(head) = queue.waiters.get(queue.heads - 1)
            && !head.is_head.swap(true, Ordering::AcqRel)
        {
            head.wakeup.notify_one();
        }
    }
}
