//! [`Records`]: runs steps on the records of names.
//!
//! The steps that one handle has pending for a record share one write, so its tasks never conflict with each other.
//! A background task runs them, because a caller's future may stop being polled.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use lock_core::kit::{MISTAKE_TARGET, background_runtime, locked};
use lock_core::{Claim, Clock, LockName, Moment, Realm, Result, Space};
use tokio::sync::Semaphore;

use super::draft::Draft;
use super::link::Link;
use super::slot::{Access, Committed, Part, Slot};
use super::slots::Slots;
use super::snapshot::Snapshot;
use super::transaction::Transaction;
use crate::backend::{Backend, Read};
use crate::client::{Client, interrupted};
use crate::config::CasConfig;

pub(crate) struct Records<B: Backend> {
    pub(crate) client: Client<B>,
    pub(crate) config: CasConfig,
    pub(crate) clock: Clock,
    pub(crate) realm: Mutex<Realm>,
    slots: Slots<B::Version>,
    transactions: Semaphore,
    renewals: Semaphore,
    has_warned_of_queue: AtomicBool,
}

impl<B: Backend> Records<B> {
    pub(crate) fn new(client: Client<B>, config: CasConfig, clock: Clock, realm: Realm) -> Records<B> {
        let concurrency = config.concurrency.clamp(1, Semaphore::MAX_PERMITS);
        Records {
            client,
            config,
            slots: Slots::new(clock.clone()),
            clock,
            realm: Mutex::new(realm),
            transactions: Semaphore::new(concurrency),
            renewals: Semaphore::new(concurrency),
            has_warned_of_queue: AtomicBool::new(false),
        }
    }

    /// Applies a step to a record of a name. A step that fails must leave the draft unchanged.
    pub(crate) async fn run<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        name: &LockName,
        space: Space,
        access: Access,
        step: impl Fn(&mut Draft<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Committed<T, B::Version>> {
        // Checked first, so that no step is left pending without a task to run it.
        let runtime = background_runtime()?;
        let slot = self.slot(name, space);
        let answer = slot.lane(access.part()).add(access, step);
        // Each step starts a task, which ends at once if another one has taken the step.
        runtime.spawn(self.clone().run_pending(slot, access.part()));
        match answer.await {
            Ok(result) => result,
            Err(_) => Err(interrupted()),
        }
    }

    /// As [`run`](Records::run), for the name of a claim.
    pub(crate) async fn run_for<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        claim: &Claim,
        access: Access,
        step: impl Fn(&mut Draft<'_>, &Claim) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Committed<T, B::Version>> {
        let owned = claim.clone();
        self.run(claim.name(), claim.share().space(), access, move |draft| step(draft, &owned)).await
    }

    /// Applies `look` to a holders' record that a call has read, which was sent at `sent`. Returns `None` if that takes
    /// a transaction, to reload the realm or to observe expiry without a server clock.
    pub(crate) fn view<T>(
        &self,
        name: &LockName,
        space: Space,
        read: Read<B::Version>,
        sent: Moment,
        look: impl Fn(&Draft<'_>) -> T,
    ) -> Result<Option<T>> {
        let slot = self.slot(name, space);
        let realm = locked(&self.realm).clone();
        let snapshot = Snapshot::decode(&slot.holders.key, name, space, &realm, read, sent)?;
        if snapshot.record.realm != realm || snapshot.stamp.date.is_none() {
            return Ok(None);
        }
        let Ok(memory) = slot.holders.memory.try_lock() else { return Ok(None) };
        let draft = snapshot.draft(&self.config, &memory.first_seen, None, sent, self.clock.now());
        Ok(Some(look(&draft)))
    }

    pub(super) fn slot(&self, name: &LockName, space: Space) -> Arc<Slot<B::Version>> {
        self.slots.get(name, space)
    }

    /// Returns false if this handle may not use the claim's queue record. The first waiter that finds so warns.
    pub(super) fn may_use_queue(&self, claim: &Claim) -> bool {
        let slot = self.slot(claim.name(), claim.share().space());
        let Some(error) = slot.queue_denial(self.clock.now()) else { return true };
        if !claim.queues() {
            return false;
        }
        let has_warned = self.has_warned_of_queue.swap(true, Ordering::Relaxed);
        if !has_warned {
            let key = &slot.queue.key;
            tracing::warn!(
                target: MISTAKE_TARGET,
                name = %claim.name(),
                %error,
                "without access to the queue record {key}, waiters are not listed and are served in no order; allow reading and writing it"
            );
        }
        false
    }

    /// Runs one transaction on this record, unless an earlier one has taken all steps.
    async fn run_pending(self: Arc<Self>, slot: Arc<Slot<B::Version>>, part: Part) {
        let lane = slot.lane(part);
        // The lane is locked first, so that the tasks of one busy record take only one permit.
        let mut memory = lane.memory.lock().await;
        if !lane.has_pending(|_| true) {
            return;
        }
        let _permit = loop {
            // Subscribed before the check, so that a renewal that is added in between is not missed.
            let hurry = lane.hurry.notified();
            if lane.has_pending(|access| access == Access::Renewal) {
                break self.renewals.acquire().await;
            }
            tokio::select! {
                biased;
                permit = self.transactions.acquire() => break permit,
                () = hurry => {}
            }
        };
        let link = Link {
            client: &self.client,
            config: &self.config,
            clock: &self.clock,
            realm: &self.realm,
            slot: &slot,
            part,
        };
        Transaction::new(link, &mut memory).run().await;
    }
}
