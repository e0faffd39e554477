//! The holders of two stores: showing them, and evicting them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join};

use super::Moving;
use super::pairs::{self, Pair};
use super::sides::{Side, Sides, try_both};
use crate::contract::listing::listing_step;
use crate::contract::{BreakMode, Eviction, Listing, LockStore as _, can_contain_permits};
use crate::types::{Effect, Error, ErrorExt as _, HeldBy, LockName, Result, Space};

/// Names with their holders, as a store lists them.
type HeldNames = Vec<(LockName, Vec<HeldBy>)>;

impl Moving {
    pub(super) async fn holders(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let holders = self.inspect_both(name, space).await?;
        self.merge_holders(name, space, holders).await
    }

    pub(super) async fn inspect_both(&self, name: &LockName, space: Space) -> Result<Sides<Vec<HeldBy>>> {
        try_both(self.stores.old.inspect(name, space), self.stores.new.inspect(name, space)).await
    }

    /// Merges the holders, except for those that have the old store and still wait for the new one.
    pub(super) async fn merge_holders(
        &self,
        name: &LockName,
        space: Space,
        mut holders: Sides<Vec<HeldBy>>,
    ) -> Result<Vec<HeldBy>> {
        let may_have_waiter = !holders.new.is_empty() && holders.old.iter().any(|by| !has_holder(&holders.new, by));
        if may_have_waiter {
            // This user may not be allowed to read the queue.
            let waiters = self.stores.new.waiters(name, space).await.unwrap_or_default();
            holders.old.retain(|by| !has_holder(&waiters, by));
        }
        let mut merged = Vec::new();
        for pair in pairs::of(holders) {
            let mut entry = match (pair.old, pair.new) {
                (Some(old), Some(new)) => pairs::joined(old, &new),
                (Some(only), None) | (None, Some(only)) => only,
                (None, None) => continue,
            };
            if self.guarantees.tokens_survive.is_none() {
                entry.token = None;
            }
            merged.push(entry);
        }
        Ok(merged)
    }

    pub(super) async fn list_both(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<HeldNames> {
        let old = self.scan(Side::Old, self.stores.old.list(space, after, limit));
        let new = self.scan(Side::New, self.stores.new.list(space, after, limit));
        let (old, new) = try_join(old, new).await?;
        self.merge_lists(space, old, new, limit).await
    }

    pub(super) async fn list_all_of_both(&self, timeout: Duration) -> Result<Listing> {
        let Sides { old, new } = try_both(self.stores.old.list_all(timeout), self.stores.new.list_all(timeout)).await?;
        let locks = self.merge_lists(Space::Locks, old.locks, new.locks, usize::MAX).await?;
        let permits = if can_contain_permits(self) {
            self.merge_lists(Space::Permits, old.permits, new.permits, usize::MAX).await?
        } else {
            Vec::new()
        };
        if self.run_store().is_none() {
            return Ok(Listing::new(locks, permits, Ok(Vec::new())));
        }
        let records = match (old.records, new.records) {
            (Ok(old), Ok(new)) => Ok(sorted_union(old, new)),
            (Err(error), _) | (_, Err(error)) => Err(error),
        };
        Ok(Listing::new(locks, permits, records))
    }

    /// Returns the first names that either store holds, with the holders of both.
    async fn merge_lists(&self, space: Space, old: HeldNames, new: HeldNames, limit: usize) -> Result<HeldNames> {
        let mut names = BTreeMap::<LockName, Sides<Vec<HeldBy>>>::new();
        for (name, holders) in old {
            names.entry(name).or_default().old = holders;
        }
        for (name, holders) in new {
            names.entry(name).or_default().new = holders;
        }
        let mut merged = Vec::new();
        for (name, holders) in names.into_iter().take(limit) {
            let holders = listing_step(self.call_timeout, self.merge_holders(&name, space, holders)).await?;
            merged.push((name, holders));
        }
        Ok(merged)
    }

    /// Applies the call timeout to a listing, unless its store limits each request.
    pub(super) async fn scan<T>(&self, side: Side, call: BoxFuture<'_, Result<T>>) -> Result<T> {
        let limit = if self.stores[side].hints().bounds_scans { Duration::MAX } else { self.call_timeout };
        match tokio::time::timeout(limit, call).await {
            Ok(listed) => listed,
            Err(_) => Err(Error::no_answer("listing", limit, Effect::None)),
        }
    }

    pub(super) async fn evict(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let entries = self.entries_of(name, seen).await?;
        // As in a release, the new store goes first, so that the next holder of the old one finds it free.
        let new = self.evict_from(Side::New, name, seen, entries.new, how).await?;
        let old = self.evict_from(Side::Old, name, seen, entries.old, how).await?;
        match (old, new) {
            (Some(old), Some(new)) => {
                let evicted = pairs::joined(old.evicted, &new.evicted);
                let token = pairs::joined_token(old.token, new.token.as_ref());
                Ok(Some(Eviction::new(evicted, token, old.free_in.max(new.free_in))))
            }
            (old, new) => Ok(old.or(new)),
        }
    }

    /// Returns each store's entry for the holder or waiter that an operator has seen.
    async fn entries_of(&self, name: &LockName, seen: &HeldBy) -> Result<Pair> {
        if seen.waiting {
            // It may be in either queue.
            return Ok(Pair { old: Some(seen.clone()), new: Some(seen.clone()) });
        }
        let holders = self.inspect_both(name, seen.share.space()).await?;
        let is_seen = |entry: &Option<HeldBy>| entry.as_ref().is_some_and(|by| by.holder == seen.holder);
        let pair = pairs::of(holders).into_iter().find(|pair| is_seen(&pair.old) || is_seen(&pair.new));
        Ok(pair.unwrap_or_default())
    }

    async fn evict_from(
        &self,
        side: Side,
        name: &LockName,
        seen: &HeldBy,
        entry: Option<HeldBy>,
        how: BreakMode,
    ) -> Result<Option<Eviction>> {
        let Some(mut entry) = entry else { return Ok(None) };
        let store = &self.stores[side];
        // The store compares what the operator saw, so that a later lease of the same holder stays.
        if let Some(token) = seen.token.as_ref().and_then(|token| token.in_realm(&store.realm())) {
            entry.token = Some(token);
        }
        entry.vacant = entry.vacant && seen.vacant;
        store.break_lock(name, &entry, how).await
    }
}

/// True if one of `entries` has the same holder as `entry`.
fn has_holder(entries: &[HeldBy], entry: &HeldBy) -> bool {
    entries.iter().any(|other| pairs::is_same_holder(entry, other))
}

/// The names of both lists, each once and in byte order.
pub(super) fn sorted_union(mut names: Vec<LockName>, mut others: Vec<LockName>) -> Vec<LockName> {
    names.append(&mut others);
    names.sort();
    names.dedup();
    names
}
