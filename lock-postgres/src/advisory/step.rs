//! [`Step`]: a command that one statement executes together with others of its kind.

use lock_core::Result;
use tokio::sync::oneshot;

use super::command::{Acquisition, PendingAcquire, PendingHandOver, PendingRelease};
use super::held_locks::HeldLocks;
use crate::error::StepError;

/// The outcome of each step of a batch, or the failure of the whole.
type Outcomes<T> = Result<Vec<Result<T>>, StepError>;

/// A command that one statement executes together with others of its kind.
pub(super) trait Step: Send + Sync + Sized {
    type Outcome: Send;

    fn execute(steps: &[Self], locks: &mut HeldLocks) -> impl Future<Output = Outcomes<Self::Outcome>> + Send;

    /// The channel for its outcome.
    fn into_reply(self) -> oneshot::Sender<Result<Self::Outcome>>;
}

impl Step for PendingAcquire {
    type Outcome = Acquisition;

    async fn execute(steps: &[Self], locks: &mut HeldLocks) -> Outcomes<Acquisition> {
        Ok(locks.acquire(steps).await?.into_iter().map(Ok).collect())
    }

    fn into_reply(self) -> oneshot::Sender<Result<Acquisition>> {
        self.reply
    }
}

impl Step for PendingHandOver {
    type Outcome = Acquisition;

    async fn execute(steps: &[Self], locks: &mut HeldLocks) -> Outcomes<Acquisition> {
        Ok(locks.hand_over(steps).await?.into_iter().map(Ok).collect())
    }

    fn into_reply(self) -> oneshot::Sender<Result<Acquisition>> {
        self.to.reply
    }
}

impl Step for PendingRelease {
    type Outcome = bool;

    async fn execute(steps: &[Self], locks: &mut HeldLocks) -> Outcomes<bool> {
        locks.release(&steps.iter().map(|release| (&release.lock, release.token)).collect::<Vec<_>>()).await
    }

    fn into_reply(self) -> oneshot::Sender<Result<bool>> {
        self.reply
    }
}
