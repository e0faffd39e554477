//! [`ClaimState`]: what the store remembers about a claim.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::QueuePoll;
use lock_core::{Claim, Moment};

use super::progress::Progress;
use crate::client::KeepAlive;

pub(crate) struct ClaimState<V> {
    /// Set by the release of a claim in doubt, so that an unfinished request cannot grant it afterwards.
    pub(crate) is_withdrawn: AtomicBool,
    /// A grant has been drafted, so its write may be in flight.
    pub(crate) may_be_granted: AtomicBool,
    pub(crate) waiter: Mutex<Waiter<V>>,
    /// Set from the grant to the release.
    pub(crate) keep_alive: Mutex<Option<Arc<KeepAlive>>>,
}

/// The progress of a claim through the queue.
pub(crate) struct Waiter<V> {
    /// Its ticket's sort key, which restores its position if the ticket is lost.
    pub(crate) since: Option<u64>,
    /// The last token at its first request.
    pub(crate) first_counter: Option<u64>,
    pub(crate) ticket: TicketState,
    /// The IDs of the spent tickets that its last request found in the queue record.
    pub(crate) spent: Vec<u64>,
    /// The number of waiters that were before it when it last looked.
    pub(crate) position: Option<usize>,
    /// The end of its backoff from a congested queue record. Until then it stays behind all waiters with a ticket.
    pub(crate) joins_at: Option<Moment>,
    pub(crate) blocker: Option<Blocker>,
    /// The front of the queue at its last refusal.
    pub(crate) front: Option<Front>,
    pub(crate) poll: QueuePoll,
    /// How to wait after its last refused request.
    pub(crate) plan: Option<Plan<V>>,
}

impl<V> Waiter<V> {
    pub(crate) fn new(ticket: TicketState) -> Waiter<V> {
        Waiter {
            since: None,
            first_counter: None,
            ticket,
            spent: Vec::new(),
            position: None,
            joins_at: None,
            blocker: None,
            front: None,
            poll: QueuePoll::default(),
            plan: None,
        }
    }

    /// The time until the waiter may write its ticket.
    pub(crate) fn until_join(&self, now: Moment) -> Duration {
        match self.joins_at {
            Some(joins_at) => joins_at.since(now),
            None => Duration::ZERO,
        }
    }
}

/// What a release has to do about the claim's ticket.
///
/// It becomes `InDoubt` before a write of the ticket is sent, and `Queued` when that has succeeded. A write that
/// certainly failed restores the previous state. It is `None` again after a release, or a grant that spends it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum TicketState {
    None,
    /// The queue record may have a ticket or an eviction marker.
    Queued,
    /// As `Queued`, and a write of the ticket may still be in flight.
    InDoubt,
}

/// The first of the tickets that a waiter is held up by.
#[derive(Clone, Copy)]
pub(crate) struct Blocker {
    /// The ticket's ID.
    pub(crate) ticket: u64,
    /// The holders do not keep that ticket's waiter out.
    pub(crate) has_turn: bool,
    /// When the waiter first saw it in that state.
    pub(crate) since: Moment,
    pub(crate) next_call: Moment,
}

/// The first ticket of the queue, and the last token at that time.
#[derive(Clone, Copy)]
pub(crate) struct Front {
    pub(crate) ticket: u64,
    pub(crate) counter: u64,
}

/// How a refused claim waits.
#[derive(Clone)]
pub(crate) enum Plan<V> {
    /// Back off from a congested record.
    Yield(Duration),
    /// Poll the holders' record, first after this pause.
    Follow { progress: Progress, pause: Duration },
    /// Watch these versions if there are any, and otherwise pause.
    Await { watched: Versions<V>, pause: Duration },
}

/// The versions of a name's records. One is `None` if the record does not exist, or was not read.
#[derive(Clone)]
pub(crate) struct Versions<V> {
    pub(crate) holders: Option<V>,
    pub(crate) queue: Option<V>,
}

/// The state of a name after a step, from which a waiter continues.
#[derive(Clone)]
pub(crate) struct Seen<V> {
    pub(crate) versions: Versions<V>,
    /// How long this process has seen no new token.
    pub(crate) quiet_for: Duration,
}

impl<V: Send + 'static> ClaimState<V> {
    pub(crate) fn of(claim: &Claim) -> &ClaimState<V> {
        claim.store_state(|| ClaimState {
            is_withdrawn: AtomicBool::new(false),
            may_be_granted: AtomicBool::new(false),
            waiter: Mutex::new(Waiter::new(TicketState::None)),
            keep_alive: Mutex::default(),
        })
    }
}
