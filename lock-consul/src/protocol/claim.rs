//! [`ClaimState`]: the store's state of one claim.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::Claim;
use lock_core::kit::locked;

use crate::client::keep_alive::KeptAlive;
use crate::protocol::session::SharedSession;

/// The store's state of one claim.
#[derive(Default)]
pub(crate) struct ClaimState {
    carrier: Mutex<Option<Carrier>>,
    held: Mutex<Option<HeldKey>>,
    /// A transaction for it was sent, and may have been applied.
    written: AtomicBool,
    /// A transaction for it is unanswered, and may still be applied.
    in_flight: AtomicBool,
    /// The number of the key that withdraws its transactions; zero before the first.
    withdrawal: AtomicU64,
    released: AtomicBool,
    kept_alive: Mutex<Option<KeptAlive>>,
}

/// The session that carries a claim.
#[derive(Clone)]
pub(crate) enum Carrier {
    /// With other claims of the same TTL.
    Shared(Arc<SharedSession>),
    /// Alone: it is fixed, shows a value or has a permit.
    Own(OwnSession),
}

/// A session of one claim.
#[derive(Clone, Debug)]
pub(crate) struct OwnSession {
    pub(crate) id: String,
    pub(crate) ttl: Duration,
}

/// The key that a claim holds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldKey {
    /// The index at which it was created: the fencing token.
    pub(crate) create_index: u64,
    /// The index at which it was last changed.
    pub(crate) modify_index: u64,
}

impl Carrier {
    pub(crate) fn id(&self) -> &str {
        match self {
            Carrier::Shared(shared) => &shared.id,
            Carrier::Own(own) => &own.id,
        }
    }
}

impl ClaimState {
    pub(crate) fn of(claim: &Claim) -> &ClaimState {
        claim.store_state(ClaimState::default)
    }

    pub(crate) fn carrier(&self) -> Option<Carrier> {
        locked(&self.carrier).clone()
    }

    pub(crate) fn set_carrier(&self, carrier: Option<Carrier>) {
        *locked(&self.carrier) = carrier;
    }

    pub(crate) fn own_session(&self) -> Option<OwnSession> {
        match self.carrier() {
            Some(Carrier::Own(own)) => Some(own),
            _ => None,
        }
    }

    pub(crate) fn held(&self) -> Option<HeldKey> {
        *locked(&self.held)
    }

    pub(crate) fn set_held(&self, held: Option<HeldKey>) {
        *locked(&self.held) = held;
        if held.is_none() {
            *locked(&self.kept_alive) = None;
        }
    }

    /// Keeps the connection for renewals open while it holds its key.
    pub(crate) fn keep_alive(&self, kept: KeptAlive) {
        *locked(&self.kept_alive) = Some(kept);
    }

    /// Returns the previous value.
    pub(crate) fn set_in_flight(&self, in_flight: bool) -> bool {
        self.in_flight.swap(in_flight, Ordering::AcqRel)
    }

    pub(crate) fn is_in_flight(&self) -> bool {
        self.in_flight.load(Ordering::Acquire)
    }

    /// The number of the key that withdraws its transactions, which no other claim of this process has.
    pub(crate) fn withdrawal_number(&self) -> u64 {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let fresh = NEXT.fetch_add(1, Ordering::Relaxed);
        self.withdrawal.compare_exchange(0, fresh, Ordering::AcqRel, Ordering::Acquire).err().unwrap_or(fresh)
    }

    /// Notes that none of its transactions so far can be applied. Later ones check another key.
    pub(crate) fn set_withdrawn(&self) {
        self.withdrawal.store(0, Ordering::Release);
        self.set_in_flight(false);
    }

    /// Notes that a transaction for it is being sent, or that none can have been applied.
    pub(crate) fn set_written(&self, written: bool) {
        self.written.store(written, Ordering::Release);
    }

    pub(crate) fn may_be_written(&self) -> bool {
        self.written.load(Ordering::Acquire)
    }

    /// Notes that the claim is being released: a missing key is no loss any more.
    pub(crate) fn set_released(&self, released: bool) {
        self.released.store(released, Ordering::Release);
    }

    pub(crate) fn is_released(&self) -> bool {
        self.released.load(Ordering::Acquire)
    }
}
