//! [`WaitQueues`]: the waiters of this process, one queue per name.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::admission::{Admission, Departure, Wakeups};
use super::handover::{Handover, Terms};
use super::local_turn::LocalTurn;
use super::wait_mode::WaitMode;
use crate::client::engine::request::AcquireRequest;
use crate::contract::{Claim, Contention, PollInterval, Session};
use crate::support::retry::Retry;
use crate::types::sync::locked;
use crate::types::{Clock, Error, HeldBy, Holder, LockName, Moment, Result, Share, Space, WaitStyle};

/// An empty table with room for more names than this is freed.
const MAX_IDLE_CAPACITY: usize = 1024;

/// The acquires of this process that are prepared to wait, from their arrival until they leave.
pub(crate) struct WaitQueues {
    clock: Clock,
    by_name: Mutex<HashMap<Key, Callers>>,
    /// The number of names with a [`WaitQueue`]. While it is zero, a release has nobody to tell.
    queued_names: AtomicUsize,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    space: Space,
    name: LockName,
}

impl Key {
    fn new(space: Space, name: &LockName) -> Key {
        Key { space, name: name.clone() }
    }
}

/// The callers for one name.
enum Callers {
    /// One caller during its first request. A free lock needs no more, and so allocates no queue.
    Alone {
        share: Share,
        terms: Option<Terms>,
        waker: Option<Waker>,
    },
    Queue(Box<WaitQueue>),
}

struct WaitQueue {
    /// `None` until the first refusal.
    mode: Option<WaitMode>,
    waiters: Admission,
    /// In [`WaitMode::Local`], former waiters that still hold the name. No request is needed while one of them
    /// conflicts.
    holders: Vec<LocalHolder>,
    /// Present in [`WaitMode::Local`].
    turn: Option<LocalTurn>,
    /// Cleared when a waiter is served.
    last_refusal: Option<Refusal>,
    /// Cleared when the store grants or refuses a request.
    outage: Option<Outage>,
    /// When a request was last granted or refused, or failed.
    last_answer: Option<Moment>,
    /// Parked waiters past their limit, which leave after the next answer.
    awaiting_answer: Vec<Arc<Wakeups>>,
    /// Wakes the call of `acquire_many` that is collecting permits, so that it repeats
    /// [`poll_blocked_by`](WaitQueues::poll_blocked_by). A semaphore's gate admits one such call at a time.
    collector: Option<Waker>,
}

/// A former waiter of this process that holds the name.
#[derive(Clone)]
pub(in crate::client::engine) struct LocalHolder {
    pub(in crate::client::engine) claim: Claim,
    pub(in crate::client::engine) session: Session,
}

/// The store's refusal of a head's request.
struct Refusal {
    obstacle: HeldBy,
    head: HeldBy,
}

/// Consecutive failures of the heads' requests.
struct Outage {
    /// The state of the head that failed last.
    retry: Retry,
    last_error: Error,
}

/// A waiter's membership of a queue. Its owner must end it with [`leave_if_alone`](Ticket::leave_if_alone) or
/// [`leave`](Ticket::leave), which admits the next waiter.
pub(in crate::client::engine) struct Ticket<'q> {
    queues: &'q WaitQueues,
    key: Key,
    share: Share,
    number: u64,
}

impl WaitQueues {
    pub(in crate::client::engine) fn new(clock: Clock) -> WaitQueues {
        WaitQueues { clock, by_name: Mutex::default(), queued_names: AtomicUsize::new(0) }
    }

    fn has_queues(&self) -> bool {
        self.queued_names.load(Ordering::SeqCst) > 0
    }

    /// A ticket at the end of the queue for the wanted name.
    pub(super) fn join(&self, wanted: &AcquireRequest) -> Ticket<'_> {
        let share = wanted.share;
        let terms = wanted.terms();
        let mut queues = locked(&self.by_name);
        let key = Key::new(share.space(), &wanted.name);
        let number = match queues.entry(key.clone()) {
            Entry::Occupied(callers) => callers.into_mut().queue(self).waiters.join(share, terms),
            Entry::Vacant(entry) => {
                entry.insert(Callers::Alone { share, terms, waker: None });
                0
            }
        };
        Ticket { queues: self, key, share, number }
    }

    /// True if a caller of this process waits for this name.
    pub(crate) fn has_waiters(&self, name: &LockName, space: Space) -> bool {
        locked(&self.by_name).contains_key(&Key::new(space, name))
    }

    /// Ready if a call of `acquire_many` must release the `held` permits that it has collected, and start again.
    ///
    /// Suppose that it has one of two permits, and its request for the second is parked behind a waiter with a limit of
    /// one. That waiter needs the first permit to be released, so both would wait for ever. A parked request is not
    /// sent, so no refusal from the store would reveal this.
    pub(crate) fn poll_blocked_by(&self, name: &LockName, held: u32, context: &Context<'_>) -> Poll<()> {
        if held == 0 {
            return Poll::Pending;
        }
        let mut queues = locked(&self.by_name);
        let Some(Callers::Queue(queue)) = queues.get_mut(&Key::new(Space::Permits, name)) else { return Poll::Pending };
        if queue.is_blocked_by(held) {
            return Poll::Ready(());
        }
        queue.collector = Some(context.waker().clone());
        Poll::Pending
    }

    /// Notes that `claim` is about to be released, which may end this process's turn.
    pub(in crate::client::engine) fn note_release(&self, claim: &Claim) {
        if !self.has_queues() {
            return;
        }
        let mut queues = locked(&self.by_name);
        // The deadline of a claim that was never granted is not over.
        if !claim.deadline().is_over() {
            return;
        }
        let Some(Callers::Queue(queue)) = queues.get_mut(&Key::new(claim.share().space(), claim.name())) else {
            return;
        };
        if let Some(turn) = &mut queue.turn {
            turn.note_release(self.clock.now());
        }
    }

    /// Wakes the head of the queue after a local holder has released or downgraded its lease.
    pub(crate) fn wake_head(&self, name: &LockName, space: Space) {
        if !self.has_queues() {
            return;
        }
        let mut queues = locked(&self.by_name);
        let Some(Callers::Queue(queue)) = queues.get_mut(&Key::new(space, name)) else { return };
        // Otherwise the store notifies the right waiter itself.
        if queue.takes_turns() {
            queue.waiters.wake_first_head();
        }
    }
}

impl Callers {
    /// Returns the queue, which begins with the caller that was alone.
    fn queue(&mut self, queues: &WaitQueues) -> &mut WaitQueue {
        match self {
            Callers::Queue(queue) => queue,
            Callers::Alone { share, terms, waker } => {
                queues.queued_names.fetch_add(1, Ordering::SeqCst);
                let mut waiters = Admission::new(queues.clock.clone());
                waiters.join(*share, terms.take());
                if let Some(waker) = waker.take() {
                    waker.wake();
                }
                let queue = WaitQueue {
                    mode: None,
                    waiters,
                    holders: Vec::new(),
                    turn: None,
                    last_refusal: None,
                    outage: None,
                    last_answer: None,
                    awaiting_answer: Vec::new(),
                    collector: None,
                };
                *self = Callers::Queue(Box::new(queue));
                self.queue(queues)
            }
        }
    }
}

impl WaitQueue {
    /// True if earlier waiters may have sent requests on behalf of later ones.
    fn takes_turns(&self) -> bool {
        matches!(self.mode, Some(WaitMode::LeasedEntry | WaitMode::Local))
    }

    /// True if this many permits keep out the only head, or a waiter in the store that the head may not overtake.
    fn is_blocked_by(&self, held: u32) -> bool {
        let Some(head) = self.waiters.sole_head_share() else { return false };
        if head.limit() <= held {
            return true;
        }
        self.last_refusal.as_ref().is_some_and(|refusal| refusal.obstacle.is_waiter_blocked_by(held))
    }

    fn wake_collector(&mut self) {
        if let Some(collector) = self.collector.take() {
            collector.wake();
        }
    }

    /// Notes the end of a request, with the `outage` if it failed.
    fn note_answer(&mut self, now: Moment, outage: Option<Outage>) {
        self.outage = outage;
        self.last_answer = Some(now);
        for wakeups in self.awaiting_answer.drain(..) {
            wakeups.turn.notify_one();
        }
    }

    fn set_mode(&mut self, mode: WaitMode) {
        self.mode = Some(mode);
        self.waiters.limit_heads(mode.max_heads());
        if mode == WaitMode::Local {
            self.turn = Some(LocalTurn::default());
        }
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

impl Ticket<'_> {
    /// True if the name had no other caller when this one arrived.
    pub(in crate::client::engine) fn arrived_alone(&self) -> bool {
        self.number == 0
    }

    /// Completes when a second caller has arrived.
    pub(in crate::client::engine) fn joined(&self) -> impl Future<Output = ()> {
        poll_fn(|context| match locked(&self.queues.by_name).get_mut(&self.key) {
            Some(Callers::Alone { waker, .. }) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        })
    }

    pub(in crate::client::engine) fn wakeups(&self) -> Arc<Wakeups> {
        self.with_queue(|queue| queue.waiters.wakeups(self.number))
    }

    /// Runs `action` on this ticket's queue, and removes the queue if that leaves it empty.
    fn with_queue<T>(&self, action: impl FnOnce(&mut WaitQueue) -> T) -> T {
        let mut queues = locked(&self.queues.by_name);
        let queue =
            queues.get_mut(&self.key).expect("BUG: a queue must exist while it has a ticket").queue(self.queues);
        let result = action(queue);
        if queue.waiters.is_empty() {
            self.queues.queued_names.fetch_sub(1, Ordering::SeqCst);
            remove_name(&mut queues, &self.key);
        }
        result
    }

    /// A holder that this queue served and that still keeps this waiter out, by the limits of their
    /// [shares](Share::limit).
    pub(in crate::client::engine) fn local_holder(&self) -> Option<LocalHolder> {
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
    pub(in crate::client::engine) fn obstacle(&self, claim: &Claim, holder: Option<&Claim>) -> HeldBy {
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
    pub(in crate::client::engine) fn held_back_until(&self, now: Moment) -> Option<Moment> {
        self.with_queue(|queue| queue.turn.as_ref()?.held_back_until(now))
    }

    /// Notes that the store refused `claim`, the request of this ticket.
    pub(in crate::client::engine) fn note_refusal(&self, claim: &Claim, held: &Contention, style: WaitStyle) {
        let head = HeldBy { waiting: true, ..describe(claim) };
        self.with_queue(|queue| {
            queue.last_refusal = Some(Refusal { obstacle: held.by.clone(), head });
            queue.note_answer(self.queues.clock.now(), None);
            // A store that combines two others can have both kinds of entry.
            if queue.mode.is_none() || (queue.mode == Some(WaitMode::Store) && held.has_leased_entry) {
                queue.set_mode(WaitMode::choose(style, held));
            }
            queue.waiters.note_refusal(self.number);
            queue.wake_collector();
            if let Some(turn) = &mut queue.turn {
                turn.note_refusal();
                turn.expect_polls_every(poll_interval(style, held));
            }
        });
    }

    /// Records a failed request, and returns the delay before the next one, or the error that ends the wait.
    pub(in crate::client::engine) fn retry_after(&self, error: &Error, retry: &mut Retry) -> Result<Duration> {
        self.with_queue(|queue| {
            // The store has answered an earlier head on this waiter's behalf. So a refusal of access may be temporary,
            // as during a password rotation, even at this waiter's first request.
            if queue.takes_turns() {
                *retry = retry.clone().had_access(true);
            }
            // The failures count from when an earlier head first saw them, or each waiter would add its own.
            let may_have_been_parked = queue.takes_turns() || !queue.waiters.is_answered(self.number);
            if may_have_been_parked && let Some(outage) = &queue.outage {
                retry.continue_from(&outage.retry);
            }
        });
        // Outside the lock, because it reports the retry.
        let delay = retry.next_delay(error);
        let outage = Outage { retry: retry.clone(), last_error: error.clone() };
        self.with_queue(|queue| queue.note_answer(self.queues.clock.now(), Some(outage)));
        delay
    }

    /// Asks to be woken by the first answer since `arrival`. Returns false if there has been one, or none is expected.
    pub(in crate::client::engine) fn wake_at_first_answer_since(&self, arrival: Moment) -> bool {
        self.with_queue(|queue| {
            let is_known = queue.outage.is_some() || queue.last_answer >= Some(arrival);
            if is_known || !queue.waiters.is_last_head_requesting() {
                return false;
            }
            queue.awaiting_answer.push(queue.waiters.wakeups(self.number));
            true
        })
    }

    /// The error of the head's last request, if it failed.
    pub(in crate::client::engine) fn failure(&self) -> Option<Error> {
        self.with_queue(|queue| queue.outage.as_ref().map(|outage| outage.last_error.clone()))
    }

    pub(in crate::client::engine) fn is_head(&self) -> bool {
        self.with_queue(|queue| queue.waiters.is_head(self.number))
    }

    /// True if this is the oldest waiter, and the next one could not continue its claim in the store's queue.
    pub(in crate::client::engine) fn lacks_heir(&self) -> bool {
        self.with_queue(|queue| queue.mode != Some(WaitMode::Local) && queue.waiters.lacks_heir(self.number))
    }

    pub(super) fn take_handovers(&self) -> Vec<Handover> {
        self.with_queue(|queue| queue.waiters.take_handovers(self.number))
    }

    pub(super) fn has_older_claimant(&self) -> bool {
        self.with_queue(|queue| queue.waiters.older_claimant(self.number).is_some())
    }

    pub(super) fn offer_grant(&self, grant: Handover) -> u64 {
        self.with_queue(|queue| queue.waiters.offer_grant(self.number, grant))
    }

    pub(super) fn take_back(&self, receiver: u64, holder: Holder) -> Option<Handover> {
        self.with_queue(|queue| queue.waiters.take_back(self.number, receiver, holder))
    }

    pub(super) fn end_exchange(&self) -> Option<Handover> {
        self.with_queue(|queue| queue.waiters.end_exchange(self.number))
    }

    pub(in crate::client::engine) fn note_next_step(&self, due: Option<Moment>, is_requesting: bool) {
        self.with_queue(|queue| queue.waiters.note_next_step(self.number, due, is_requesting));
    }

    /// Offers a claim that this waiter does not need to the others. Returns it if it must be withdrawn.
    pub(super) fn pass_spare(&self, spare: Handover) -> Option<Handover> {
        self.with_queue(|queue| queue.waiters.pass_spare(self.number, spare))
    }

    /// Notes that `claim` holds its share on `session`.
    pub(super) fn note_grant(&self, claim: &Claim, session: &Session) {
        self.with_queue(|queue| {
            queue.last_refusal = None;
            queue.note_answer(self.queues.clock.now(), None);
            if let Some(turn) = &mut queue.turn {
                turn.note_grant();
                queue.holders.retain(|holder| !holder.claim.deadline().is_over());
                queue.holders.push(LocalHolder { claim: claim.clone(), session: session.clone() });
            }
        });
    }

    /// Leaves and returns true if the name has needed no queue.
    pub(super) fn leave_if_alone(&self) -> bool {
        let mut queues = locked(&self.queues.by_name);
        let is_alone = matches!(queues.get(&self.key), Some(Callers::Alone { .. }));
        if is_alone {
            remove_name(&mut queues, &self.key);
        }
        is_alone
    }

    /// Leaves the queue, and offers its `claims` to the others. Returns the claims to withdraw.
    pub(super) fn leave(&self, departure: Departure, claims: Vec<Handover>) -> Vec<Handover> {
        self.with_queue(|queue| {
            queue.wake_collector();
            queue.waiters.remove(self.number, departure, claims)
        })
    }
}

fn remove_name(queues: &mut HashMap<Key, Callers>, key: &Key) {
    queues.remove(key);
    if queues.is_empty() && queues.capacity() > MAX_IDLE_CAPACITY {
        queues.shrink_to_fit();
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
