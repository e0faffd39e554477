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

/// How many ticks longer than the evicted lease a lock stays blocked, to allow for opening the blocking session.
const BLOCK_SLACK_TICKS: u32 = 2;

/// Evicts the holder that was `seen`. Returns `None` if it no longer holds the name.
///
/// Its node is deleted. If the name is to stay blocked, the same transaction creates a replacement on a session without
/// heartbeats, so all programs keep waiting until that session expires.
pub(crate) async fn break_lock(
    cx: &Context,
    name: &LockName,
    seen: &HeldBy,
    mode: BreakMode,
) -> Result<Option<Eviction>> {
    let is_seen = |by: &HeldBy| by.holder == seen.holder && (seen.holder.is_some() || by.info == seen.info);
    let holders = holders(cx, name, seen.share.space()).await?;
    let held = holders.into_iter().map(|entry| (cx.held_by(&entry), entry));
    let Some((evicted, entry)) = held.into_iter().find(|(by, _)| is_seen(by)) else { return Ok(None) };
    entry.refuse_data()?;
    // No later conflicting holder has a smaller token, even one that has been queued for a long time.
    let token = Some(cx.token(entry.token().saturating_add(1)));
    let free_in = match mode {
        BreakMode::Now => {
            let reader = cx.client.reader().await?;
            let deleted = reader.call(|client| delete_node(client, entry.path, "breaking a lock")).await?;
            deleted.then_some(Duration::ZERO)
        }
        // The name is already blocked.
        BreakMode::Revoke if evicted.vacant => Some(evicted.remaining.unwrap_or_default()),
        BreakMode::Revoke => block_lock(cx, &entry).await?,
    };
    Ok(free_in.map(|free_in| Eviction::new(evicted, token, free_in)))
}

/// Replaces this node with one that has no holder, and returns the time until it expires. Returns `None` if the node
/// was already gone.
async fn block_lock(cx: &Context, entry: &ListedEntry) -> Result<Option<Duration>> {
    // The TTL of another program's session is unknown, so assume the maximum.
    let ttl = entry.session_ttl().map_or(MAX_SESSION_TTL, |ttl| ttl.max(cx.min_ttl()));
    let slack = cx.tick * BLOCK_SLACK_TICKS;
    let began = cx.clock.now();
    let opened = cx.client.open(ttl.saturating_add(slack), true).await?;
    // The server counts the TTL from the opening of the session. The later write extends it only after a delay.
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
    let Some((dir, _)) = entry.path.rsplit_once('/') else { return Ok(None) };
    let blocking = format!("{dir}/{}", entry.entry_name.replacement(blocker));
    let data = encode_vacancy(blocker, entry.record.as_ref(), opened.ttl);
    let mode = CreateMode::Ephemeral.with_acls(cx.acls);
    match replace_node(&opened.client, &entry.path, &blocking, &data, &mode).await.writing("breaking a lock") {
        Err(failed) if failed.error.may_have_taken_effect() => {
            Err(Error::new(failed.error.kind(), Effect::Unknown, format!("{}; inspect the lock again", failed.error)))
        }
        replaced => Ok(replaced?.then_some(opened.ttl)),
    }
}
