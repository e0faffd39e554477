//! Frozen: a store and its driver, written against the traits of `13a0f63` with only the methods that those required.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold::store::{
    Attempt, BreakMode, Claim, Clock, ClockKind, Contention, Converter, Driver, Error, Eviction, Expiry, Fault,
    FencingToken, Finding, Guarantees, HeldBy, Holder, Lease, LockName, LockStore, Publisher, QuorumDriver,
    RaiseOutcome, Realm, RecordStore, Registry, ReleaseOutcome, RenewalBatch, RenewalOutcome, Result, Retention, Share,
    Space, StoreKind, StoreUrl, StoredRecord, TokenRaiser, async_trait,
};
use tokio::time::Instant;

use crate::compat::{Outcome, SECOND};

#[derive(Debug)]
struct MapStore {
    realm: Realm,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last_token: u64,
    rows: BTreeMap<LockName, Row>,
    record: Option<String>,
}

#[derive(Debug)]
struct Row {
    holder: Holder,
    token: u64,
    until: Instant,
}

impl State {
    fn own(&mut self, claim: &Claim) -> Option<&mut Row> {
        self.rows.get_mut(claim.name()).filter(|row| row.holder == claim.holder())
    }
}

impl MapStore {
    fn new() -> MapStore {
        MapStore { realm: Realm::fresh("map"), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap();
        state.rows.retain(|_, row| row.until > Instant::now());
        state
    }
}

#[async_trait]
impl LockStore for MapStore {
    fn guarantees(&self) -> Guarantees {
        Guarantees::NONE.tokens_survive(Fault::Pause.into()).expiry(Expiry::Ttl(ClockKind::Wall))
    }

    fn realm(&self) -> Realm {
        self.realm.clone()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let state = &mut *self.state();
        let row = state.rows.entry(claim.name().clone()).or_insert_with(|| {
            state.last_token += 1;
            Row { holder: claim.holder(), token: state.last_token, until: Instant::now() }
        });
        if row.holder != claim.holder() {
            return Ok(Attempt::Held(Contention::new(HeldBy::holder(row.holder), SECOND)));
        }
        row.until = Instant::now() + claim.ttl();
        let token = FencingToken::new(self.realm(), row.token);
        Ok(Attempt::Granted(Lease::new(claim.ttl(), Some(token), Retention::Complete)))
    }

    async fn wait(&self, _: &Claim, _: &Contention) -> Result<()> {
        std::future::pending().await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        for (renewal, claim) in batch.leases() {
            let renewed = self.state().own(claim).map(|row| row.until = Instant::now() + claim.ttl());
            renewal.answer(renewed.map_or(RenewalOutcome::NotHeld, |()| RenewalOutcome::HeldFor(claim.ttl())));
        }
        Ok(())
    }

    async fn release(&self, claim: &Claim, _: Duration) -> Result<ReleaseOutcome> {
        let ended = self.state().own(claim).map(|row| row.until = Instant::now());
        Ok(ended.map_or(ReleaseOutcome::NotHeld, |()| ReleaseOutcome::Held))
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        Some(self)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        Some(&Unsupported)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(&Unsupported)
    }

    async fn inspect(&self, name: &LockName, _: Space) -> Result<Vec<HeldBy>> {
        Ok(self.state().rows.get(name).map(|row| HeldBy::holder(row.holder)).into_iter().collect())
    }

    async fn waiters(&self, _: &LockName, _: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(&self, _: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let state = self.state();
        let rows = state.rows.iter().filter(|(name, _)| Some(*name) > after).take(limit);
        Ok(rows.map(|(name, row)| (name.clone(), vec![HeldBy::holder(row.holder)])).collect())
    }

    async fn break_lock(&self, _: &LockName, _: &HeldBy, _: BreakMode) -> Result<Option<Eviction>> {
        unsupported()
    }

    async fn new_realm(&self) -> Result<Realm> {
        unsupported()
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        Ok(vec![Finding::info("map", "locks are kept in memory")])
    }
}

#[async_trait]
impl TokenRaiser for MapStore {
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
        let mut state = self.state();
        let Some(row) = state.own(claim).filter(|row| row.token <= number) else { return Ok(RaiseOutcome::Refused) };
        row.token = number;
        state.last_token = state.last_token.max(number);
        Ok(RaiseOutcome::Raised)
    }

    fn record_store(&self) -> Option<&dyn RecordStore> {
        Some(self)
    }
}

#[async_trait]
impl RecordStore for MapStore {
    async fn read_record(&self) -> Result<StoredRecord> {
        Ok(StoredRecord { realm: self.realm(), text: self.state().record.clone() })
    }

    async fn replace_record(&self, before: &StoredRecord, text: &str) -> Result<bool> {
        let mut state = self.state();
        if before.realm == self.realm && before.text == state.record {
            state.record = Some(text.to_owned());
        }
        Ok(state.record.as_deref() == Some(text))
    }
}

/// Pins the signatures of the traits whose capabilities the store does not offer.
struct Unsupported;

fn unsupported<T>() -> Result<T> {
    Err(Error::invalid_config("not supported by this store"))
}

#[async_trait]
impl Converter for Unsupported {
    async fn convert(&self, _: &Claim, _: u64, _: Share) -> Result<Option<Lease>> {
        unsupported()
    }
}

#[async_trait]
impl Publisher for Unsupported {
    async fn publish(&self, _: &Claim, _: &[u8]) -> Result<bool> {
        unsupported()
    }

    async fn changed(&self, _: &LockName, _: &[HeldBy]) -> Result<()> {
        unsupported()
    }
}

/// Also takes the scheme `redis`, so that `redlock:` URLs can be opened without servers.
struct MapDriver;

#[async_trait]
impl Driver for MapDriver {
    fn kind(&self) -> StoreKind {
        StoreKind { schemes: &["map", "redis"], example: "map:", at_best: MapStore::new().guarantees(), provided: "" }
    }

    async fn open(&self, url: &StoreUrl, _: &Registry, _: &Clock) -> Result<Arc<dyn LockStore>> {
        url.only_keys(&["prefix"])?;
        Ok(Arc::new(MapStore::new()))
    }
}

pub(crate) fn registry() -> Registry {
    Registry::new().with(MapDriver).with(QuorumDriver::redlock())
}

#[tokio::test(start_paused = true)]
async fn it_excludes_and_renews_alone_and_in_a_quorum() -> Outcome {
    for url in ["map:", "redlock://a,b,c"] {
        let locks = registry().connect(url).await?;
        let lock = locks.lock("deploy").ttl(10 * SECOND);
        let first = lock.acquire().await?;
        first.while_held(tokio::time::sleep(30 * SECOND)).await?;
        assert!(lock.try_acquire().await?.is_none(), "{url}");
        assert_eq!(locks.inspect("deploy").await?[0].holder, Some(first.holder()), "{url}");
        let token = first.token_if_any().cloned();
        first.release().await?;
        assert!(lock.acquire().await?.token_if_any() > token.as_ref(), "{url}");
    }
    Ok(())
}
