//! The store's state for one claim.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::Claim;
use lock_core::kit::{QueuePoll, locked};
use tokio::time::Instant;

use super::session::SharedSession;
use crate::layout::kv::Pair;
use crate::layout::queue::Position;
use crate::layout::record::holder_in;

#[derive(Default)]
pub(super) struct ClaimState {
    pub(super) carrier: Option<Carrier>,
    /// The modify index of the key that the claim holds.
    pub(super) held: Option<u64>,
    /// Keeps the renewal connection open while the claim holds its key.
    pub(super) kept_alive: Option<Arc<()>>,
    /// A transaction was sent, and may have been applied.
    pub(super) may_be_written: bool,
    /// A transaction is unanswered, and may still be applied.
    pub(super) is_in_flight: bool,
    /// The number of the key that withdraws its transactions, which is unique in this process.
    pub(super) withdrawal: Option<u64>,
    /// The claim is being released, so a missing key is not a loss.
    pub(super) is_released: bool,
    /// The ACL token may not write the queue, so the claim competes like one of Consul's own clients.
    pub(super) ignores_queue: bool,
    pub(super) may_have_ticket: bool,
    /// The key of its [offer](super::offer), if that may exist.
    pub(super) offer: Option<String>,
    pub(super) position: Option<Position>,
    pub(super) follows: Option<WatchedTicket>,
    pub(super) poll: QueuePoll,
    pub(super) stall: Option<Stall>,
    /// When it was granted, if it had to wait.
    pub(super) served_at: Option<Instant>,
    /// Its release has seen a queue.
    pub(super) has_waiters: bool,
}

/// The ticket that a waiter watches.
#[derive(Clone)]
pub(super) struct WatchedTicket {
    pub(super) key: String,
    /// How long the waiter sleeps instead if too many others are watching.
    pub(super) pause: Duration,
}

/// A first waiter that holds up others, and may be dead.
pub(super) struct Stall {
    /// The modify index of its ticket.
    pub(super) index: u64,
    pub(super) seen: Instant,
    /// How long the ticket had already been called when it was first `seen`.
    pub(super) before: Duration,
}

/// The session that carries a claim.
#[derive(Clone)]
pub(super) enum Carrier {
    Shared(Arc<SharedSession>),
    Dedicated(String),
}

#[derive(Default)]
struct Attached {
    state: Mutex<ClaimState>,
    request: tokio::sync::Mutex<()>,
}

pub(super) fn state(claim: &Claim) -> MutexGuard<'_, ClaimState> {
    locked(&claim.store_state(Attached::default).state)
}

/// Waits for the claim's other requests, because overlapping ones would each create a session.
pub(super) async fn begin_request(claim: &Claim) -> tokio::sync::MutexGuard<'_, ()> {
    claim.store_state(Attached::default).request.lock().await
}

pub(super) fn carrier_of(claim: &Claim) -> Option<Carrier> {
    state(claim).carrier.clone()
}

/// The session of a granted claim, and the modify index of its key.
pub(super) fn holding(claim: &Claim) -> Option<(Carrier, u64)> {
    let state = state(claim);
    state.carrier.clone().zip(state.held)
}

impl ClaimState {
    pub(super) fn forget_key(&mut self) {
        self.held = None;
        self.kept_alive = None;
    }
}

impl Carrier {
    pub(super) fn id(&self) -> &str {
        match self {
            Carrier::Shared(shared) => &shared.id,
            Carrier::Dedicated(id) => id,
        }
    }

    /// True if the claim holds this key on this session. On a shared one, the record must also name the holder.
    pub(super) fn holds(&self, claim: &Claim, pair: &Pair) -> bool {
        pair.session == self.id() && (matches!(self, Carrier::Dedicated(_)) || holder_in(pair) == Some(claim.holder()))
    }
}
