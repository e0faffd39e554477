//! [`Leases`]: supervises work under the leases of any kind of guard.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::Poll;
use std::thread;

use futures_util::FutureExt as _;
use tracing::Span;
use tracing::field::Empty;

use super::guard::sealed::Held;
use super::held_lease::HeldLease;
use super::level::Levels;
use super::loss_watch::first_loss;
use super::validity::{LossChecks, Revocation, run_while};
use crate::client::engine::{ReleaseWait, Scope};
use crate::support::erased;
use crate::support::{observe, runtime};
use crate::types::error::WorkState;
use crate::types::{Error, ErrorKind, LossReason, Result};

/// A guard of one or several leases.
pub(crate) trait HasLeases {
    fn leases(&self) -> Leases<'_>;
}

impl<T: Held> HasLeases for T {
    fn leases(&self) -> Leases<'_> {
        Leases(vec![self.lease()])
    }
}

/// How supervised work ended: it finished, it panicked, or a loss stopped it. That error names the lost lock, and says
/// whether the work had begun.
pub(crate) type Ended<T> = Result<thread::Result<Finished<T>>>;

/// Work that ran to its end.
pub(crate) struct Finished<T> {
    pub(crate) output: T,
    /// The error for the caller, if a lease was lost meanwhile.
    pub(super) loss: Option<Error>,
}

impl<T> Finished<T> {
    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Finished<U> {
        Finished { output: change(self.output), loss: self.loss }
    }

    /// The call's result, for an output that may borrow, and so cannot be part of an error.
    pub(crate) fn discard_if_lost(self) -> Result<T> {
        match self.loss {
            Some(loss) => Err(loss),
            None => Ok(self.output),
        }
    }

    /// The call's result, whose error carries the output.
    pub(crate) fn carry_if_lost(self) -> Result<T>
    where
        T: Send + 'static,
    {
        match self.loss {
            Some(loss) => Err(loss.with_output(self.output)),
            None => Ok(self.output),
        }
    }
}

/// The leases of one guard. Work is passed in pinned, because an `async fn` stores a future argument twice.
pub(crate) struct Leases<'a>(pub(super) Vec<&'a HeldLease>);

impl Leases<'_> {
    /// The levels of work that has acquired these leases. A [level](super::level) records that running work holds a
    /// name, so that a reentrant call inside that work can enter it.
    pub(crate) fn levels(&self) -> Levels {
        Levels::outermost(&self.0)
    }

    /// Polls `work` until it ends, a lease is lost, or the work around its levels ends. The caller must drop it before
    /// releasing.
    pub(crate) async fn run<W: Future>(&self, levels: Levels, mut work: Pin<&mut W>) -> Ended<W::Output> {
        let mut enclosing_ended = levels.enclosing_ended();
        let mut state = WorkState::NotStarted;
        // Kept outside the step, because `run_while` discards an output if the lease was lost during the last poll.
        let mut output = None;
        self.leave_task();
        let held = {
            let step = pin!(poll_fn(|context| {
                if let Some(ended) = &mut enclosing_ended
                    && ended.as_mut().poll(context).is_ready()
                {
                    return Poll::Ready(());
                }
                // From the first poll on, a loss cancels work that has begun.
                state = WorkState::Cancelled;
                // The caller resumes the panic, so no broken state is observed.
                let polled = catch_unwind(AssertUnwindSafe(|| levels.enter(|| work.as_mut().poll(context))));
                match polled {
                    Ok(Poll::Pending) => return Poll::Pending,
                    Ok(Poll::Ready(value)) => output = Some(Ok(value)),
                    Err(panic) => output = Some(Err(panic)),
                }
                Poll::Ready(())
            }));
            let checks = LossChecks {
                before_step: || self.loss_before_step(&levels),
                after_last_step: || self.loss_in(&levels),
                lost: self.lost(revocation_for(&levels)),
            };
            run_while(checks, step, self.span(), self.scope()).await
        };
        match output {
            Some(output) => self.outcome(output, held.err()),
            None => Err(self.loss_error(state)),
        }
    }

    /// Polls `work` to its end, even if a lease is lost meanwhile.
    pub(crate) async fn run_to_completion<W: Future>(&self, mut work: Pin<&mut W>) -> Ended<W::Output> {
        let levels = self.levels();
        let span = self.check_before(&levels)?;
        let scope = self.scope();
        let work = poll_fn(|context| scope.enter(|| levels.enter(|| work.as_mut().poll(context))));
        let output = observe::in_span(&span, AssertUnwindSafe(work).catch_unwind()).await;
        self.check_after(&levels, &span, output)
    }

    /// Calls `work` on this thread.
    #[cfg(feature = "blocking")]
    pub(crate) fn run_blocking<T>(&self, levels: Levels, work: impl FnOnce() -> T) -> Ended<T> {
        let span = self.check_before(&levels)?;
        let work = || levels.enter(work);
        let output = span.in_scope(|| self.scope().enter(|| catch_unwind(AssertUnwindSafe(work))));
        self.check_after(&levels, &span, output)
    }

    /// Checks the leases before work that a loss does not stop, and returns its span.
    fn check_before(&self, levels: &Levels) -> Result<Span> {
        match self.loss_in(levels) {
            Some(_) => Err(self.loss_error(WorkState::NotStarted)),
            None => Ok(self.span()),
        }
    }

    /// Checks the leases after such work.
    fn check_after<T>(&self, levels: &Levels, span: &Span, output: thread::Result<T>) -> Ended<T> {
        let loss = self.loss_in(levels);
        observe::note_failure(span, loss);
        self.outcome(output, loss)
    }

    /// The outcome of work that has returned or panicked. A panic hides a loss, because the caller resumes the panic and
    /// so returns no error.
    fn outcome<T>(&self, output: thread::Result<T>, loss: Option<LossReason>) -> Ended<T> {
        if output.is_err() {
            // The work panicked.
            for lease in &self.0 {
                lease.mark_abandoned();
            }
        }
        let loss = match loss {
            // The lock was held to the end of the work. If another of the leases was lost, its release reports that.
            None | Some(LossReason::ShutDown) => None,
            Some(_) => Some(self.loss_error(WorkState::Finished)),
        };
        Ok(output.map(|output| Finished { output, loss }))
    }

    /// The reason why the work of these levels must stop.
    fn loss_in(&self, levels: &Levels) -> Option<LossReason> {
        if levels.has_enclosing_ended() {
            return Some(LossReason::Released);
        }
        let revocation = revocation_for(levels);
        self.0.iter().find_map(|lease| lease.validity().loss_with(revocation))
    }

    fn loss_error(&self, state: WorkState) -> Error {
        let lost = self.0.iter().find_map(|lease| lease.validity().require().err());
        // A loss is final, so only a re-entry stops while its lease is valid.
        let error = lost.unwrap_or_else(|| self.0[0].reentry_loss());
        error.with_work(state)
    }

    /// Checks a single lease, which every re-entry has. For several, [`first_loss`] does that without visiting each.
    fn loss_before_step(&self, levels: &Levels) -> Option<LossReason> {
        if self.0.len() == 1 { self.loss_in(levels) } else { None }
    }

    /// Waits until a lease is lost.
    async fn lost(&self, revocation: Revocation) -> LossReason {
        match self.0[..] {
            [lease] => lease.validity().lost_with(revocation).await,
            _ => first_loss(self.0.iter().map(|lease| lease.validity()), revocation).await,
        }
    }

    /// The scope of work that runs under these leases.
    pub(crate) fn scope(&self) -> Scope {
        Scope::new(self.0.iter().map(|lease| lease.validity().scoped()))
    }

    /// Notes that the leases cover only their work, and not the other futures of the task that acquired them.
    pub(super) fn leave_task(&self) {
        for lease in &self.0 {
            lease.leave_task();
        }
    }

    /// The span of work that runs under these leases.
    pub(crate) fn span(&self) -> Span {
        match self.0[..] {
            [lease] => lease.validity().work_span(),
            _ => tracing::debug_span!(
                "while_held",
                leasehold.locks = self.0.len(),
                error.type = Empty,
                otel.status_code = Empty,
            ),
        }
    }

    /// Releases all leases. A loss is reported in preference to an unconfirmed release.
    pub(crate) async fn release(&self, wait: ReleaseWait) -> Result<()> {
        if self.0.len() == 1 {
            return self.0[0].release_in_place(wait).await;
        }
        let releasing = erased::join_all(self.0.iter().map(|lease| lease.release_in_place(wait)));
        let released = runtime::on_any_runtime(releasing).await;
        let mut first_error = None;
        for error in released.into_iter().filter_map(Result::err) {
            if error.kind() == ErrorKind::Lost {
                return Err(error);
            }
            if first_error.is_none() {
                first_error = Some(error);
            }
        }
        match first_error {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Releases in the background whatever has not been released.
    pub(super) fn abandon(&self) {
        for lease in &self.0 {
            lease.abandon();
        }
    }
}

/// A shutdown stops a re-entry only through its enclosing work. If that work runs to completion, it would otherwise
/// return early, and release the lock while a write that the re-entry has started continues.
fn revocation_for(levels: &Levels) -> Revocation {
    if levels.is_reentry() { Revocation::IsIgnored } else { Revocation::IsLoss }
}

/// Keeps the leases of a task held if the task is dropped during its work. A runtime that shuts down drops its tasks,
/// but not their blocking work.
pub(crate) struct KeepHeld<'a>(Leases<'a>);

impl<'a> KeepHeld<'a> {
    pub(crate) fn new(leases: Leases<'a>) -> KeepHeld<'a> {
        KeepHeld(leases)
    }

    /// Notes that the work has ended.
    pub(crate) fn disarm(mut self) {
        self.0 = Leases(Vec::new());
    }
}

impl Drop for KeepHeld<'_> {
    fn drop(&mut self) {
        let Leases(leases) = &self.0;
        for lease in leases {
            lease.leave_behind();
        }
    }
}
