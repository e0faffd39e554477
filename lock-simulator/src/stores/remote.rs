//! [`Remote`]: a memory store at the other end of a link.

use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Guarantees, HeldBy, Lease, LockName, LockStore,
    MemoryStore, Publisher, RaiseOutcome, Realm, RecordStore, ReleaseOutcome, RenewalBatch, Result, RunStore, Share,
    Space, StoredRecord, StoredRuns, TokenRaiser, async_trait,
};

use crate::link::Link;
use crate::scenario::StoreKind;
use crate::timeline::RarePath;

#[derive(Debug)]
pub(super) struct Remote {
    pub(super) store: MemoryStore,
    pub(super) link: Link,
    pub(super) kind: StoreKind,
}

/// Evaluates `$operation` at the server. Each delivery of the call has its own clones of the store and the arguments.
macro_rules! call {
    ($remote:ident, $verb:literal, |$store:ident $(, $argument:ident)*| $operation:expr) => {{
        $(let $argument = $argument.to_owned();)*
        $remote.link.call($verb, &|| {
            let $store = $remote.store.clone();
            $(let $argument = $argument.clone();)*
            Box::pin(async move { $operation })
        })
        .await
    }};
}

#[async_trait]
impl LockStore for Remote {
    fn guarantees(&self) -> Guarantees {
        self.store.guarantees()
    }

    fn realm(&self) -> Realm {
        self.store.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let kind = self.kind;
        let mut attempt = call!(self, "request", |store, claim| {
            let attempt = store.request(&claim).await;
            let is_evicted = attempt.as_ref().is_err_and(|error| !error.is_retryable());
            if is_evicted && kind == StoreKind::TwoStepQueue {
                // The copy has the same holder, and no memory of the eviction.
                store.request(&claim.for_member(true)).await?;
            }
            attempt
        })?;
        match &mut attempt {
            Attempt::Held(held) if kind == StoreKind::IdleSessions => held.session = None,
            Attempt::Granted(Lease { session: Some(session), .. }) if session.remaining() < session.ttl() / 4 => {
                self.link.process.timeline.reach(RarePath::GrantedOnAgedSession);
            }
            _ => {}
        }
        Ok(attempt)
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.link.watch(self.store.wait(claim, held)).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        if batch.sessions().next().is_some() {
            // A session cannot be renewed without being confirmed, so that happens when the reply arrives.
            self.link.call("heartbeat", &|| Box::pin(async { Ok(()) })).await?;
            return self.store.renew(batch).await;
        }
        let clock = batch.clock();
        let claims: Vec<Claim> = batch.leases().map(|(_, claim)| claim.clone()).collect();
        let copy = call!(self, "renew", |store, clock, claims| {
            let copy = RenewalBatch::new(&clock, claims);
            store.renew(&copy).await.map(|()| copy)
        })?;
        for (renewal, copied) in batch.iter().zip(&copy) {
            renewal.answer(copied.outcome().expect("the memory store answers every renewal"));
        }
        Ok(())
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        call!(self, "release", |store, claim| store.release(&claim, linger).await)
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        Some(self)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        Some(self)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(self)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        call!(self, "inspect", |store, name| store.inspect(&name, space).await)
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        call!(self, "waiters", |store, name| store.waiters(&name, space).await)
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let after = after.cloned();
        call!(self, "list", |store, after| store.list(space, after.as_ref(), limit).await)
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        call!(self, "break", |store, name, seen| store.break_lock(&name, &seen, how).await)
    }

    async fn new_realm(&self) -> Result<Realm> {
        call!(self, "new realm", |store| store.new_realm().await)
    }
}

#[async_trait]
impl Converter for Remote {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        call!(self, "convert", |store, claim| store.convert(&claim, token, to).await)
    }
}

#[async_trait]
impl Publisher for Remote {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        call!(self, "publish", |store, claim, value| store.publish(&claim, &value).await)
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        self.link.watch(self.store.changed(name, seen)).await
    }
}

#[async_trait]
impl TokenRaiser for Remote {
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
        call!(self, "raise", |store, claim| store.raise(&claim, number).await)
    }

    fn record_store(&self) -> Option<&dyn RecordStore> {
        Some(self)
    }
}

#[async_trait]
impl RecordStore for Remote {
    async fn read_record(&self) -> Result<StoredRecord> {
        call!(self, "read record", |store| store.read_record().await)
    }

    async fn replace_record(&self, before: &StoredRecord, text: &str) -> Result<bool> {
        call!(self, "replace record", |store, before, text| store.replace_record(&before, &text).await)
    }
}

#[async_trait]
impl RunStore for Remote {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        call!(self, "read runs", |store, name| store.read_runs(&name).await)
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let holder = holder.cloned();
        let before = before.cloned();
        let text = text.map(str::to_owned);
        let timeline = &self.link.process.timeline;
        call!(self, "replace runs", |store, timeline, name, holder, before, text| {
            let is_replaced = store.replace_runs(&name, holder.as_ref(), before.as_ref(), text.as_deref()).await?;
            if is_replaced
                && let Some(claim) = &holder
                && has_later_lease(&store, claim).await?
            {
                locked(&timeline.revived_writers).insert(claim.holder());
            }
            Ok(is_replaced)
        })
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let after = after.cloned();
        call!(self, "list runs", |store, after| store.list_runs(after.as_ref(), limit).await)
    }
}

/// True if the claim's holder has the lock under a later token than the claim was granted.
async fn has_later_lease(store: &MemoryStore, claim: &Claim) -> Result<bool> {
    let Some(granted) = claim.token() else { return Ok(false) };
    let holders = store.inspect(claim.name(), Space::Locks).await?;
    let own = holders.into_iter().find(|by| by.holder == Some(claim.holder()));
    Ok(own.and_then(|by| by.token).is_some_and(|token| token.number() > granted))
}
