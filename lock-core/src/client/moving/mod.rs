//! [`Moving`]: a store that holds every lease in two stores, while a fleet moves from one to the other.
//!
//! | file | contents |
//! |---|---|
//! | `sides`, `parts` | a value for each store; a claim's state in each |
//! | `request`, `lease` | acquiring, in the order that prevents deadlock; one lease from two grants |
//! | `renewal`, `convert`, `release` | renewing, upgrading, downgrading and releasing both leases |
//! | `holders`, `pairs` | showing and evicting the holders of both stores; matching their entries |
//! | `publish` | a holder's value in both stores |
//! | `runs` | run records, which are read from both stores and written to both |
//! | `carry_over` | the pass that copies what only one store has, before that store is dropped |
//! | `carry_records`, `carry_holds`, `report` | its work on one name, and its result |
//! | `weaker` | the guarantees that both stores have |

mod carry_holds;
mod carry_over;
mod carry_records;
mod convert;
mod holders;
mod lease;
mod pairs;
mod parts;
mod publish;
mod release;
mod renewal;
mod report;
mod request;
mod runs;
mod sides;
mod weaker;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{join, join3};

pub use self::carry_over::CarryOver;
use self::parts::Parts;
pub use self::report::{CarryOverReport, carry_over_finding};
use self::sides::{Side, Sides, try_both};
use crate::client::locks::LocksBuilder;
use crate::client::locks::settings::{DEFAULT_CALL_TIMEOUT, Settings};
use crate::contract::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Fact, Finding, LeasePasser, Listing, LockStore,
    Publisher, ReleaseOutcome, RenewalBatch, RunStore, StoreHints, TokenRaiser, can_contain_permits,
};
use crate::types::sync::locked;
use crate::types::{
    Clock, Effect, Error, ErrorExt as _, ErrorKind, Guarantees, HeldBy, LockName, Realm, Result, Space, WaitStyle,
};

/// Two stores as one. Its holders exclude those that use only the old store, and those that use only the new one.
///
/// Its realm is the old store's. Each token carries the [new store's](crate::FencingToken::in_new_store) too.
#[derive(Debug)]
pub(crate) struct Moving {
    stores: Sides<Arc<dyn LockStore>>,
    guarantees: Guarantees,
    clock: Clock,
    call_timeout: Duration,
    /// Whether a read copies run records between the stores. It is false for tools, until they write some.
    copies_on_read: AtomicBool,
}

/// Combines two open stores as [`Connect::move_from`](crate::Connect::move_from) does, for the conformance suite.
pub fn moving_store(old: Arc<dyn LockStore>, new: Arc<dyn LockStore>) -> Arc<dyn LockStore> {
    moving_locks(old, new).store
}

/// Like [`moving_store`], but returns the builder of a handle that can also [carry over](crate::Locks::carry_over).
pub fn moving_locks(old: Arc<dyn LockStore>, new: Arc<dyn LockStore>) -> LocksBuilder {
    let mut settings = Settings::default();
    let copies_on_read = true;
    let store = Moving::combine(old, new, &mut settings, copies_on_read);
    LocksBuilder { store, settings }
}

impl Moving {
    /// Returns the combined store, and notes it in the settings of its handle.
    pub(crate) fn combine(
        old: Arc<dyn LockStore>,
        new: Arc<dyn LockStore>,
        settings: &mut Settings,
        copies_on_read: bool,
    ) -> Arc<dyn LockStore> {
        let moving = Arc::new(Moving {
            guarantees: weaker::of(&old.guarantees(), &new.guarantees()),
            stores: Sides { old, new },
            clock: settings.clock.clone(),
            call_timeout: settings.call_timeout.unwrap_or(DEFAULT_CALL_TIMEOUT),
            copies_on_read: AtomicBool::new(copies_on_read),
        });
        settings.moving = Some(moving.clone());
        moving
    }

    fn parts<'c>(&self, claim: &'c Claim) -> &'c Parts {
        claim.store_state(|| Parts::new(claim))
    }

    fn has_queue(&self) -> bool {
        self.guarantees.waiting == WaitStyle::Queued
    }

    async fn backlog_finding(&self) -> Finding {
        // Comparing large stores would delay the other findings for minutes.
        let limit = self.call_timeout / 4 * 3;
        let reports = match tokio::time::timeout(limit, Box::pin(self.compare())).await {
            Ok(reports) => reports,
            Err(_) => Err(Error::no_answer("comparing the stores", limit, Effect::None)),
        };
        carry_over_finding(reports)
    }

    /// Applies the call timeout to one store's diagnosis, unless that store limits each request.
    async fn diagnose_side(&self, side: Side) -> Result<Vec<Finding>> {
        let store = &self.stores[side];
        let limit = if store.hints().bounds_diagnosis { Duration::MAX } else { self.call_timeout };
        match tokio::time::timeout(limit, store.diagnose()).await {
            Ok(findings) => findings,
            Err(_) => Err(Error::no_answer("diagnosing", limit, Effect::None)),
        }
    }

    /// The finding `capabilities`, if the new store lacks something that the old one has.
    fn capabilities_finding(&self) -> Option<Finding> {
        let losses = weaker::losses(&self.stores.old.guarantees(), &self.stores.new.guarantees());
        if losses.is_empty() {
            return None;
        }
        let losses: Vec<_> = losses.iter().map(ToString::to_string).collect();
        Some(Finding::info("capabilities", format!("the new store is weaker than the old: {}", losses.join("; "))))
    }

    /// True if both stores pass this test.
    fn both(&self, test: fn(&dyn LockStore) -> bool) -> bool {
        test(&*self.stores.old) && test(&*self.stores.new)
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl LockStore for Moving {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        let mut facts = Vec::new();
        for side in Side::BOTH {
            for fact in self.stores[side].facts() {
                facts.push(fact.about(side.subject()));
            }
        }
        facts
    }

    fn realm(&self) -> Realm {
        self.stores.old.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.request_both(claim).await
    }

    async fn wait(&self, claim: &Claim, _held: &Contention) -> Result<()> {
        let parts = self.parts(claim);
        let refusal = locked(&parts.refusal).clone();
        // Without a place in a store, nothing notifies the claim, and the engine asks again after its delay.
        let Some(refusal) = refusal else { return std::future::pending().await };
        let part = parts.claim(refusal.side);
        self.stores[refusal.side].wait(&part, &refusal.held).await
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
        if self.both(|store| store.converter().is_some()) { Some(self) } else { None }
    }

    /// A lease in one of the stores is not a grant.
    fn lease_passer(&self) -> Option<&dyn LeasePasser> {
        None
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        if self.both(|store| store.publisher().is_some()) { Some(self) } else { None }
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        if self.both(|store| store.run_store().is_some()) { Some(self) } else { None }
    }

    fn hints(&self) -> StoreHints {
        let old = self.stores.old.hints();
        let new = self.stores.new.hints();
        let timeout_hint = match (old.timeout_hint, new.timeout_hint) {
            (None, None) => None,
            (Some(old), None) => Some(format!("{old}, and check the new store")),
            (None, Some(new)) => Some(format!("{new}, and check the old store")),
            (Some(old), Some(new)) => Some(format!("for the old store, {old}; for the new one, {new}")),
        };
        StoreHints {
            has_permits: can_contain_permits(&*self.stores.old) && can_contain_permits(&*self.stores.new),
            races_for_permits: old.races_for_permits || new.races_for_permits,
            refuses_reused_holders: old.refuses_reused_holders || new.refuses_reused_holders,
            bounds_scans: true,
            bounds_diagnosis: true,
            timeout_hint,
        }
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.holders(name, space).await
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let waiters = try_both(self.stores.old.waiters(name, space), self.stores.new.waiters(name, space)).await?;
        // Those that have reached the new store are ahead.
        Ok([waiters.new, waiters.old].concat())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.list_both(space, after, limit).await
    }

    async fn list_all(&self, timeout: Duration) -> Result<Listing> {
        self.list_all_of_both(timeout).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.evict(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        Err(Error::invalid_config("a move has two realms; connect to the restored store alone to start a new one"))
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        let (old, new, backlog) =
            join3(self.diagnose_side(Side::Old), self.diagnose_side(Side::New), self.backlog_finding()).await;
        let is_silent = |error: &Error| error.kind() == ErrorKind::TimedOut;
        if old.as_ref().is_err_and(is_silent) && new.as_ref().is_err_and(is_silent) {
            return new;
        }
        let mut findings = vec![backlog];
        findings.extend(self.capabilities_finding());
        findings.extend(findings_about(Side::Old, old));
        findings.extend(findings_about(Side::New, new));
        Ok(findings)
    }

    async fn close(&self) {
        join(self.stores.old.close(), self.stores.new.close()).await;
    }
}

/// Names the store in each finding of its diagnosis. An error becomes a finding, so that the other store's are shown.
fn findings_about(side: Side, diagnosis: Result<Vec<Finding>>) -> Vec<Finding> {
    let findings = match diagnosis {
        Ok(findings) => findings,
        Err(error) => vec![Finding::error("connection", error.to_string())],
    };
    findings.into_iter().map(|finding| finding.about(side.subject())).collect()
}
