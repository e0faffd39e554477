//! The holders of two stores: showing them, their published values, and evicting them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{select, try_join};

use super::Moving;
use super::parts::{NEW, OLD};
use crate::contract::has_news;
use crate::contract::listing::listing_step;
use crate::contract::{BreakMode, Claim, Eviction, Listing, LockStore, Publisher};
use crate::types::{Effect, Error, ErrorKind, FencingToken, HeldBy, LockName, Result, Space};

impl Moving {
    pub(super) async fn holders(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let [old, new] = self.both(|store| store.inspect(name, space)).await?;
        self.without_waiters(name, space, old, new).await
    }

    /// Merges the holders, except for those that have the old store and still wait for the new one.
    async fn without_waiters(
        &self,
        name: &LockName,
        space: Space,
        mut old: Vec<HeldBy>,
        new: Vec<HeldBy>,
    ) -> Result<Vec<HeldBy>> {
        if !new.is_empty() && old.iter().any(|by| find(&new, by).is_none()) {
            // This user may not be allowed to read the queue.
            let waiters = self.stores[NEW].waiters(name, space).await.unwrap_or_default();
            old.retain(|by| find(&waiters, by).is_none());
        }
        Ok(self.merge(old, new))
    }

    fn merge(&self, old: Vec<HeldBy>, new: Vec<HeldBy>) -> Vec<HeldBy> {
        let one = |pair: Pair| match pair {
            [Some(old), Some(new)] => Some(joined(old, &new)),
            [old, new] => old.or(new),
        };
        let mut all: Vec<_> = pairs([old, new]).into_iter().filter_map(one).collect();
        if self.guarantees.tokens_survive.is_none() {
            all.iter_mut().for_each(|by| by.token = None);
        }
        all
    }

    pub(super) async fn list_both(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let pages = self.both(|store| self.scan(store, store.list(space, after, limit))).await?;
        self.merge_lists(space, pages, limit).await
    }

    pub(super) async fn list_all_of_both(&self, timeout: Duration) -> Result<Listing> {
        let [old, new] = self.both(|store| store.list_all(timeout)).await?;
        let locks = self.merge_lists(Space::Locks, [old.locks, new.locks], usize::MAX).await?;
        let mut permits = Vec::new();
        if self.has_permits() {
            permits = self.merge_lists(Space::Permits, [old.permits, new.permits], usize::MAX).await?;
        }
        let records = match (old.records, new.records) {
            _ if self.run_store().is_none() => Ok(Vec::new()),
            (Ok(old), Ok(new)) => Ok(old.into_iter().chain(new).collect::<BTreeSet<_>>().into_iter().collect()),
            (Err(error), _) | (_, Err(error)) => Err(error),
        };
        Ok(Listing::new(locks, permits, records))
    }

    /// Returns the first names that either store holds, with the holders of both.
    async fn merge_lists(
        &self,
        space: Space,
        lists: [Vec<(LockName, Vec<HeldBy>)>; 2],
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let mut names = BTreeMap::<_, [Vec<HeldBy>; 2]>::new();
        for (side, list) in lists.into_iter().enumerate() {
            for (name, holders) in list {
                names.entry(name).or_default()[side] = holders;
            }
        }
        let mut merged = Vec::new();
        for (name, [old, new]) in names.into_iter().take(limit) {
            let holders = listing_step(self.call_timeout, self.without_waiters(&name, space, old, new)).await?;
            merged.push((name, holders));
        }
        Ok(merged)
    }

    /// Applies the call timeout to a listing, unless its store limits each request.
    pub(super) async fn scan<T>(&self, store: &dyn LockStore, call: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = if store.bounds_scans() { Duration::MAX } else { self.call_timeout };
        tokio::time::timeout(limit, call).await.map_err(|_| Error::no_answer("listing", limit, Effect::None))?
    }

    pub(super) async fn evict(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let [old, new] = match seen.waiting {
            true => [Some(seen.clone()), Some(seen.clone())],
            false => {
                let sides = self.both(|store| store.inspect(name, seen.share.space())).await?;
                let is_seen = |pair: &Pair| pair.iter().flatten().any(|by| by.holder == seen.holder);
                pairs(sides).into_iter().find(is_seen).unwrap_or_default()
            }
        };
        let new = self.evict_from(NEW, name, seen, new, how).await?;
        Ok(match (self.evict_from(OLD, name, seen, old, how).await?, new) {
            (Some(old), Some(new)) => Some(Eviction::new(
                joined(old.evicted, &new.evicted),
                paired(old.token, new.token.as_ref()),
                old.free_in.max(new.free_in),
            )),
            (old, new) => old.or(new),
        })
    }

    async fn evict_from(
        &self,
        side: usize,
        name: &LockName,
        seen: &HeldBy,
        own: Option<HeldBy>,
        how: BreakMode,
    ) -> Result<Option<Eviction>> {
        let (store, Some(own)) = (&self.stores[side], own) else { return Ok(None) };
        // The store compares what the operator saw, so that a later lease of the same holder stays.
        let token = seen.token.as_ref().and_then(|token| token.in_realm(&store.realm())).or(own.token.clone());
        store.break_lock(name, &HeldBy { token, vacant: own.vacant && seen.vacant, ..own }, how).await
    }

    fn publishers(&self) -> Result<(&dyn Publisher, &dyn Publisher)> {
        let refusal = || Error::refused(ErrorKind::TooWeak, "one of the two stores does not support publishing values");
        self.stores[OLD].publisher().zip(self.stores[NEW].publisher()).ok_or_else(refusal)
    }
}

#[async_trait]
impl Publisher for Moving {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        let (publishers, parts) = (self.publishers()?, self.parts(claim));
        let [old, new] = [OLD, NEW].map(|side| parts.claim(side));
        old.set_value(value);
        new.set_value(value);
        let held = try_join(publishers.0.publish(&old, value), publishers.1.publish(&new, value)).await;
        let held = held.map_err(|error| Error::new(error.kind(), Effect::Unknown, error.to_string()))?;
        if held.0 != held.1 {
            // The guard must release the part that is left.
            claim.set_in_doubt();
        }
        Ok(held.0 && held.1)
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        let publishers = self.publishers()?;
        let [old, new] = self.both(|store| store.inspect(name, Space::Locks)).await?;
        if has_news(&self.without_waiters(name, Space::Locks, old.clone(), new.clone()).await?, seen) {
            return Ok(());
        }
        select(publishers.0.changed(name, &old), publishers.1.changed(name, &new)).await.factor_first().0
    }
}

/// One lease's entry in each store.
type Pair = [Option<HeldBy>; 2];

/// Matches the entries of two stores. Those of only the new one come first, because the others may be waiting for them.
fn pairs([old, new]: [Vec<HeldBy>; 2]) -> Vec<Pair> {
    let mut new: Vec<_> = new.into_iter().map(Some).collect();
    let mut take = |is_match: &dyn Fn(&HeldBy) -> bool| new.iter_mut().find_map(|it| it.take_if(|it| is_match(it)));
    let mut matched = Vec::new();
    for by in old {
        let same_holder = take(&|other| by.holder.is_some() && other.holder == by.holder);
        matched.push([Some(by), same_holder]);
    }
    // A minimum hold does not keep its holder's ID.
    for [by, other] in &mut matched {
        if let Some(by) = by.as_ref().filter(|by| by.vacant && other.is_none()) {
            *other = take(&|other| other.vacant && other.share.limit() == by.share.limit());
        }
    }
    new.into_iter().flatten().map(|by| [None, Some(by)]).chain(matched).collect()
}

/// Finds the entry of the same holder.
fn find<'h>(holders: &'h [HeldBy], by: &HeldBy) -> Option<&'h HeldBy> {
    holders.iter().find(|other| by.holder.is_some() && other.holder == by.holder)
}

/// One holder's entries in both stores, as one. Its lease ends with the first, and a vacancy with the last.
fn joined(old: HeldBy, new: &HeldBy) -> HeldBy {
    let (vacant, times) = (old.vacant || new.vacant, old.remaining.into_iter().chain(new.remaining));
    let remaining = if vacant { times.max() } else { times.min() };
    HeldBy { vacant, remaining, token: paired(old.token.clone(), new.token.as_ref()), ..old }
}

fn paired(old: Option<FencingToken>, new: Option<&FencingToken>) -> Option<FencingToken> {
    match (old, new) {
        (Some(old), Some(new)) => Some(old.with_new_store(new)),
        (old, _) => old,
    }
}
