//! The store's state for one claim.

use std::sync::{Arc, Mutex, MutexGuard};

use lock_core::kit::locked;
use lock_core::{Claim, runtime};
use tokio::sync::RwLock;

use super::Context;
use super::session::SharedSession;
use crate::client::{CallKind, Client};
use crate::layout::kv::{KvOp, Pair};
use crate::layout::record::holder_in;

#[derive(Default)]
pub(super) struct ClaimState {
    pub(super) carrier: Option<Carrier>,
    /// The modify index of the key that the claim holds.
    pub(super) held: Option<u64>,
    /// Keeps the connection for renewals open while it does.
    pub(super) kept_alive: Option<Arc<()>>,
    /// A transaction was sent, and may have been applied.
    pub(super) may_be_written: bool,
    /// A transaction is unanswered, and may still be applied.
    pub(super) is_in_flight: bool,
    /// The number of the key that withdraws its transactions, which is unique in this process.
    pub(super) withdrawal: Option<u64>,
    /// The claim is being released, so a missing key is not a loss.
    pub(super) is_released: bool,
    pub(super) place: Option<Box<Place>>,
    /// The key of the queue entry that it waits for.
    pub(super) predecessor: Option<String>,
}

/// A claim's queue entry, which is removed on drop: the core does not release a waiter that an exclusive holder
/// refused.
pub(super) struct Place {
    /// As the claim last wrote it.
    pub(super) entry: Option<Pair>,
    client: Arc<Client>,
    leaving: Arc<RwLock<()>>,
}

impl Place {
    pub(super) fn new(cx: &Context) -> Box<Place> {
        Box::new(Place { entry: None, client: cx.client.clone(), leaving: cx.leaving.clone() })
    }

    /// Removes the entry, unless another claim of this handle has written it since. If that fails, it lapses.
    pub(super) fn leave(&mut self) -> Option<impl Future<Output = ()> + use<>> {
        let (entry, client, leaving) = (self.entry.take()?, self.client.clone(), self.leaving.clone().try_read_owned());
        Some(async move {
            let ops = [KvOp::check_index(&entry.key, entry.modify_index), KvOp::delete(&entry.key)];
            drop(client.transact(CallKind::Release, "leaving a queue", &ops, true).await);
            drop(leaving);
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Some(leave) = self.leave()
            && let Ok(background) = runtime::background()
        {
            background.spawn(leave);
        }
    }
}

/// The session that carries a claim.
#[derive(Clone)]
pub(super) enum Carrier {
    Shared(Arc<SharedSession>),
    Dedicated(String),
}

pub(super) fn state(claim: &Claim) -> MutexGuard<'_, ClaimState> {
    locked(claim.store_state(Mutex::default))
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
        (self.held, self.kept_alive) = (None, None);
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
