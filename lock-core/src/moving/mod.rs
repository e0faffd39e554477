//! [`Moving`]: a store that holds every lease in two stores, while a fleet moves from one to the other.
//!
//! | file | contents |
//! |---|---|
//! | `parts` | a claim's state in each store |
//! | `request` | acquiring and releasing, and the order that prevents deadlock |
//! | `renewal`, `convert` | renewing, upgrading and downgrading both leases |
//! | `holders` | showing and evicting the holders of both stores |
//! | `runs` | run records, which are read from both stores and written to both |
//! | `carry_over` | the pass that copies what only one store has, before that store is dropped |
//! | `carry_records`, `carry_holds`, `report` | its work on one name, and its result |
//! | `weaker` | the guarantees that both stores have |

mod carry_holds;
mod carry_over;
mod carry_records;
mod convert;
mod holders;
mod parts;
mod renewal;
mod report;
mod request;
mod runs;
mod weaker;

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{join, join3, try_join};

pub use self::carry_over::CarryOver;
use self::parts::{NEW, OLD, Parts};
pub use self::report::{CarryOverReport, carry_over_finding};
use crate::contract::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Fact, Finding, Listing, LockStore, Publisher,
    ReleaseOutcome, RenewalBatch, RunStore, TokenRaiser,
};
use crate::locks::settings::DEFAULT_CALL_TIMEOUT;
use crate::sync::locked;
use crate::types::{Clock, Effect, Error, Guarantees, HeldBy, LockName, Realm, Result, Space, WaitStyle};

/// The subjects of findings, by side.
const SUBJECTS: [&str; 2] = ["old store", "new store"];

/// Two stores as one. Its holders exclude those that use only the old store, and those that use only the new one.
///
/// Its realm is the old store's. Each token carries the [new store's](crate::FencingToken::in_new_store) too.
#[derive(Debug)]
pub(crate) struct Moving {
    stores: [Arc<dyn LockStore>; 2],
    guarantees: Guarantees,
    clock: Clock,
    call_timeout: Duration,
    /// Whether a read copies run records between the stores. It is false for tools, until they write some.
    copies: AtomicBool,
}

/// Combines two open stores as [`Connect::move_from`](crate::Connect::move_from) does, for the conformance suite.
pub fn moving_store(old: Arc<dyn LockStore>, new: Arc<dyn LockStore>) -> Arc<dyn LockStore> {
    Arc::new(Moving::new(old, new, Clock::system(), DEFAULT_CALL_TIMEOUT, true))
}

impl Moving {
    pub(crate) fn new(
        old: Arc<dyn LockStore>,
        new: Arc<dyn LockStore>,
        clock: Clock,
        call_timeout: Duration,
        copies: bool,
    ) -> Moving {
        let guarantees = weaker::of(&old.guarantees(), &new.guarantees());
        Moving { stores: [old, new], guarantees, clock, call_timeout, copies: copies.into() }
    }

    fn parts<'c>(&self, claim: &'c Claim) -> &'c Parts {
        claim.store_state(|| Parts::new([OLD, NEW].map(|side| Moving::new_part(claim, side))))
    }

    fn new_part(claim: &Claim, side: usize) -> Claim {
        let part = claim.for_part();
        part.set_token(claim.token().filter(|_| side == OLD));
        part
    }

    fn has_queue(&self) -> bool {
        self.guarantees.waiting == WaitStyle::Queued
    }

    async fn backlog_finding(&self) -> Finding {
        // The engine's timeout applies to the whole diagnosis.
        let limit = self.call_timeout / 4 * 3;
        let compared = tokio::time::timeout(limit, Box::pin(self.compare())).await;
        carry_over_finding(
            compared.unwrap_or_else(|_| Err(Error::no_answer("comparing the stores", limit, Effect::None))),
        )
    }

    /// The finding `capabilities`, if the new store lacks something that the old one has.
    fn capabilities_finding(&self) -> Option<Finding> {
        let losses = weaker::losses(&self.stores[OLD].guarantees(), &self.stores[NEW].guarantees());
        if losses.is_empty() {
            return None;
        }
        let losses: Vec<_> = losses.iter().map(ToString::to_string).collect();
        Some(Finding::info("capabilities", format!("the new store is weaker than the old: {}", losses.join("; "))))
    }

    /// Makes a call to each store concurrently.
    async fn both<'s, T, F>(&'s self, call: impl Fn(&'s dyn LockStore) -> F) -> Result<[T; 2]>
    where
        F: Future<Output = Result<T>>,
    {
        let (old, new) = try_join(call(&*self.stores[OLD]), call(&*self.stores[NEW])).await?;
        Ok([old, new])
    }
}

#[async_trait]
impl LockStore for Moving {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        let of_side = |side: usize| self.stores[side].facts().into_iter().map(move |fact| fact.about(SUBJECTS[side]));
        of_side(OLD).chain(of_side(NEW)).collect()
    }

    fn realm(&self) -> Realm {
        self.stores[OLD].realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.request_both(claim).await
    }

    async fn wait(&self, claim: &Claim, _held: &Contention) -> Result<()> {
        let parts = self.parts(claim);
        let refusal = locked(&parts.refusal).clone();
        let Some((side, held)) = refusal else { return std::future::pending().await };
        self.stores[side].wait(&parts.claim(side), &held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.renew_both(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.release_both(claim, linger).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        None
    }

    fn converter(&self) -> Option<&dyn Converter> {
        self.stores.iter().all(|store| store.converter().is_some()).then_some(self)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        self.stores.iter().all(|store| store.publisher().is_some()).then_some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        self.stores.iter().all(|store| store.run_store().is_some()).then_some(self)
    }

    fn has_permits(&self) -> bool {
        self.stores.iter().all(|store| store.has_permits())
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.holders(name, space).await
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        // Those that have reached the new store are ahead.
        let [old, new] = self.both(|store| store.waiters(name, space)).await?;
        Ok([new, old].concat())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.list_both(space, after, limit).await
    }

    async fn list_all(&self, timeout: Duration) -> Result<Listing> {
        self.list_all_of_both(timeout).await
    }

    fn bounds_scans(&self) -> bool {
        true
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.evict(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        Err(Error::invalid_config("a move has two realms; connect to the restored store alone to start a new one"))
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        let (old, new, backlog) =
            join3(self.stores[OLD].diagnose(), self.stores[NEW].diagnose(), self.backlog_finding()).await;
        let mut findings = vec![backlog];
        findings.extend(self.capabilities_finding());
        for (found, subject) in [old, new].into_iter().zip(SUBJECTS) {
            let found = found.unwrap_or_else(|error| vec![Finding::error("connection", error.to_string())]);
            findings.extend(found.into_iter().map(|finding| finding.about(subject)));
        }
        Ok(findings)
    }

    fn migrates_on_write(&self) -> bool {
        self.stores.iter().any(|store| store.migrates_on_write())
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    async fn close(&self) {
        join(self.stores[OLD].close(), self.stores[NEW].close()).await;
    }
}
