//! Background work that only some leases need. It ends with the lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tracing::instrument::WithSubscriber as _;

use super::validity::Validity;
use crate::client::engine::Engine;
use crate::contract::call::catch_panic;
use crate::contract::{RenewalBatch, RenewalOutcome};
use crate::support::erased;
use crate::support::observe::Verb;
use crate::support::runtime;
use crate::types::{FencingToken, LossReason, Result, Share};

/// The longest time between two checks while a call is unanswered.
const CHECK_INTERVAL_IN_DOUBT: Duration = Duration::from_secs(1);

/// Undoes publications and upgrades that the store applies late or twice.
///
/// A store cannot tell a late value from a new one, nor a refused upgrade's late copy from a new attempt. So
/// from the first such call on, the store's entry is compared with the guard's state.
#[derive(Default)]
pub(super) struct Corrections {
    /// Held across each call that changes the entry, so that a correction cannot undo a newer change.
    pub(super) turn: Mutex<Conversions>,
    /// Number of calls that are in flight, or ended without an answer.
    unanswered: AtomicU32,
    failed: Notify,
    is_watching: AtomicBool,
}

/// What earlier conversions mean for the next one.
#[derive(Default)]
pub(super) struct Conversions {
    /// A downgrade was interrupted, and may still be applied.
    pub(super) may_be_downgraded: bool,
    /// The token number in the store, if an upgrade that was undone has changed it.
    pub(super) stored_token: Option<u64>,
}

impl Corrections {
    /// Makes a call that changes the entry, and notes whether it may still be applied afterwards.
    pub(super) async fn track<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.unanswered.fetch_add(1, Ordering::Relaxed);
        let answer = call.await;
        if answer.as_ref().is_err_and(|error| error.may_have_taken_effect()) {
            self.failed.notify_waiters();
        } else {
            self.unanswered.fetch_sub(1, Ordering::Relaxed);
        }
        answer
    }

    /// Checks the entry from now on, as often as a lease is renewed.
    pub(super) fn watch(self: &Arc<Self>, engine: &Arc<Engine>, lease: &Validity) {
        if self.is_watching.swap(true, Ordering::Relaxed) {
            return;
        }
        let this = self.clone();
        let engine = engine.clone();
        let view = lease.validity();
        spawn_while_held(lease, async move {
            loop {
                // Subscribe before reading `unanswered`, so that a failure in between is not missed.
                let failed = this.failed.notified();
                let mut pause = view.ttl() / 3;
                if this.unanswered.load(Ordering::Relaxed) > 0 {
                    pause = pause.min(CHECK_INTERVAL_IN_DOUBT);
                }
                let _ = tokio::time::timeout(pause, failed).await;
                // The next round tries again.
                let _ = catch_panic("a correction", this.correct(&engine, &view)).await;
            }
        });
    }

    async fn correct(&self, engine: &Engine, lease: &Validity) -> Result<()> {
        let claim = lease.claim();
        let store = &engine.store;
        let holders = engine.bounded(Verb::Inspect, store.inspect(claim.name(), claim.share().space())).await?;
        let Some(own) = holders.iter().find(|by| by.holder == Some(claim.holder()) && !by.vacant) else {
            return Ok(());
        };
        let mut turn = self.turn.lock().await;
        if let Some(publisher) = store.publisher()
            && let Some(value) = claim.value()
            && own.value.as_deref().unwrap_or_default() != &*value
        {
            self.track(engine.bounded(Verb::Publish, publisher.publish(claim, &value))).await?;
        }
        if let Some(converter) = store.converter()
            && own.share.is_exclusive()
            && claim.share() == Share::Read
        {
            let token = own.token.as_ref().map(FencingToken::number).unwrap_or_default();
            // Set the flag before the call, so that it stays set if the call fails or is cancelled.
            let before = turn.may_be_downgraded;
            turn.may_be_downgraded = true;
            let converted = engine.bounded(Verb::Convert, converter.convert(claim, token, Share::Read)).await?;
            if converted.is_some() {
                turn.stored_token = Some(token);
            }
            turn.may_be_downgraded = before;
        }
        Ok(())
    }
}

/// Keeps a fixed lease in the store beyond its validity if a minimum hold outlasts it.
///
/// Only the release writes the hold. Without this, a release at the end of the validity would have just the
/// margin in which to arrive.
pub(super) fn leave_time_for_hold(engine: &Arc<Engine>, lease: &Validity) {
    let engine = engine.clone();
    let view = lease.validity();
    spawn_while_held(lease, async move {
        let claim = view.claim();
        let clock = &engine.clock;
        loop {
            // Subscribe before sleeping, so that a renewal meanwhile starts another round.
            let renewed_by_caller = view.renewed();
            let now = clock.now();
            let until_half_ttl = view.remaining().saturating_sub(view.ttl() / 2);
            clock.sleep_until(now.after(until_half_ttl)).await;
            while claim.linger(clock) > view.remaining() {
                // The batch has a separate session, so that its answer does not extend the guard.
                let batch = RenewalBatch::new(clock, [claim.clone()]);
                let renewal = engine.bounded(Verb::Renew, engine.store.renew(&batch));
                let _ = tokio::time::timeout(view.ttl() / 6, catch_panic("a renewal", renewal)).await;
                match batch.iter().find_map(|entry| entry.outcome()) {
                    Some(RenewalOutcome::NotHeld) => {
                        claim.lose(LossReason::NotHeld);
                        return;
                    }
                    Some(_) => break,
                    None => tokio::time::sleep(view.ttl() / 20).await,
                }
            }
            if renewed_by_caller.await.is_err() {
                return;
            }
        }
    });
}

fn spawn_while_held(lease: &Validity, work: impl Future<Output = ()> + Send + 'static) {
    // A lease is granted only if this runtime exists.
    let Ok(runtime) = runtime::for_engine() else { return };
    let lease = lease.validity();
    let task = async move {
        tokio::select! {
            biased;
            _ = lease.lost() => {}
            () = work => {}
        }
    };
    erased::spawn(&runtime, Box::pin(task.with_current_subscriber()));
}
