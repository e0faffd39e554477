//! Listing locks and their holders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use lock_core::{ErrorKind, HeldBy, LockName, Result, Share, Space};
use redis::Value as Answer;

use crate::error;
use crate::node::Node;
use crate::reply::{remaining_from_pttl, text_at};
use crate::routed::Routed;
use crate::router::Router;
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::store::RedisStore;
use crate::value::{LockValue, share_with_limit};

/// Limit of keys that one call reads.
const MAX_INSPECT_BATCH: usize = 256;
/// Keys that one `SCAN` visits, matching or not. The server does nothing else for these few milliseconds.
const SCAN_STEP: usize = 4_000;

impl RedisStore {
    /// Up to `limit` held names after `after`, in their order.
    pub(crate) async fn list_after(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let mut after = after.cloned();
        loop {
            let names = self
                .scan_names(&self.keys.names(space), |key| self.keys.name(space, key), after.as_ref(), limit)
                .await?;
            let held = self.holders_of(space, &names).await?;
            // A page whose locks have all ended meanwhile is not the end of the list.
            if !held.is_empty() || names.is_empty() {
                return Ok(held);
            }
            after = names.into_iter().next_back();
        }
    }

    /// The holders of one name.
    pub(crate) async fn inspect_name(&self, space: Space, name: &LockName) -> Result<Vec<HeldBy>> {
        let held = self.holders_of(space, std::slice::from_ref(name)).await?;
        Ok(held.into_iter().flat_map(|(_, holders)| holders).collect())
    }

    /// The holders of those of these names that are held, in the order of names.
    async fn holders_of(&self, space: Space, names: &[LockName]) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let mut by_slot: BTreeMap<u16, Vec<&LockName>> = BTreeMap::new();
        for name in names {
            by_slot.entry(self.keys.lock_slot(name)).or_default().push(name);
        }
        let batches =
            by_slot.iter().flat_map(|(slot, names)| names.chunks(MAX_INSPECT_BATCH).map(|batch| (*slot, batch)));
        let values = try_join_all(batches.map(|(slot, batch)| self.values_in_slot(slot, space, batch))).await?;
        let holders = values.into_iter().flatten().map(|(name, value, remaining)| async move {
            let holders = match value.is_text() {
                true => vec![value.into_held_by(&self.tokens.realm(), share_with_limit(space, 1), remaining)],
                false => self.sharers(space, &name, remaining).await?,
            };
            Ok((name, holders))
        });
        let mut holders = join_all(holders).await.into_iter().collect::<Result<Vec<_>>>()?;
        holders.retain(|(_, holders)| !holders.is_empty());
        holders.sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok(holders)
    }

    /// The values at the keys of these names of one slot, and their remaining time.
    async fn values_in_slot(
        &self,
        slot: u16,
        space: Space,
        names: &[&LockName],
    ) -> Result<Vec<(LockName, LockValue, Option<Duration>)>> {
        let keys: Vec<String> = names.iter().map(|name| self.keys.of_name(space, name)).collect();
        let call = ScriptCall::new(Script::Inspect, &keys, &[]);
        let mut values = Vec::with_capacity(names.len());
        let (answer, connection) = match self.connections()?.router.run_splittable(slot, call).await? {
            Routed::Done(answer, connection) => (answer, connection),
            Routed::SlotSplit => {
                for name in names.chunks(1) {
                    values.extend(Box::pin(self.values_in_slot(slot, space, name)).await?);
                }
                return Ok(values);
            }
        };
        let unexpected = || error::unexpected_reply(&connection.endpoint.to_string(), Script::Inspect.action());
        let Answer::Array(answers) = answer else { return Err(unexpected()) };
        for (at, name) in names.iter().enumerate() {
            match (answers.get(2 * at), answers.get(2 * at + 1)) {
                (Some(Answer::Nil), Some(_)) => {}
                (Some(Answer::BulkString(value)), Some(Answer::Int(remaining))) => {
                    values.push(((*name).clone(), LockValue::parse(value), remaining_from_pttl(*remaining)));
                }
                _ => return Err(unexpected()),
            }
        }
        Ok(values)
    }

    /// The sharers of a name whose key is no text, in the order of their tokens. If it is of another
    /// program, or this user may not look at sharers, nothing is known of its holder.
    async fn sharers(&self, space: Space, name: &LockName, remaining: Option<Duration>) -> Result<Vec<HeldBy>> {
        let keys = [self.keys.of_name(space, name), self.keys.shares(space, name)];
        let call = ScriptCall::new(Script::InspectShares, &keys, &[]);
        let (answer, connection) = match self.connections()?.router.run(self.keys.lock_slot(name), call).await {
            Err(error) if error.kind() == ErrorKind::Denied => {
                return Ok(vec![LockValue::default().into_held_by(&self.tokens.realm(), Share::Lock, remaining)]);
            }
            answer => answer?,
        };
        let unexpected = || error::unexpected_reply(&connection.endpoint.to_string(), Script::InspectShares.action());
        let Answer::Array(parts) = answer else { return Err(unexpected()) };
        let mut holders = Vec::with_capacity(parts.len() / 3);
        for sharer in parts.chunks(3) {
            let [Answer::BulkString(value), Answer::Int(pttl), _] = sharer else { return Err(unexpected()) };
            let limit = text_at(sharer, 2).and_then(|limit| limit.parse().ok()).ok_or_else(unexpected)?;
            let (value, share) = (LockValue::parse(value), share_with_limit(space, limit));
            holders.push((value.token(), value.into_held_by(&self.tokens.realm(), share, remaining_from_pttl(*pttl))));
        }
        holders.sort_by_key(|(token, by)| (*token, by.holder));
        Ok(holders.into_iter().map(|(_, by)| by).collect())
    }

    /// The first `limit` names after `after` that have a key which matches `pattern`.
    pub(crate) async fn scan_names(
        &self,
        pattern: &str,
        name_of: impl Fn(&[u8]) -> Option<LockName>,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<LockName>> {
        let mut names = BTreeSet::new();
        for node in self.connections()?.router.all().await? {
            let mut cursor = 0_u64;
            loop {
                let (next, keys) = self.scan(&node, cursor, pattern).await?;
                for key in keys {
                    let Some(name) = name_of(&key).filter(|name| after.is_none_or(|after| name > after)) else {
                        continue;
                    };
                    names.insert(name);
                    if names.len() > limit {
                        names.pop_last();
                    }
                }
                cursor = next;
                if cursor == 0 {
                    break;
                }
            }
        }
        Ok(names.into_iter().collect())
    }

    /// One step of `SCAN`: the next cursor, and keys.
    pub(crate) async fn scan(&self, node: &Arc<Node>, cursor: u64, pattern: &str) -> Result<(u64, Vec<Vec<u8>>)> {
        const ACTION: &str = "listing locks";
        let mut scan = redis::cmd("SCAN");
        scan.arg(cursor).arg("MATCH").arg(pattern).arg("COUNT").arg(SCAN_STEP);
        let answer = Router::command(node, ACTION, &scan).await?;
        redis::from_redis_value(answer).map_err(|_| error::unexpected_reply(node.name(), ACTION))
    }
}
