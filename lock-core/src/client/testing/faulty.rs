//! [`Faulty`]: a store whose calls are delayed, repeated or lost.

use std::collections::HashMap;
use std::fmt;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;

use super::disturbance::{Call, Disturbance, Mix, Plan};
use super::late_calls::{LateCalls, sleep};
use crate::contract::claim::WeakClaim;
use crate::contract::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Fact, Finding, Lease, LeasePasser, Listing, LockStore,
    Publisher, RaiseOutcome, RecordStore, ReleaseOutcome, RenewalBatch, RunStore, StoreHints, StoredRecord, StoredRuns,
    TokenRaiser,
};
use crate::types::sync::locked;
use crate::types::{
    Effect, Error, ErrorKind, Guarantees, HeldBy, Holder, LockName, LossReason, Realm, Result, Share, Space,
};

/// A store wrapper that delays, duplicates or drops calls and loses replies, following a script or a seeded
/// random schedule.
///
/// A delayed call is applied even if its caller was dropped. A *session* renewal cannot be applied without
/// also being confirmed, so for sessions a lost reply behaves like a call that never arrived.
pub struct Faulty {
    store: Arc<dyn LockStore>,
    shared: Arc<Shared>,
}

/// The state that the wrappers from [`Faulty::around`] have in common.
struct Shared {
    plan: Mutex<Plan>,
    requested: Mutex<RequestedClaims>,
    late_calls: LateCalls,
}

impl Faulty {
    /// Wraps a store, initially without faults.
    pub fn new(store: Arc<dyn LockStore>) -> Arc<Faulty> {
        Faulty::with(store, Plan::default())
    }

    /// Wraps a store, with random faults determined by the seed.
    pub fn random(store: Arc<dyn LockStore>, seed: u64, mix: Mix) -> Arc<Faulty> {
        Faulty::with(store, Plan::random(seed, mix))
    }

    fn with(store: Arc<dyn LockStore>, plan: Plan) -> Arc<Faulty> {
        let shared = Shared { plan: Mutex::new(plan), requested: Mutex::default(), late_calls: LateCalls::default() };
        Arc::new(Faulty { store, shared: Arc::new(shared) })
    }

    /// Wraps another client of the same data. Both wrappers follow one plan, and count their calls together.
    pub(super) fn around(&self, store: Arc<dyn LockStore>) -> Arc<Faulty> {
        Arc::new(Faulty { store, shared: self.shared.clone() })
    }

    /// Disturbs the next calls of this kind, in this order.
    pub fn script(&self, call: Call, disturbances: impl IntoIterator<Item = Disturbance>) {
        self.plan().script(call, disturbances);
    }

    /// Disturbs every call of this kind from now on.
    pub fn always(&self, call: Call, disturbance: Disturbance) {
        self.plan().always(call, disturbance);
    }

    /// Stops injecting faults. Calls already in flight are unaffected.
    pub fn heal(&self) {
        self.plan().clear();
    }

    /// Ends every lease on this name and notifies each holder immediately, rather than at its next renewal.
    /// Returns the number of leases.
    ///
    /// Prefer [`TestStore::lose`](crate::testing::TestStore::lose), which takes a string and is not async. On another
    /// store, write `faults.lose(&"export".parse()?, why).await?`.
    ///
    /// # Errors
    ///
    /// Any error from the wrapped store.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, some of the leases may have ended.
    pub async fn lose(&self, name: &LockName, why: LossReason) -> Result<usize> {
        let mut lost = 0;
        for space in [Space::Locks, Space::Permits] {
            for by in self.store.inspect(name, space).await?.into_iter().filter(|by| !by.vacant) {
                let claim = by.holder.and_then(|holder| locked(&self.shared.requested).of(holder));
                // End the validity before the store can grant the name to another holder.
                if let Some(claim) = claim {
                    claim.lose(why);
                }
                self.store.break_lock(name, &by, BreakMode::Now).await?;
                lost += 1;
            }
        }
        Ok(lost)
    }

    /// Number of calls of this kind so far.
    pub fn calls(&self, call: Call) -> usize {
        self.plan().count(call)
    }

    /// Waits until all delayed and duplicated calls have completed.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn late_calls_end(&self) {
        self.shared.late_calls.end().await;
    }

    fn plan(&self) -> MutexGuard<'_, Plan> {
        locked(&self.shared.plan)
    }

    async fn disturb<T, F>(&self, kind: Call, call: impl Fn() -> F + Send) -> Result<T>
    where
        T: Send,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let disturbance = self.plan().next(kind);
        match disturbance {
            Disturbance::Pass => call().await,
            Disturbance::Delay(time) => delayed(Some(time), call(), None).await,
            Disturbance::DelayBoth(time) => delayed(Some(time), call(), Some(time)).await,
            Disturbance::DelayReply(time) => delayed(None, call(), Some(time)).await,
            Disturbance::Fail => Err(not_applied()),
            Disturbance::Deny => Err(denied()),
            Disturbance::FailApplied => {
                let _ = call().await;
                Err(lost_reply())
            }
            Disturbance::LoseReply => {
                let _ = call().await;
                pending().await
            }
            Disturbance::Hang => pending().await,
            Disturbance::ApplyLate(time) => {
                self.shared.late_calls.spawn_after(time, call());
                Err(lost_reply())
            }
            Disturbance::ApplyTwice(time) => {
                let reply = call().await;
                self.shared.late_calls.spawn_after(time, call());
                reply
            }
        }
    }

    /// A batch of the same leases whose answers are discarded; `None` if the batch contains a
    /// session.
    fn copy(batch: &RenewalBatch) -> Option<RenewalBatch> {
        let claims: Vec<Claim> = batch.leases().map(|(_, claim)| claim.clone()).collect();
        (claims.len() == batch.len()).then(|| RenewalBatch::new(batch.clock(), claims))
    }

    async fn renew_copy(&self, batch: &RenewalBatch) -> Option<(RenewalBatch, Result<()>)> {
        let copy = Faulty::copy(batch)?;
        let renewed = self.store.renew(&copy).await;
        Some((copy, renewed))
    }

    fn spawn_renewal(&self, time: Duration, batch: &RenewalBatch) {
        if let Some(copy) = Faulty::copy(batch) {
            let store = self.store.clone();
            self.shared.late_calls.spawn_after(time, async move { store.renew(&copy).await });
        }
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl LockStore for Faulty {
    fn guarantees(&self) -> Guarantees {
        self.store.guarantees()
    }

    fn facts(&self) -> Vec<Fact> {
        self.store.facts()
    }

    fn hints(&self) -> StoreHints {
        // A disturbance can hang a diagnosis outside the inner store's timeouts.
        StoreHints { bounds_diagnosis: false, ..self.store.hints() }
    }

    fn realm(&self) -> Realm {
        self.store.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        locked(&self.shared.requested).add(claim);
        self.disturb(Call::Request, || {
            let (store, claim) = (self.store.clone(), claim.clone());
            async move { store.request(&claim).await }
        })
        .await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.store.wait(claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        let disturbance = self.plan().next(Call::Renew);
        match disturbance {
            Disturbance::Pass => self.store.renew(batch).await,
            Disturbance::Delay(time) | Disturbance::DelayBoth(time) => {
                sleep(time).await;
                self.store.renew(batch).await
            }
            Disturbance::DelayReply(time) => match self.renew_copy(batch).await {
                Some((copy, renewed)) => {
                    sleep(time).await;
                    for (entry, copied) in batch.iter().zip(&copy) {
                        if let Some(answer) = copied.outcome() {
                            entry.answer(answer);
                        }
                    }
                    renewed
                }
                None => {
                    sleep(time).await;
                    self.store.renew(batch).await
                }
            },
            Disturbance::Fail => Err(not_applied()),
            Disturbance::Deny => Err(denied()),
            Disturbance::FailApplied => {
                self.renew_copy(batch).await;
                Err(lost_reply())
            }
            Disturbance::LoseReply => {
                self.renew_copy(batch).await;
                pending().await
            }
            Disturbance::Hang => pending().await,
            Disturbance::ApplyLate(time) => {
                self.spawn_renewal(time, batch);
                Err(lost_reply())
            }
            Disturbance::ApplyTwice(time) => {
                self.spawn_renewal(time, batch);
                self.store.renew(batch).await
            }
        }
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.disturb(Call::Release, || {
            let (store, claim) = (self.store.clone(), claim.clone());
            async move { store.release(&claim, linger).await }
        })
        .await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        self.store.token_raiser().map(|_| self as &dyn TokenRaiser)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        self.store.converter().map(|_| self as &dyn Converter)
    }

    fn lease_passer(&self) -> Option<&dyn LeasePasser> {
        self.store.lease_passer()
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        self.store.publisher().map(|_| self as &dyn Publisher)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        self.store.run_store().map(|_| self as &dyn RunStore)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.disturb(Call::Inspect, || {
            let (store, name) = (self.store.clone(), name.clone());
            async move { store.inspect(&name, space).await }
        })
        .await
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.store.waiters(name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.store.list(space, after, limit).await
    }

    async fn list_all(&self, timeout: Duration) -> Result<Listing> {
        self.store.list_all(timeout).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.store.break_lock(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.store.new_realm().await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.disturb(Call::Diagnose, || {
            let store = self.store.clone();
            async move { store.diagnose().await }
        })
        .await
    }

    async fn close(&self) {
        self.store.close().await;
    }
}

#[async_trait]
impl Converter for Faulty {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        self.disturb(Call::Convert, || {
            let (store, claim) = (self.store.clone(), claim.clone());
            async move {
                let converter = store.converter().expect("BUG: the wrapped store has no converter");
                converter.convert(&claim, token, to).await
            }
        })
        .await
    }
}

#[async_trait]
impl Publisher for Faulty {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        self.disturb(Call::Publish, || {
            let (store, claim, value) = (self.store.clone(), claim.clone(), value.to_vec());
            async move {
                let publisher = store.publisher().expect("BUG: the wrapped store has no publisher");
                publisher.publish(&claim, &value).await
            }
        })
        .await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        self.store.publisher().expect("BUG: the wrapped store has no publisher").changed(name, seen).await
    }
}

#[async_trait]
impl TokenRaiser for Faulty {
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
        self.disturb(Call::Raise, || {
            let (store, claim) = (self.store.clone(), claim.clone());
            async move {
                let raise = store.token_raiser().expect("BUG: the wrapped store has no token raiser");
                raise.raise(&claim, number).await
            }
        })
        .await
    }

    fn record_store(&self) -> Option<&dyn RecordStore> {
        self.store.token_raiser()?.record_store().map(|_| self as &dyn RecordStore)
    }
}

#[async_trait]
impl RecordStore for Faulty {
    async fn read_record(&self) -> Result<StoredRecord> {
        self.disturb(Call::Record, || {
            let store = self.store.clone();
            async move { record_store_of(&*store).read_record().await }
        })
        .await
    }

    async fn replace_record(&self, before: &StoredRecord, text: &str) -> Result<bool> {
        self.disturb(Call::Record, || {
            let (store, before, text) = (self.store.clone(), before.clone(), text.to_owned());
            async move { record_store_of(&*store).replace_record(&before, &text).await }
        })
        .await
    }
}

#[async_trait]
impl RunStore for Faulty {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        self.disturb(Call::ReadRuns, || {
            let (store, name) = (self.store.clone(), name.clone());
            async move { run_store_of(&*store).read_runs(&name).await }
        })
        .await
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        self.disturb(Call::ReplaceRuns, || {
            let (store, name) = (self.store.clone(), name.clone());
            let (holder, before, text) = (holder.cloned(), before.cloned(), text.map(str::to_owned));
            async move { run_store_of(&*store).replace_runs(&name, holder.as_ref(), before.as_ref(), text.as_deref()).await }
        })
        .await
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        run_store_of(&*self.store).list_runs(after, limit).await
    }
}

fn run_store_of(store: &dyn LockStore) -> &dyn RunStore {
    store.run_store().expect("BUG: the wrapped store has no run store")
}

fn record_store_of(store: &dyn LockStore) -> &dyn RecordStore {
    store.token_raiser().and_then(TokenRaiser::record_store).expect("BUG: the wrapped store has no record store")
}

/// Runs a call with a sleep before it, after it, or both.
async fn delayed<T>(before: Option<Duration>, call: impl Future<Output = T>, after: Option<Duration>) -> T {
    if let Some(time) = before {
        sleep(time).await;
    }
    let reply = call.await;
    if let Some(time) = after {
        sleep(time).await;
    }
    reply
}

fn denied() -> Error {
    Error::refused(ErrorKind::Denied, "injected fault: access was denied")
}

fn not_applied() -> Error {
    Error::refused(ErrorKind::Unavailable, "injected fault: the call did not reach the store")
}

fn lost_reply() -> Error {
    Error::new(ErrorKind::Unavailable, Effect::Unknown, "injected fault: the response was lost")
}

impl fmt::Debug for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Faulty").field("store", &self.store).finish_non_exhaustive()
    }
}

/// The live claims that were requested from a store.
#[derive(Default)]
pub(super) struct RequestedClaims {
    claims: HashMap<Holder, WeakClaim>,
    sweep_at: usize,
}

/// The minimum number of entries for a sweep.
const MIN_SWEEP_ENTRIES: usize = 64;

impl RequestedClaims {
    pub(super) fn add(&mut self, claim: &Claim) {
        if self.claims.len() >= self.sweep_at {
            self.claims.retain(|_, claim| claim.upgrade().is_some());
            self.sweep_at = (2 * self.claims.len()).max(MIN_SWEEP_ENTRIES);
        }
        self.claims.insert(claim.holder(), claim.downgrade());
    }

    pub(super) fn of(&self, holder: Holder) -> Option<Claim> {
        self.claims.get(&holder)?.upgrade()
    }
}
