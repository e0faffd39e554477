//! [`run`]: the one task of an engine, which renews, detects losses and withdraws dropped claims.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::task::JoinSet;
use tracing::Instrument as _;
use tracing::instrument::WithSubscriber as _;

use super::passing::MAX_PASS_AGE;
use super::renewal_round::RenewalRound;
use super::shared::Engine;
use super::timers::{earliest, renewal_slack};
use super::withdrawal::Withdrawal;
use crate::contract::{Claim, Session};
use crate::types::sync::locked;
use crate::types::{LossReason, Moment};

/// Maximum sessions per renewal call. It fits one packet or script, and renews 10,000 leases in 20 calls.
const MAX_BATCH_ENTRIES: usize = 512;

/// Maximum number of calls into which unanswered renewals are split, to find the entry that blocks
/// the others. A store that answers nothing must not get one call per lease when it recovers.
const MAX_BATCH_PARTS: usize = 16;

/// The task of `engine`.
pub(super) fn run(engine: Arc<Engine>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(EngineTask { engine, finished: false }.run())
}

/// The engine while its task runs.
///
/// Each round starts the work that is due, and then sleeps until more is. Store calls run in child tasks, so one that
/// hangs delays no other. The task ends when the engine is orphaned and has no work. If it is dropped with its runtime
/// before that, another runtime can start it again.
struct EngineTask {
    engine: Arc<Engine>,
    /// True if it ended by itself, and not with its runtime.
    finished: bool,
}

impl EngineTask {
    async fn run(mut self) {
        let mut tasks = JoinSet::new();
        loop {
            // Each step may add work for the next: an expired lease becomes due, and a due one is withdrawn.
            self.start_renewals(&mut tasks);
            self.end_limited();
            self.check_passed_leases(&mut tasks);
            self.start_withdrawals(&mut tasks);
            let is_orphaned = self.engine.is_orphaned.load(Ordering::SeqCst);
            if is_orphaned && !self.engine.has_work() && tasks.is_empty() {
                self.finished = true;
                return;
            }
            let next_check = locked(&self.engine.timers).next(self.engine.clock.now());
            let next_limit = locked(&self.engine.hold_limits).next();
            let next = earliest(earliest(next_check, next_limit), self.engine.asking_claims.next_check());
            tokio::select! {
                biased;
                Some(_) = tasks.join_next(), if !tasks.is_empty() => {}
                () = self.engine.task_wakeup.notified() => {}
                () = self.sleep_until(next) => {}
            }
        }
    }

    async fn sleep_until(&self, next: Option<Moment>) {
        match next {
            Some(moment) => self.engine.clock.sleep_until(moment).await,
            None => std::future::pending().await,
        }
    }

    /// Releases the leases that have reached their deadline.
    fn end_limited(&self) {
        let due = locked(&self.engine.hold_limits).due(self.engine.clock.now());
        for claim in due {
            if !claim.is_settled() {
                self.engine.release_lease(claim);
            }
        }
    }

    fn check_passed_leases(&self, tasks: &mut JoinSet<()>) {
        let asking = self.engine.asking_claims.due(self.engine.clock.now());
        if !asking.is_empty() {
            tasks.spawn(release_untaken(self.engine.clone(), asking).with_current_subscriber());
        }
    }

    fn start_withdrawals(&self, tasks: &mut JoinSet<()>) {
        for state in self.engine.withdrawals.take_queued() {
            let span = tracing::debug_span!("withdraw", leasehold.lock.name = %state.name());
            let withdrawal = Withdrawal::resume(&self.engine, state).finish();
            tasks.spawn(withdrawal.instrument(span).with_current_subscriber());
        }
    }

    /// Renews all due sessions, in batches. The sessions of a batch have the same number of unanswered calls.
    fn start_renewals(&self, tasks: &mut JoinSet<()>) {
        let engine = &self.engine;
        let now = engine.clock.now();
        let mut due = locked(&engine.timers).due(now);
        due.retain(|session| self.is_due(session, now));
        // This limits the number of batches, because the store is down if no entry gets a response.
        let min_entries = due.len().div_ceil(MAX_BATCH_PARTS).min(MAX_BATCH_ENTRIES);
        // Each count is read once, because a renewal on another thread can change it at any time.
        let mut by_failures: BTreeMap<u32, Vec<Session>> = BTreeMap::new();
        for session in due {
            let failures = session.schedule().failures();
            by_failures.entry(failures).or_default().push(session);
        }
        for (failures, sessions) in by_failures {
            for batch in sessions.chunks(batch_size(failures).max(min_entries)) {
                // The round begins before it is spawned, or this task would find its sessions due again.
                let mut round = RenewalRound::begin(engine, batch.to_vec());
                let span = tracing::debug_span!("renew", leasehold.sessions = batch.len());
                let renewal = async move { round.run().await };
                tasks.spawn(renewal.instrument(span).with_current_subscriber());
            }
        }
    }

    /// True if `session` is to be renewed now; otherwise it is planned or removed.
    fn is_due(&self, session: &Session, now: Moment) -> bool {
        let engine = &self.engine;
        if let Some(reason) = session.loss() {
            locked(&engine.timers).remove(session);
            if reason == LossReason::Expired
                && let Some(claim) = session.only_claim()
                && claim.is_fixed()
            {
                // A fixed lease is released when its validity ends, one margin before the store would expire
                // it.
                locked(&engine.hold_limits).delay(claim.clone(), now);
            }
            return false;
        }
        if session.is_renewed() {
            let due_at = session.schedule().due(session.validity_ttl(), session.deadline().moment());
            if due_at <= now.after(renewal_slack(session)) {
                return true;
            }
        }
        locked(&engine.timers).plan(session);
        false
    }
}

/// Releases the leases that have been passed to these claims, unless their callers react in time.
async fn release_untaken(engine: Arc<Engine>, asking: Vec<Claim>) {
    let Some(passer) = engine.store.lease_passer() else { return };
    let mut passed = Vec::new();
    for claim in asking {
        if let Some(number) = passer.passed_ask(&claim) {
            passed.push((claim, number));
        }
    }
    if passed.is_empty() {
        return;
    }
    tokio::time::sleep(MAX_PASS_AGE).await;
    for (claim, number) in passed {
        if claim.close_ask_at(number) {
            // The release may be applied late, so the caller continues with another holder.
            claim.retire();
            engine.withdraw(claim, None);
        }
    }
}

/// The size of a batch after this many consecutive unanswered calls. Each divides it by eight, so that a hanging entry
/// blocks fewer and fewer others.
fn batch_size(failures: u32) -> usize {
    let halvings = (3 * failures).min(usize::BITS - 1);
    MAX_BATCH_ENTRIES >> halvings
}

impl Drop for EngineTask {
    fn drop(&mut self) {
        self.engine.is_task_running.store(false, Ordering::SeqCst);
        // Work may have arrived between the last check and this point, when its sender saw a
        // running task. If the runtime is ending, the next one starts the task.
        if self.finished && self.engine.has_work() {
            self.engine.ensure_running();
        }
    }
}
