//! [`Baton`]: a lease that its holder gives up, for the next waiter of this process.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::Shared;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::call::catch_panic;
use crate::contract::{Attempt, Claim, Lease, LockStore, ReleaseOutcome, StoreCall};
use crate::sync::locked;
use crate::types::{Effect, Error, ErrorKind, Result};

/// Time that a waiter has to take the lease that it is offered, and then to pass it on by itself. Its
/// future may not be polled, and the holder must not wait for that.
const WAITER_TIMEOUT: Duration = Duration::from_millis(5);

/// The call that passes a lease on. The waiter drives it, and after [`WAITER_TIMEOUT`] the holder too.
type Passing = Shared<Pin<Box<dyn Future<Output = Result<Option<Lease>>> + Send>>>;

/// Tells the holder the outcome of its release; `None` if it has to release the lease itself.
type Outcome = oneshot::Sender<Option<Result<ReleaseOutcome>>>;

/// A lease that its holder gives up, for the next waiter of this process.
pub(super) struct Baton {
    from: Claim,
    outcome: Outcome,
    passing: Arc<OnceLock<Passing>>,
}

/// The place at which a waiter is offered a lease.
#[derive(Default)]
pub(super) struct BatonSlot(Mutex<Option<Baton>>);

/// The release of a lease that a waiter may take over, as its holder sees it.
pub(super) struct Transfer {
    outcome: oneshot::Receiver<Option<Result<ReleaseOutcome>>>,
    passing: Arc<OnceLock<Passing>>,
}

impl BatonSlot {
    /// Offers the lease of `from`.
    pub(super) fn offer(&self, from: &Claim) -> Transfer {
        let (sender, outcome) = oneshot::channel();
        let passing = Arc::default();
        let baton = Baton { from: from.clone(), outcome: sender, passing: Arc::clone(&passing) };
        let earlier = locked(&self.0).replace(baton);
        // Of a holder that had lost the lock already.
        earlier.into_iter().for_each(Baton::decline);
        Transfer { outcome, passing }
    }

    pub(super) fn take(&self) -> Option<Baton> {
        locked(&self.0).take()
    }
}

impl Transfer {
    /// The outcome of the release, once a waiter has taken the lease; `None` if none takes it.
    pub(super) async fn outcome(mut self, slot: &BatonSlot) -> Option<Result<ReleaseOutcome>> {
        loop {
            if let Ok(outcome) = timeout(WAITER_TIMEOUT, &mut self.outcome).await {
                return outcome.unwrap_or_else(|_| Some(Err(cut_off())));
            }
            if slot.take().is_some() {
                return None;
            }
            if let Some(passing) = self.passing.get() {
                // It sends the outcome.
                let _ = passing.clone().await;
            }
        }
    }
}

impl Baton {
    /// Takes the lease over for `to`: in one step, or by a request if the holder has lost it.
    pub(super) fn take_over(self, store: Arc<dyn LockStore>, to: Claim) -> StoreCall<Attempt> {
        let Baton { from, outcome, passing } = self;
        let call = pass(store.clone(), from, to.clone(), outcome).boxed().shared();
        // No other waiter has this baton, so that it is not set yet.
        let _ = passing.set(call.clone());
        Box::pin(async move {
            match call.await? {
                Some(lease) => Ok(Attempt::Granted(lease)),
                None => store.request(&to).await,
            }
        })
    }

    /// Leaves the release to the holder.
    pub(super) fn decline(self) {
        // The holder may have gone.
        let _ = self.outcome.send(None);
    }
}

/// Passes a lease on, and tells its holder.
async fn pass(store: Arc<dyn LockStore>, from: Claim, to: Claim, outcome: Outcome) -> Result<Option<Lease>> {
    let passed = match store.hand_over() {
        Some(hand_over) => catch_panic("a handover", hand_over.pass(&from, &to)).await,
        None => Ok(None),
    };
    let released = match &passed {
        Ok(Some(_)) => Some(Ok(ReleaseOutcome::Held)),
        Ok(None) => None,
        Err(error) => Some(Err(error.clone())),
    };
    // The holder may have gone.
    let _ = outcome.send(released);
    passed
}

fn cut_off() -> Error {
    let text = "the lock handover was interrupted; the outcome is unknown";
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text)
}
