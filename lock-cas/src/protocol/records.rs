//! [`Records`]: runs steps on the records of names.
//!
//! The steps that one handle has pending for a name share one write, so its tasks never conflict with each other.
//! A background task runs them, because a caller's future may stop being polled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use lock_core::internal::background_runtime;
use lock_core::kit::locked;
use lock_core::{Claim, Clock, LockName, Realm, Result, Space};
use tokio::sync::Semaphore;

use super::claim::Seen;
use super::draft::Draft;
use super::slot::{Access, Slot};
use super::transaction::Transaction;
use crate::backend::Backend;
use crate::client::{Client, interrupted};
use crate::config::CasConfig;

/// The number of concurrent transactions. Renewals have as many again, so that a burst cannot delay them.
const MAX_TRANSACTIONS: usize = 32;

pub(crate) struct Records<B: Backend> {
    pub(crate) client: Client<B>,
    pub(crate) config: CasConfig,
    pub(crate) clock: Clock,
    pub(crate) realm: Mutex<Realm>,
    slots: Mutex<Slots<B::Version>>,
    transactions: Semaphore,
    renewals: Semaphore,
}

struct Slots<V> {
    by_name: BTreeMap<(Space, LockName), Arc<Slot<V>>>,
    sweep_at: usize,
}

impl<B: Backend> Records<B> {
    pub(crate) fn new(client: Client<B>, config: CasConfig, clock: Clock, realm: Realm) -> Records<B> {
        let slots = Mutex::new(Slots { by_name: BTreeMap::new(), sweep_at: 0 });
        let (transactions, renewals) = (Semaphore::new(MAX_TRANSACTIONS), Semaphore::new(MAX_TRANSACTIONS));
        Records { client, config, clock, realm: Mutex::new(realm), slots, transactions, renewals }
    }

    /// Applies a step to the record of a name. A step that fails must leave the draft unchanged.
    pub(crate) async fn run<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        name: &LockName,
        space: Space,
        access: Access,
        step: impl Fn(&mut Draft<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Result<(T, Seen<B::Version>)> {
        let (runtime, slot) = (background_runtime()?, self.slot(name, space));
        let answer = slot.add(access, step);
        runtime.spawn(self.clone().run_pending(slot));
        answer.await.unwrap_or_else(|_| Err(interrupted()))
    }

    /// As [`run`](Records::run), for the name of a claim.
    pub(crate) async fn run_for<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        claim: &Claim,
        access: Access,
        step: impl Fn(&mut Draft<'_>, &Claim) -> Result<T> + Send + Sync + 'static,
    ) -> Result<(T, Seen<B::Version>)> {
        let owned = claim.clone();
        self.run(claim.name(), claim.share().space(), access, move |draft| step(draft, &owned)).await
    }

    pub(super) fn slot(&self, name: &LockName, space: Space) -> Arc<Slot<B::Version>> {
        let (mut slots, now) = (locked(&self.slots), self.clock.now());
        if slots.by_name.len() > slots.sweep_at {
            let is_useful = |slot: &Slot<_>| slot.memory.try_lock().map_or(true, |memory| memory.is_useful(now));
            slots.by_name.retain(|_, slot| Arc::strong_count(slot) > 1 || is_useful(slot));
            slots.sweep_at = (2 * slots.by_name.len()).max(256);
        }
        let new = || Arc::new(Slot::new(name.clone(), space, now));
        slots.by_name.entry((space, name.clone())).or_insert_with(new).clone()
    }

    async fn run_pending(self: Arc<Self>, slot: Arc<Slot<B::Version>>) {
        let mut memory = slot.memory.lock().await;
        if !slot.has_pending(|_| true) {
            return;
        }
        let _permit = loop {
            let hurry = slot.hurry.notified();
            if slot.has_pending(|access| access == Access::Renewal) {
                break self.renewals.acquire().await;
            }
            tokio::select! {
                biased;
                permit = self.transactions.acquire() => break permit,
                () = hurry => {}
            }
        };
        let Records { client, config, clock, realm, .. } = &*self;
        Transaction { client, config, clock, realm, slot: &slot }.run(&mut memory).await;
    }
}
