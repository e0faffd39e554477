//! Reading who holds a name, and who waits for it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, GetOptions, GetResponse, SortOrder, SortTarget};
use futures_util::future::try_join_all;
use lock_core::{HeldBy, LockName, Result, Space};

use crate::backend::Backend;
use crate::call::CallKind;
use crate::collision::{self, is_entry};
use crate::connections::MAX_IN_FLIGHT;
use crate::key_layout::range_end;
use crate::line::{Line, limit_of};
use crate::lock_key::LockKey;

/// Maximum number of keys in one page of a read, without and with their values. Etcd's clients take
/// messages of up to four megabytes.
const MAX_KEYS_PER_PAGE: i64 = 1_000;
const MAX_ENTRIES_PER_PAGE: i64 = 250;

pub(crate) struct LeaseTimes {
    /// An upper bound: etcd rounds down to whole seconds.
    pub(crate) remaining: Duration,
    pub(crate) granted: Duration,
}

impl Backend {
    /// The holders of a name, with the time for which their leases last.
    pub(crate) async fn read_holders(&self, space: Space, name: &LockName) -> Result<Vec<HeldBy>> {
        let keys = self.read_holder_keys(space, name).await?;
        Ok(self.describe_with_times(vec![(name, keys.1)]).await?.concat())
    }

    /// Describes the holders of each of these names. Each lease is read once: all locks of a process may share
    /// one.
    async fn describe_with_times(&self, keys: Vec<(&LockName, Vec<LockKey>)>) -> Result<Vec<Vec<HeldBy>>> {
        let leases = keys.iter().flat_map(|(_, keys)| keys).map(|key| key.lease_id);
        let leases: BTreeSet<_> = leases.collect();
        let remaining = try_join_all(leases.iter().map(|lease_id| self.read_lease_times(*lease_id))).await?;
        let remaining: HashMap<_, _> = leases.into_iter().zip(remaining).collect();
        let with_remaining = |(mut by, key): (HeldBy, &LockKey)| {
            // Without one, the lease has just ended.
            by.remaining = Some(remaining.get(&key.lease_id)?.as_ref()?.remaining);
            Some(by)
        };
        let descriptions = keys.iter().map(|(name, keys)| self.describe(name, keys));
        let descriptions = try_join_all(descriptions).await?.into_iter().zip(&keys);
        Ok(descriptions.map(|(by, (_, keys))| by.into_iter().zip(keys).filter_map(with_remaining).collect()).collect())
    }

    /// What the keys of all holders of a name say, with the epoch of a leader.
    pub(crate) async fn describe(&self, name: &LockName, keys: &[LockKey]) -> Result<Vec<HeldBy>> {
        let mut holders: Vec<_> = keys.iter().map(|key| self.held_by(key)).collect();
        if let ([leader], [by]) = (keys, &mut holders[..])
            && !by.vacant
            && by.token.is_none()
        {
            by.token = self.read_epoch(name, leader).await?;
        }
        Ok(holders)
    }

    /// The keys of the holders of a name, and the revision at which they were read. Fails if one is not a lock's.
    pub(crate) async fn read_holder_keys(&self, space: Space, name: &LockName) -> Result<(i64, Vec<LockKey>)> {
        let (revision, keys) = self.read_admitted(space, name).await?;
        collision::check(&self.layout.range(space, name), &keys)?;
        Ok((revision, keys))
    }

    /// The admitted keys of a name. For a lock that is the head of its queue, which is read alone.
    async fn read_admitted(&self, space: Space, name: &LockName) -> Result<(i64, Vec<LockKey>)> {
        let range = self.layout.range(space, name);
        let first = GetOptions::new().with_prefix().with_sort(SortTarget::Create, SortOrder::Ascend).with_limit(1);
        let reply = self.get(range.clone(), first).await?;
        let revision = reply.header().map_or(0, |header| header.revision());
        match LockKey::first(&reply) {
            Some(head) if limit_of(&range, &head) > 1 => {
                let (revision, line) = self.read_line(space, name).await?;
                Ok((revision, line.admitted))
            }
            head => Ok((revision, head.into_iter().collect())),
        }
    }

    /// The claims that wait for a name, first come first.
    pub(crate) async fn read_waiters(&self, space: Space, name: &LockName) -> Result<Vec<HeldBy>> {
        let (_, line) = self.read_line(space, name).await?;
        let waiting = |(ahead, key): &(u32, LockKey)| {
            let mut by = self.held_by(key);
            by.ahead = Some(*ahead);
            by
        };
        let range = self.layout.range(space, name);
        Ok(line.waiting.iter().filter(|(_, key)| is_entry(&range, key)).map(waiting).collect())
    }

    /// The keys that a name had at the revision of the first page, without those that left before their page.
    ///
    /// Later pages are not read at that revision, because a compaction can remove it.
    async fn read_line(&self, space: Space, name: &LockName) -> Result<(i64, Line)> {
        let range = self.layout.range(space, name);
        let (mut from, end, mut keys) = (range.clone(), range_end(&range), Vec::new());
        let mut revision = 0;
        loop {
            let page = GetOptions::new().with_range(end.clone()).with_limit(MAX_ENTRIES_PER_PAGE);
            let page = self.get(from, page).await?;
            if revision == 0 {
                revision = page.header().map_or(0, |header| header.revision());
            }
            keys.extend(page.kvs().iter().filter(|kv| kv.create_revision() <= revision).map(LockKey::of));
            match page.kvs().last().filter(|_| page.more()) {
                Some(last) => from = [last.key(), &[0]].concat(),
                None => return Ok((revision, Line::new(&range, keys))),
            }
        }
    }

    /// The times of an etcd lease; `None` if there is no such lease.
    pub(crate) async fn read_lease_times(&self, lease_id: i64) -> Result<Option<LeaseTimes>> {
        let read = |client: Arc<Client>| async move { client.lease_client().time_to_live(lease_id, None).await };
        let reply = self.members.call(CallKind::Request, "reading a lease's remaining time", read).await?.value;
        let granted = Duration::from_secs(reply.granted_ttl().unsigned_abs());
        let times = |left: u64| LeaseTimes { remaining: Duration::from_secs(left + 1).min(granted), granted };
        Ok(u64::try_from(reply.ttl()).ok().map(times))
    }

    pub(crate) async fn list_held(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let mut names = self.list_names(space).await?;
        names.retain(|name| after.is_none_or(|after| name > after));
        let names: Vec<_> = names.into_iter().collect();
        let mut held = Vec::new();
        for names in names.chunks(MAX_IN_FLIGHT) {
            let keys = try_join_all(names.iter().map(|name| self.read_admitted(space, name))).await?;
            let entries = names.iter().zip(keys).map(|(name, (_, mut keys))| {
                let range = self.layout.range(space, name);
                keys.retain(|key| is_entry(&range, key));
                (name, keys)
            });
            let holders = self.describe_with_times(entries.collect()).await?;
            held.extend(names.iter().cloned().zip(holders).filter(|(_, holders)| !holders.is_empty()));
            if held.len() >= limit {
                break;
            }
        }
        held.truncate(limit);
        Ok(held)
    }

    /// The names that may have a queue, sorted: etcd's own order is that of the encoded keys. From etcd 3.7, a
    /// reply without values has no leases either.
    async fn list_names(&self, space: Space) -> Result<BTreeSet<LockName>> {
        let mut names = BTreeSet::new();
        let mut from = self.layout.prefix_of(space).into_bytes();
        let end = range_end(&from);
        if from.is_empty() {
            from.push(0);
        }
        loop {
            let page = GetOptions::new().with_range(end.clone()).with_keys_only().with_limit(MAX_KEYS_PER_PAGE);
            let page = self.get(from, page).await?;
            names.extend(page.kvs().iter().filter_map(|kv| self.layout.name_of(space, kv.key())));
            match page.kvs().last().filter(|_| page.more()) {
                Some(last) => from = [last.key(), &[0]].concat(),
                None => return Ok(names),
            }
        }
    }

    pub(crate) async fn get(&self, key: Vec<u8>, options: GetOptions) -> Result<GetResponse> {
        let read = |client: Arc<Client>| {
            let (key, options) = (key.clone(), options.clone());
            async move { client.kv_client().get(key, Some(options)).await }
        };
        Ok(self.members.call(CallKind::Request, "inspecting", read).await?.value)
    }
}
