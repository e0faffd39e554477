//! A store that implements `LockStore` directly, with leases in a JSON file shared by the processes of one machine.
//! Start from `custom_backend.rs` instead if your server has conditional writes.
//!
//! The store implements only single operations; the core handles waiting, retries and renewal scheduling. A
//! real store should also run the `lock-conformance` suite; see `docs/guides/writing-a-store.md`.
//!
//! Run with `cargo run --example custom_store`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use leasehold::store::{
    Attempt, BreakMode, Claim, ClockKind, Contention, Converter, Effect, Error, ErrorKind, Eviction, Expiry, Fault,
    FencingToken, Finding, Guarantees, HeldBy, Holder, HolderInfo, Lease, LockName, LockStore, Locks, Publisher, Realm,
    ReleaseOutcome, RenewalBatch, RenewalOutcome, Result, Retention, Space,
};
use serde::{Deserialize, Serialize};

#[derive(Debug)]
struct JsonStore(PathBuf);

#[derive(Default, Serialize, Deserialize)]
struct Contents {
    last_token: u64, // outlives every row, so that tokens rise
    rows: BTreeMap<LockName, Row>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Row {
    holder: Holder,
    info: HolderInfo,
    token: u64,
    until: SystemTime,
    revoked: bool,
}

impl JsonStore {
    /// Applies a change atomically, under a file lock.
    async fn step<T: Send + 'static>(&self, change: impl FnOnce(&mut Contents) -> T + Send + 'static) -> Result<T> {
        let path = self.0.clone();
        let step = move || -> std::io::Result<T> {
            let lock = File::create(path.with_extension("lock"))?;
            lock.lock()?;
            let mut contents: Contents =
                if path.exists() { serde_json::from_slice(&fs::read(&path)?)? } else { Contents::default() };
            contents.rows.retain(|_, row| row.until > SystemTime::now());
            let answer = change(&mut contents);
            fs::write(path.with_extension("new"), serde_json::to_vec_pretty(&contents)?)?;
            fs::rename(path.with_extension("new"), &path)?;
            Ok(answer)
        };
        let done = tokio::task::spawn_blocking(step).await.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
        let unknown =
            |error| Error::new(ErrorKind::Unavailable, Effect::Unknown, "file access failed").with_source(error);
        done.map_err(unknown)
    }

    fn token(&self, number: u64) -> FencingToken {
        FencingToken::new(self.realm(), number)
    }

    fn held_by(&self, row: Row) -> HeldBy {
        let mut by = HeldBy::holder(row.holder);
        by.remaining = row.until.duration_since(SystemTime::now()).ok();
        by.token = Some(self.token(row.token));
        (by.info, by.vacant) = (Some(row.info), row.revoked);
        by
    }
}

#[leasehold::store::async_trait]
impl LockStore for JsonStore {
    /// Nothing is synced, so a power loss can lose rows. Leases expire by the wall clock.
    fn guarantees(&self) -> Guarantees {
        let crash = Fault::Crash.into();
        Guarantees::NONE.records_survive(crash).tokens_survive(crash).expiry(Expiry::Ttl(ClockKind::Wall))
    }

    fn realm(&self) -> Realm {
        Realm::new(format!("json:{}", self.0.display()))
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let owned = claim.clone();
        let granted = self.step(move |contents| {
            if let Some(row) = contents.rows.get(owned.name()).filter(|row| row.holder != owned.holder()) {
                return Err(row.clone()); // held: a request for a held lock writes nothing
            }
            let before = contents.rows.get(owned.name()).map(|row| row.token);
            let token = before.unwrap_or(contents.last_token + 1); // a repeated request keeps its token
            contents.last_token = contents.last_token.max(token);
            let (info, until) = (owned.info().clone(), SystemTime::now() + owned.ttl());
            contents
                .rows
                .insert(owned.name().clone(), Row { holder: owned.holder(), info, token, until, revoked: false });
            Ok(token)
        });
        Ok(match granted.await? {
            Ok(number) => Attempt::Granted(Lease::new(claim.ttl(), Some(self.token(number)), Retention::Complete)),
            Err(row) => Attempt::Held(Contention::new(self.held_by(row), Duration::from_millis(50))),
        })
    }

    async fn wait(&self, _claim: &Claim, _held: &Contention) -> Result<()> {
        std::future::pending().await // no notifications, so the core polls
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        for (renewal, claim) in batch.leases() {
            let owned = claim.clone();
            let renewed = self.step(move |contents| {
                let row = contents.rows.get_mut(owned.name()).filter(|row| row.holder == owned.holder());
                row.map(|row| row.until = SystemTime::now() + owned.ttl())
            });
            renewal.answer(match renewed.await? {
                Some(()) => RenewalOutcome::HeldFor(claim.ttl()),
                None => RenewalOutcome::NotHeld,
            });
        }
        Ok(()) // after an error, the core retries the unanswered renewals
    }

    async fn release(&self, claim: &Claim, _linger: Duration) -> Result<ReleaseOutcome> {
        let owned = claim.clone();
        let own = move |contents: &mut Contents| {
            let held = contents.rows.get(owned.name()).is_some_and(|row| row.holder == owned.holder());
            held.then(|| contents.rows.remove(owned.name()))
        };
        Ok(if self.step(own).await?.is_some() { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
    }

    fn converter(&self) -> Option<&dyn Converter> {
        None // it has only locks: no readers, no permits
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        None
    }

    async fn inspect(&self, name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        let name = name.clone();
        let row = self.step(move |contents| contents.rows.get(&name).cloned()).await?;
        Ok(row.map(|row| self.held_by(row)).into_iter().collect())
    }

    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(
        &self,
        _space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let after = after.cloned();
        let rows = self.step(|contents| contents.rows.clone()).await?;
        let rows = rows.into_iter().filter(|(name, _)| after.as_ref().is_none_or(|after| name > after));
        Ok(rows.take(limit).map(|(name, row)| (name, vec![self.held_by(row)])).collect())
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let (name, seen) = (name.clone(), seen.holder);
        let broken = self.step(move |contents| {
            let old = contents.rows.get(&name).filter(|row| Some(row.holder) == seen)?.clone();
            contents.last_token += 1;
            contents.rows.remove(&name);
            if how == BreakMode::Revoke {
                let blocked = Row { holder: Holder::fresh(), token: contents.last_token, revoked: true, ..old.clone() };
                contents.rows.insert(name, blocked);
            }
            Some((old, contents.last_token))
        });
        Ok(broken.await?.map(|(old, number)| {
            let evicted = self.held_by(old);
            let free_in = evicted.remaining.filter(|_| how == BreakMode::Revoke).unwrap_or_default();
            Eviction::new(evicted, Some(self.token(number)), free_in)
        }))
    }

    async fn new_realm(&self) -> Result<Realm> {
        Err(Error::invalid_config("this store's realm is its path; move the file to start a new one"))
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.step(|_| ()).await?;
        let text = format!("{} can be read and written; a power loss can lose locks and tokens", self.0.display());
        Ok(vec![Finding::info("file", text)])
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("locks.json");
    // Two programs that share nothing but the file.
    let (ours, theirs) = (Locks::new(JsonStore(path.clone())), Locks::new(JsonStore(path)));

    let guard = ours.lock("deploy").acquire().await?;
    assert!(theirs.lock("deploy").try_acquire().await?.is_none(), "two holders at once");
    println!(
        "The second handle cannot acquire the lock: it is held by {}.",
        theirs.inspect("deploy").await?.pop().expect("it is held")
    );

    let waiter = tokio::spawn(theirs.lock("deploy").acquire());
    let first = guard.token_if_any().cloned();
    guard.release().await?;
    let guard = waiter.await??;
    println!("After the release, the second handle holds it with token {:?}.", guard.token_if_any());
    assert!(guard.token_if_any() > first.as_ref(), "tokens must rise");

    let refused = ours.for_correctness().expect_err("a store that may lose its counter");
    println!("Requiring correctness fails: {refused}.");
    drop(guard);
    Ok(())
}
