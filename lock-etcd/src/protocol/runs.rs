//! The run records of jobs: one key per name, without a lease.

use std::time::Duration;

use etcd_client::{Compare, GetOptions, TxnOp, TxnOpResponse};
use futures_util::future::BoxFuture;
use lock_core::kit::listing_step;
use lock_core::{Claim, Error, ErrorExt as _, LockName, Result, Space, StoredRuns};

use super::Context;
use super::claim::ClaimState;
use super::holders::MAX_KEYS_PER_PAGE;
use crate::client::connect::CallKind;
use crate::client::txn::{delete, modified_at, txn};
use crate::error::unexpected_results;
use crate::layout::keys::{LockKey, range_end};

pub(crate) async fn read(cx: &Context, name: &LockName) -> Result<Option<StoredRuns>> {
    let key = cx.keys.runs_key(name);
    let Some(found) = read_in_realm(cx, key, GetOptions::new()).await?.pop() else { return Ok(None) };
    let text = String::from_utf8(found.value).map_err(|_| {
        let key = String::from_utf8_lossy(&found.key);
        Error::unexpected_reply(format!("the etcd key {key:?} is not a run record; delete it"))
    })?;
    Ok(Some(StoredRuns::new(text).with_version(found.mod_revision.unsigned_abs())))
}

pub(crate) async fn replace(
    cx: &Context,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    let Some(mut conditions) = holder.map_or(Some(Vec::new()), |claim| holds(claim, name)) else {
        return Ok(false);
    };
    let key = cx.keys.runs_key(name);
    // A missing key has revision zero, and no revision is ever repeated.
    let revision = before.map_or(0, |before| before.version.cast_signed());
    conditions.push(modified_at(&key, revision));
    let write = text.map_or_else(|| delete(&key), |text| TxnOp::put(&key[..], text, None));
    // The write is not nested, because some etcd versions would then let a read-only user make it.
    let mark = cx.mark();
    conditions.push(mark.is_unchanged.clone());
    let is_same_realm = TxnOp::txn(txn([mark.is_unchanged.clone()], [], []));
    let change = txn(conditions, [write], [is_same_realm]);
    let reply = cx.client.execute(CallKind::Request, "writing run records", change).await?;
    if !reply.succeeded && !reply.nested(0)?.succeeded {
        return Err(cx.client.refuse_other_realm(&mark).into());
    }
    Ok(reply.succeeded)
}

/// Lists the names that have run records. `timeout` applies to each request.
pub(crate) fn list<'a>(
    cx: &'a Context,
    after: Option<&'a LockName>,
    limit: usize,
    timeout: Duration,
) -> BoxFuture<'a, Result<Vec<LockName>>> {
    Box::pin(async move {
        let prefix = cx.keys.runs_prefix();
        let mut last = after.map_or(prefix.clone(), |name| cx.keys.runs_key(name));
        let mut names = vec![];
        while names.len() < limit {
            let count = (limit - names.len()).min(MAX_KEYS_PER_PAGE);
            let page = GetOptions::new().with_range(range_end(&prefix)).with_keys_only().with_limit(count as i64);
            let page = listing_step(timeout, read_in_realm(cx, [&last[..], &[0]].concat(), page)).await?;
            let name_of = |key: &LockKey| LockName::new(str::from_utf8(key.key.strip_prefix(&prefix[..])?).ok()?).ok();
            names.extend(page.iter().filter_map(name_of));
            let Some(key) = page.last() else { break };
            last.clone_from(&key.key);
        }
        Ok(names)
    })
}

/// The conditions that the claim still holds `name` exclusively; `None` if it is known not to.
///
/// A key that has reached the head of its queue stays there for as long as it is the claim's own.
fn holds(claim: &Claim, name: &LockName) -> Option<Vec<Compare>> {
    let entry = ClaimState::of(claim).entry().filter(|entry| entry.token.is_some() && entry.share().is_exclusive())?;
    if claim.name() != name || claim.share().space() != Space::Locks {
        return None;
    }
    entry.ownership_conditions()
}

/// Reads linearizably, and fails in another realm.
async fn read_in_realm(cx: &Context, key: Vec<u8>, options: GetOptions) -> Result<Vec<LockKey>> {
    match cx.run_in_realm("reading run records", TxnOp::get(key, Some(options))).await?.ops.first() {
        Some(TxnOpResponse::Get(read)) => Ok(read.kvs().iter().map(LockKey::of).collect()),
        _ => Err(unexpected_results()),
    }
}
