//! [`WaitQueues`]: the waiters of this process, one queue per name.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::admission::{Admission, ClaimChange, Waiter};
use super::handover::Handover;
use super::local_turn::LocalTurn;
use super::request::AcquireRequest;
use crate::contract::{Claim, Contention, PollInterval, Session};
use crate::internal::{Denials, is_denial, is_server_full};
use crate::sync::locked;
use crate::types::{Clock, Error, HeldBy, LockName, Moment, Result, Share, Space, WaitStyle};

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

    /// The number of this process's waiters per name that send requests, unless the name is overloaded.
    fn max_heads(self) -> usize {
        match self {
            WaitMode::Store => usize::MAX,
            WaitMode::LeasedEntry => 64,
            WaitMode::Local => 1,
        }
    }
}

/// The waiters of this process. Only the heads of a queue send requests; the others wait here.
///
/// A queue exists from the first refusal of a name until its last waiter leaves.
#[derive(Default)]
pub(crate) struct WaitQueues(Mutex<HashMap<(Space, LockName), WaitQueue>>);

struct WaitQueue {
    mode: WaitMode,
    waiters: Admission,
    /// In [`WaitMode::Local`], former waiters that still hold the name. No request is needed while one of them
    /// conflicts.
    holders: Vec<(Claim, Session)>,
    /// Present in [`WaitMode::Local`].
    turn: Option<LocalTurn>,
    /// The obstacle in the store's last refusal, and the head that was refused.
    last_refusal: Option<(HeldBy, HeldBy)>,
    /// When the head's requests began to fail, and the last error.
    outage: Option<(Moment, Error)>,
    denials: Denials,
}

/// A waiter's membership of a queue. Its owner must end it with [`leave_served`](Ticket::leave_served) or
/// [`leave_unserved`](Ticket::leave_unserved), which admit the next waiter.
pub(super) struct Ticket {
    queues: Arc<WaitQueues>,
    key: (Space, LockName),
    share: Share,
    number: u64,
    wakeup: Arc<Notify>,
}

impl WaitQueues {
    /// A ticket at the end of the queue for the wanted name, if there is a queue.
    pub(super) fn join_existing(self: &Arc<Self>, wanted: &AcquireRequest, started: Moment) -> Option<Ticket> {
        let mut queues = locked(&self.0);
        if queues.is_empty() {
            return None;
        }
        let queue = queues.get_mut(&(wanted.share.space(), wanted.name.clone()))?;
        Some(self.enter(queue, wanted, started))
    }

    /// A ticket at the end of the queue for the wanted name. A new queue gets this `mode`.
    pub(super) fn join(self: &Arc<Self>, wanted: &AcquireRequest, started: Moment, mode: WaitMode) -> Ticket {
        let mut queues = locked(&self.0);
        let queue = queues.entry((wanted.share.space(), wanted.name.clone())).or_insert_with(|| WaitQueue::new(mode));
        self.enter(queue, wanted, started)
    }

    fn enter(self: &Arc<Self>, queue: &mut WaitQueue, wanted: &AcquireRequest, started: Moment) -> Ticket {
        let wakeup = Arc::new(Notify::new());
        let number = queue.waiters.join(Waiter::new(wanted.share, wanted.terms(), started, wakeup.clone()));
        let key = (wanted.share.space(), wanted.name.clone());
        Ticket { queues: self.clone(), key, share: wanted.share, number, wakeup }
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

    /// Notes that the caller of `claim` was cancelled after the grant, which may be a sign of overload.
    pub(crate) fn note_interruption(&self, claim: &Claim, now: Moment) {
        if let Some(queue) = locked(&self.0).get_mut(&(claim.share().space(), claim.name().clone())) {
            queue.waiters.note_interruption(now);
        }
    }

    /// Wakes the head of the queue after a local holder has released or downgraded its lease.
    pub(crate) fn wake_head(&self, name: &LockName, space: Space) {
        let queues = locked(&self.0);
        // Without a waiter there is nothing to look up, and no name to copy.
        if !queues.is_empty()
            && let Some(queue) = queues.get(&(space, name.clone()))
            // Such a store notifies the right waiter itself.
            && queue.mode != WaitMode::Store
        {
            queue.waiters.wake_first_head();
        }
    }
}

impl WaitQueue {
    fn new(mode: WaitMode) -> WaitQueue {
        WaitQueue {
            mode,
            waiters: Admission::new(mode.max_heads()),
            holders: Vec::new(),
            turn: (mode == WaitMode::Local).then(LocalTurn::default),
            last_refusal: None,
            outage: None,
            denials: Denials::default(),
        }
    }

    fn forget_failures(&mut self) {
        self.outage = None;
        self.denials = Denials::default();
    }
}

impl Ticket {
    /// Completes when this waiter is promoted or demoted, or the head is woken.
    pub(super) async fn woken(&self) {
        self.wakeup.notified().await;
    }

    /// Runs `action` on this ticket's queue, and removes the queue if that leaves it empty.
    fn with_queue<T>(&self, action: impl FnOnce(&mut WaitQueue) -> T) -> T {
        let mut queues = locked(&self.queues.0);
        let queue = queues.get_mut(&self.key).expect("BUG: a queue must exist while it has a ticket");
        let result = action(queue);
        if queue.waiters.is_empty() {
            queues.remove(&self.key);
        }
        result
    }

    /// A holder that this queue served and that still keeps this waiter out, by the limits of their
    /// [shares](Share::limit).
    pub(super) fn local_holder(&self) -> Option<(Claim, Session)> {
        self.with_queue(|queue| {
            queue.holders.retain(|(claim, session)| !claim.deadline().is_over() && session.is_valid());
            let limits = queue.holders.iter().map(|(claim, _)| claim.share().limit());
            let limit = limits.fold(self.share.limit(), u32::min);
            if queue.holders.len() >= limit as usize { queue.holders.first().cloned() } else { None }
        })
    }

    /// What keeps the claim of this ticket waiting: the local `holder`, the obstacle of a head, or that head itself.
    pub(super) fn obstacle(&self, claim: &Claim, holder: Option<&Claim>) -> HeldBy {
        self.with_queue(|queue| {
            let mut by = match (holder, &queue.last_refusal) {
                (Some(holder), _) => describe(holder),
                // Shared holders that block a head with a smaller limit may have room for this claim.
                (None, Some((by, head))) if head.share.limit() < by.share.limit().min(self.share.limit()) => {
                    head.clone()
                }
                (None, Some((by, _))) => by.clone(),
                (None, None) if queue.waiters.is_head(self.number) => HeldBy::default(),
                (None, None) => HeldBy { info: Some(claim.info().clone()), waiting: true, ..HeldBy::default() },
            };
            by.ahead = Some(queue.waiters.ahead_of(self.number) as u32 + 1);
            by
        })
    }

    /// The end of the pause in which this process leaves the lock to others, if it is still ahead.
    pub(super) fn held_back_until(&self, now: Moment) -> Option<Moment> {
        self.with_queue(|queue| queue.turn.as_ref()?.held_back_until(now))
    }

    /// Notes that the store refused `claim`, the request of this ticket.
    pub(super) fn note_refusal(&self, claim: &Claim, held: &Contention, style: WaitStyle) {
        let head = HeldBy { waiting: true, ..describe(claim) };
        self.with_queue(|queue| {
            queue.last_refusal = Some((held.by.clone(), head));
            queue.forget_failures();
            // A store that combines two others can have both kinds of entry.
            if queue.mode == WaitMode::Store && held.has_leased_entry {
                queue.mode = WaitMode::LeasedEntry;
                queue.waiters.limit_heads(queue.mode.max_heads());
            }
            if let Some(turn) = &mut queue.turn {
                turn.note_answer(false);
                turn.expect_polls_every(match style {
                    WaitStyle::Polled => held.poll_interval.unwrap_or(PollInterval::constant(held.retry_after)),
                    _ => PollInterval::constant(Duration::ZERO),
                });
            }
        });
    }

    /// Records a failed request, and returns when the failures began.
    pub(super) fn note_failure(&self, now: Moment, error: &Error) -> Moment {
        self.with_queue(|queue| {
            let since = match &queue.outage {
                Some((since, last)) if !is_server_full(last) && !is_denial(last) => *since,
                _ => now,
            };
            queue.outage = Some((since, error.clone()));
            since
        })
    }

    /// Fails if the heads of this queue have been refused access for too long.
    pub(super) fn check_denials(&self, error: &Error) -> Result<()> {
        self.with_queue(|queue| queue.denials.note(error))
    }

    /// The error of the head's last request, if it failed.
    pub(super) fn failure(&self) -> Option<Error> {
        self.with_queue(|queue| queue.outage.as_ref().map(|(_, error)| error.clone()))
    }

    /// True if earlier waiters of this process may have sent requests on behalf of this one.
    pub(super) fn takes_turns(&self) -> bool {
        self.with_queue(|queue| queue.mode != WaitMode::Store)
    }

    pub(super) fn is_head(&self) -> bool {
        self.with_queue(|queue| queue.waiters.is_head(self.number))
    }

    /// Returns what has happened to this waiter's claim since the last call.
    pub(super) fn take_change(&self) -> ClaimChange {
        self.with_queue(|queue| queue.waiters.take_change(self.number))
    }

    /// Leaves the queue because `claim` holds its share on `session`. Returns an inherited claim to withdraw.
    pub(super) fn leave_served(self, claim: &Claim, session: &Session, now: Moment) -> Option<Handover> {
        self.with_queue(|queue| {
            queue.last_refusal = None;
            queue.forget_failures();
            if let Some(turn) = &mut queue.turn {
                turn.note_answer(true);
                queue.holders.retain(|(claim, _)| !claim.deadline().is_over());
                queue.holders.push((claim.clone(), session.clone()));
            }
            queue.waiters.remove_served(self.number, now)
        })
    }

    /// Leaves the queue without the lock, and offers its `own` claim to the others. Returns the claims to withdraw.
    pub(super) fn leave_unserved(self, own: Option<Handover>, now: Moment) -> Vec<Handover> {
        self.with_queue(|queue| queue.waiters.remove_unserved(self.number, own, now))
    }
}

fn describe(claim: &Claim) -> HeldBy {
    let mut by = HeldBy::holder(claim.holder());
    by.info = Some(claim.info().clone());
    by.share = claim.share();
    by
}
