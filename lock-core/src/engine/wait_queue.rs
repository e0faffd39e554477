//! [`WaitQueues`]: the waiters of this process, one queue per name.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::admission::{Admission, ClaimChange, Waiter};
use super::handover::Handover;
use super::local_turn::LocalTurn;
use super::request::AcquireRequest;
use super::wait_mode::WaitMode;
use crate::contract::{Claim, Contention, PollInterval, Session};
use crate::internal::{Denials, is_denial, is_server_full};
use crate::sync::locked;
use crate::types::{Clock, Error, HeldBy, LockName, Moment, Result, Share, Space, WaitStyle};

/// The waiters of this process. Only the heads of a queue send requests; the others wait here.
///
/// A queue exists from the first refusal of a name until its last waiter leaves.
#[derive(Default)]
pub(crate) struct WaitQueues {
    by_name: Mutex<HashMap<Key, WaitQueue>>,
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    space: Space,
    name: LockName,
}

struct WaitQueue {
    mode: WaitMode,
    waiters: Admission,
    /// In [`WaitMode::Local`], former waiters that still hold the name. No request is needed while one of them
    /// conflicts.
    holders: Vec<LocalHolder>,
    /// Present in [`WaitMode::Local`].
    turn: Option<LocalTurn>,
    /// Cleared when a waiter is served.
    last_refusal: Option<Refusal>,
    /// Cleared when the store grants or refuses a request, as are the `denials`.
    outage: Option<Outage>,
    denials: Denials,
}

/// A former waiter of this process that holds the name.
#[derive(Clone)]
pub(super) struct LocalHolder {
    pub(super) claim: Claim,
    pub(super) session: Session,
}

/// The store's refusal of a head's request.
struct Refusal {
    obstacle: HeldBy,
    head: HeldBy,
}

/// Consecutive failures of the heads' requests.
struct Outage {
    since: Moment,
    last_error: Error,
}

/// A waiter's membership of a queue. Its owner must end it with [`leave_served`](Ticket::leave_served) or
/// [`leave_unserved`](Ticket::leave_unserved), which admit the next waiter.
pub(super) struct Ticket {
    queues: Arc<WaitQueues>,
    key: Key,
    share: Share,
    number: u64,
    wakeup: Arc<Notify>,
}

impl Key {
    fn new(space: Space, name: &LockName) -> Key {
        Key { space, name: name.clone() }
    }

    fn of_request(wanted: &AcquireRequest) -> Key {
        Key::new(wanted.share.space(), &wanted.name)
    }

    fn of_claim(claim: &Claim) -> Key {
        Key::new(claim.share().space(), claim.name())
    }
}

impl WaitQueues {
    /// A ticket at the end of the queue for the wanted name, if there is a queue.
    pub(super) fn join_existing(self: &Arc<Self>, wanted: &AcquireRequest, started: Moment) -> Option<Ticket> {
        let mut queues = locked(&self.by_name);
        // Without a waiter there is nothing to look up, and no name to copy.
        if queues.is_empty() {
            return None;
        }
        let queue = queues.get_mut(&Key::of_request(wanted))?;
        Some(self.enter(queue, wanted, started))
    }

    /// A ticket at the end of the queue for the wanted name. A new queue gets this `mode`.
    pub(super) fn join(self: &Arc<Self>, wanted: &AcquireRequest, started: Moment, mode: WaitMode) -> Ticket {
        let mut queues = locked(&self.by_name);
        let queue = queues.entry(Key::of_request(wanted)).or_insert_with(|| WaitQueue::new(mode));
        self.enter(queue, wanted, started)
    }

    fn enter(self: &Arc<Self>, queue: &mut WaitQueue, wanted: &AcquireRequest, started: Moment) -> Ticket {
        let wakeup = Arc::new(Notify::new());
        let waiter = Waiter::new(wanted.share, wanted.terms(), started, wakeup.clone());
        let number = queue.waiters.join(waiter);
        Ticket { queues: self.clone(), key: Key::of_request(wanted), share: wanted.share, number, wakeup }
    }

    /// Notes that `claim` is about to be released, which may end this process's turn.
    pub(super) fn note_release(&self, claim: &Claim, clock: &Clock) {
        let mut queues = locked(&self.by_name);
        if queues.is_empty() {
            return;
        }
        // The deadline of a claim that was never granted is not over.
        if !claim.deadline().is_over() {
            return;
        }
        let Some(queue) = queues.get_mut(&Key::of_claim(claim)) else { return };
        if let Some(turn) = &mut queue.turn {
            turn.note_release(clock.now());
        }
    }

    /// Notes that the caller of `claim` was cancelled after the grant, which may be a sign of overload.
    pub(crate) fn note_interruption(&self, claim: &Claim, now: Moment) {
        let mut queues = locked(&self.by_name);
        if let Some(queue) = queues.get_mut(&Key::of_claim(claim)) {
            queue.waiters.note_interruption(now);
        }
    }

    /// Wakes the head of the queue after a local holder has released or downgraded its lease.
    pub(crate) fn wake_head(&self, name: &LockName, space: Space) {
        let queues = locked(&self.by_name);
        if queues.is_empty() {
            return;
        }
        let Some(queue) = queues.get(&Key::new(space, name)) else { return };
        // In that mode, the store notifies the right waiter itself.
        if queue.mode != WaitMode::Store {
            queue.waiters.wake_first_head();
        }
    }
}

impl WaitQueue {
    fn new(mode: WaitMode) -> WaitQueue {
        let turn = if mode == WaitMode::Local { Some(LocalTurn::default()) } else { None };
        WaitQueue {
            mode,
            waiters: Admission::new(mode.max_heads()),
            holders: Vec::new(),
            turn,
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

impl Refusal {
    /// What keeps a claim with this share waiting behind the refused head.
    fn obstacle_for(&self, share: Share) -> &HeldBy {
        // Shared holders that block a head with a smaller limit may have room for this claim.
        let limit_without_head = self.obstacle.share.limit().min(share.limit());
        if self.head.share.limit() < limit_without_head { &self.head } else { &self.obstacle }
    }
}

impl Ticket {
    /// Completes when this waiter is promoted or demoted, or the head is woken.
    pub(super) async fn woken(&self) {
        self.wakeup.notified().await;
    }

    /// Runs `action` on this ticket's queue, and removes the queue if that leaves it empty.
    fn with_queue<T>(&self, action: impl FnOnce(&mut WaitQueue) -> T) -> T {
        let mut queues = locked(&self.queues.by_name);
        let queue = queues.get_mut(&self.key).expect("BUG: a queue must exist while it has a ticket");
        let result = action(queue);
        if queue.waiters.is_empty() {
            queues.remove(&self.key);
        }
        result
    }

    /// A holder that this queue served and that still keeps this waiter out, by the limits of their
    /// [shares](Share::limit).
    pub(super) fn local_holder(&self) -> Option<LocalHolder> {
        self.with_queue(|queue| {
            queue.holders.retain(|holder| !holder.claim.deadline().is_over() && holder.session.is_valid());
            let mut limit = self.share.limit();
            for holder in &queue.holders {
                limit = limit.min(holder.claim.share().limit());
            }
            if queue.holders.len() < limit as usize {
                return None;
            }
            queue.holders.first().cloned()
        })
    }

    /// What keeps the claim of this ticket waiting: the local `holder`, the obstacle of a head, or that head itself.
    pub(super) fn obstacle(&self, claim: &Claim, holder: Option<&Claim>) -> HeldBy {
        self.with_queue(|queue| {
            let mut by = if let Some(holder) = holder {
                describe(holder)
            } else if let Some(refusal) = &queue.last_refusal {
                refusal.obstacle_for(self.share).clone()
            } else if queue.waiters.is_head(self.number) {
                HeldBy::default()
            } else {
                // The head has had no answer yet. It is a waiter of this process, so it has the same description.
                HeldBy { info: Some(claim.info().clone()), waiting: true, ..HeldBy::default() }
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
            queue.last_refusal = Some(Refusal { obstacle: held.by.clone(), head });
            queue.forget_failures();
            // A store that combines two others can have both kinds of entry.
            if queue.mode == WaitMode::Store && held.has_leased_entry {
                queue.mode = WaitMode::LeasedEntry;
                queue.waiters.limit_heads(queue.mode.max_heads());
            }
            if let Some(turn) = &mut queue.turn {
                turn.note_refusal();
                turn.expect_polls_every(poll_interval(style, held));
            }
        });
    }

    /// Records a failed request, and returns when the failures began.
    pub(super) fn note_failure(&self, now: Moment, error: &Error) -> Moment {
        self.with_queue(|queue| {
            let since = match &queue.outage {
                // A full server and a refusal of access show that the store was reachable, so the time starts again.
                Some(outage) if is_server_full(&outage.last_error) || is_denial(&outage.last_error) => now,
                Some(outage) => outage.since,
                None => now,
            };
            queue.outage = Some(Outage { since, last_error: error.clone() });
            since
        })
    }

    /// Fails if the heads of this queue have been refused access for too long.
    pub(super) fn check_denials(&self, error: &Error) -> Result<()> {
        self.with_queue(|queue| queue.denials.note(error))
    }

    /// The error of the head's last request, if it failed.
    pub(super) fn failure(&self) -> Option<Error> {
        self.with_queue(|queue| queue.outage.as_ref().map(|outage| outage.last_error.clone()))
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
                turn.note_grant();
                queue.holders.retain(|holder| !holder.claim.deadline().is_over());
                queue.holders.push(LocalHolder { claim: claim.clone(), session: session.clone() });
            }
            queue.waiters.remove_served(self.number, now)
        })
    }

    /// Leaves the queue without the lock, and offers its `own` claim to the others. Returns the claims to withdraw.
    pub(super) fn leave_unserved(self, own: Option<Handover>, now: Moment) -> Vec<Handover> {
        self.with_queue(|queue| queue.waiters.remove_unserved(self.number, own, now))
    }
}

/// How often the waiters of other processes poll; zero if they are notified of a release.
fn poll_interval(style: WaitStyle, held: &Contention) -> PollInterval {
    if style != WaitStyle::Polled {
        return PollInterval::constant(Duration::ZERO);
    }
    held.poll_interval.unwrap_or(PollInterval::constant(held.retry_after))
}

fn describe(claim: &Claim) -> HeldBy {
    let mut by = HeldBy::holder(claim.holder());
    by.info = Some(claim.info().clone());
    by.share = claim.share();
    by
}
