//! [`Candidates`]: the running calls of `lead`, which a handle can end even if nobody polls them.
//!
//! A candidate is polled with its [`Stage`] locked, and the handle ends it only with that lock. So a leader never
//! resigns during a step of its work, and its next poll finds the lease ended before it reaches the work.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::held_lease::HeldLease;
use super::leases::HasLeases;
use crate::types::Result;
use crate::types::sync::locked;

/// How long a leader has to resign by itself. That is preferable, because it drops its work first.
const REACTION_TIME: Duration = Duration::from_millis(500);

/// The running calls of `lead` on one handle.
#[derive(Default)]
pub(super) struct Candidates {
    stages: Mutex<Vec<Arc<Mutex<Stage>>>>,
    /// Notified when a candidate is removed.
    removed: Notify,
}

/// What a candidate has that would block other processes.
///
/// Each term passes from `Campaigning` to `Leading`, with `Idle` before, between and after them. Only the candidate
/// enters a stage; the handle can only make it `Idle`.
enum Stage {
    /// Nothing that the handle may take: the candidate is between two stages, is resigning, or was ended.
    Idle,
    Campaigning(BoxFuture<'static, Result<HeldLease>>),
    Leading(Arc<dyn HasLeases + Send + Sync>),
}

/// One call of `lead`. Closing waits until this is dropped.
pub(super) struct Candidate<'a> {
    candidates: &'a Candidates,
    stage: Arc<Mutex<Stage>>,
}

impl Candidates {
    pub(super) fn enter(&self) -> Candidate<'_> {
        let stage = Arc::new(Mutex::new(Stage::Idle));
        locked(&self.stages).push(stage.clone());
        Candidate { candidates: self, stage }
    }

    /// Withdraws the standbys from the store's queue. The handle must no longer be open.
    pub(super) fn end_campaigns(&self) {
        self.end_each(|stage| matches!(stage, Stage::Campaigning(_)));
    }

    /// Waits up to `limit` for all candidates to end, and resigns the leaders that do not react. The handle must be
    /// closed.
    pub(super) async fn end(&self, limit: Duration) {
        self.end_campaigns();
        let ended = async {
            while timeout(REACTION_TIME.min(limit / 2), self.emptied()).await.is_err() {
                self.end_each(|stage| !matches!(stage, Stage::Idle));
            }
        };
        // A leader that blocks its thread resigns when it continues.
        let _ = timeout(limit, ended).await;
    }

    fn end_each(&self, should_end: impl Fn(&Stage) -> bool) {
        // Work on a copy, because `remove` locks the list again.
        let stages = locked(&self.stages).clone();
        for shared in stages {
            // The lock is held if the candidate is being polled, possibly by this very thread.
            let Some(mut stage) = try_locked(&shared) else { continue };
            if !should_end(&stage) {
                continue;
            }
            if let Stage::Leading(leader) = &*stage {
                leader.leases().abandon();
            }
            *stage = Stage::Idle;
            drop(stage);
            self.remove(&shared);
        }
    }

    fn remove(&self, stage: &Arc<Mutex<Stage>>) {
        locked(&self.stages).retain(|other| !Arc::ptr_eq(other, stage));
        self.removed.notify_waiters();
    }

    async fn emptied(&self) {
        loop {
            // Subscribe before the check, so that a removal in between is not missed.
            let removed = self.removed.notified();
            if locked(&self.stages).is_empty() {
                return;
            }
            removed.await;
        }
    }
}

fn try_locked(stage: &Mutex<Stage>) -> Option<MutexGuard<'_, Stage>> {
    match stage.try_lock() {
        Ok(stage) => Some(stage),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

impl Candidate<'_> {
    /// Runs `campaign`. If the handle takes it away, this never completes, so the caller must also watch the handle.
    pub(super) async fn campaign(&self, campaign: BoxFuture<'static, Result<HeldLease>>) -> Result<HeldLease> {
        let _entered = self.begin(Stage::Campaigning(campaign));
        poll_fn(|context| match &mut *locked(&self.stage) {
            Stage::Campaigning(campaign) => campaign.as_mut().poll(context),
            Stage::Idle | Stage::Leading(_) => Poll::Pending,
        })
        .await
    }

    /// Runs `term`, which must check the leader's lease before each step of the work.
    pub(super) async fn serve<F: Future>(
        &self,
        leader: Arc<dyn HasLeases + Send + Sync>,
        mut term: Pin<&mut F>,
    ) -> F::Output {
        let _entered = self.begin(Stage::Leading(leader));
        poll_fn(|context| {
            let _polling = locked(&self.stage);
            term.as_mut().poll(context)
        })
        .await
    }

    fn begin(&self, stage: Stage) -> EnteredStage<'_> {
        *locked(&self.stage) = stage;
        EnteredStage(&self.stage)
    }
}

impl Drop for Candidate<'_> {
    fn drop(&mut self) {
        self.candidates.remove(&self.stage);
    }
}

/// Makes a candidate idle when it is dropped.
struct EnteredStage<'a>(&'a Mutex<Stage>);

impl Drop for EnteredStage<'_> {
    fn drop(&mut self) {
        *locked(self.0) = Stage::Idle;
    }
}
