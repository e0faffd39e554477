//! Breaking a lock: an operator evicts its holder.

use std::time::Duration;

use lock_core::{BreakMode, Effect, Error, ErrorKind, Eviction, HeldBy, Holder, LockName, Result};
use zookeeper_client::CreateMode;

use super::inspect::holders;
use crate::client::connect::MAX_SESSION_TTL;
use crate::client::nodes::{delete_node, replace_node};
use crate::error::Reply as _;
use crate::layout::record::{ListedEntry, encode_vacancy};
use crate::protocol::Context;

/// The time for which a lock stays blocked longer than the lease of its evicted holder, in ticks:
/// for opening the session that blocks it.
const BLOCK_SLACK_TICKS: u32 = 2;

/// Evicts the holder that was seen; `None` if it does not hold the name by now.
///
/// Its node is deleted. If the name is to stay blocked, another node is made in its place in
/// the same transaction, on a session without heartbeats: all programs go on waiting until that
/// has ended.
pub(crate) async fn break_lock(
    cx: &Context,
    name: &LockName,
    seen: &HeldBy,
    how: BreakMode,
) -> Result<Option<Eviction>> {
    let is_seen = |by: &HeldBy| by.holder == seen.holder && (seen.holder.is_some() || by.info == seen.info);
    let holders = holders(cx, name, seen.share.space()).await?;
    let held = holders.into_iter().map(|entry| (cx.held_by(&entry), entry));
    let Some((evicted, entry)) = held.into_iter().find(|(by, _)| is_seen(by)) else { return Ok(None) };
    entry.refuse_data()?;
    // No later holder that it excludes has a smaller one: the next may have stood in the queue
    // for long.
    let token = Some(cx.token(entry.token().saturating_add(1)));
    let free_in = match how {
        BreakMode::Now => {
            let reader = cx.client.reader().await?;
            let deleted = reader.call(|client| delete_node(client, entry.path, "breaking a lock")).await?;
            deleted.then_some(Duration::ZERO)
        }
        // It already is as it shall be.
        BreakMode::Revoke if evicted.vacant => Some(evicted.remaining.unwrap_or_default()),
        BreakMode::Revoke => block_lock(cx, &entry).await?,
    };
    Ok(free_in.map(|free_in| Eviction::new(evicted, token, free_in)))
}

/// Replaces this node by one that no holder has; gives the time until that goes. `None` if the
/// node was not there any more.
async fn block_lock(cx: &Context, entry: &ListedEntry) -> Result<Option<Duration>> {
    // Nobody else knows the TTL of another program's session: it is at most the longest one.
    let ttl = entry.session_ttl().map_or(MAX_SESSION_TTL, |ttl| ttl.max(cx.min_ttl()));
    let slack = cx.tick * BLOCK_SLACK_TICKS;
    let began = cx.clock.now();
    let opened = cx.client.open(ttl.saturating_add(slack), true).await?;
    // The server counts the TTL from the opening of the session; the write on it counts only
    // somewhat later.
    if cx.clock.now().since(began) > slack {
        let text = "opening the session that blocks the lock took too long; try again";
        return Err(Error::refused(ErrorKind::Unavailable, text));
    }
    if let Some(needed) = entry.session_ttl().filter(|needed| *needed > opened.ttl) {
        return Err(Error::invalid_config(format!(
            "the holder's lease lasts {needed:?}, but this server can block the lock for only {:?}; raise its \
             maxSessionTimeout, or stop the holder and use `break --now`",
            opened.ttl
        )));
    }
    let blocker = Holder::fresh();
    let Some((folder, _)) = entry.path.rsplit_once('/') else { return Ok(None) };
    let blocking = format!("{folder}/{}", entry.entry_name.replacement(blocker));
    let data = encode_vacancy(blocker, entry.record.as_ref(), opened.ttl);
    let mode = CreateMode::Ephemeral.with_acls(cx.acls);
    match replace_node(&opened.client, &entry.path, &blocking, &data, &mode).await.writing("breaking a lock") {
        Err(failed) if failed.error.may_have_taken_effect() => {
            Err(Error::new(failed.error.kind(), Effect::Unknown, format!("{}; inspect the lock again", failed.error)))
        }
        replaced => Ok(replaced?.then_some(opened.ttl)),
    }
}
