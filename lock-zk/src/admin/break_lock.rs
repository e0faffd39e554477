//! Breaking a lock: an operator evicts a holder or a waiter.

use std::time::Duration;

use lock_core::{BreakMode, Effect, Error, ErrorKind, Eviction, HeldBy, Holder, LockName, Result};
use zookeeper_client::{Client as ZkClient, CreateMode, CreateOptions, Error as ZkError, MultiWriteError};

use super::inspect::holders;
use crate::client::connect::MAX_SESSION_TTL;
use crate::client::nodes::{delete_node, make_container, replace_node};
use crate::error::Reply as _;
use crate::layout::entry_name::Form;
use crate::layout::record::{ListedEntry, encode_vacancy};
use crate::protocol::Context;
use crate::protocol::queue::read_entries;
use crate::protocol::vacancy::current_queue;

/// How many ticks longer than the evicted lease a lock stays blocked, to allow for opening the blocking session.
const BLOCK_SLACK_TICKS: u32 = 2;

/// Longer than the time between a waiter's requests, also when the server lowers both.
const EVICTION_MARKER_TTL: Duration = Duration::from_secs(60);
/// Keeps the transaction within `jute.maxbuffer`.
const MAX_BLOCKERS: usize = 500;
const MAX_EVICTION_ATTEMPTS: usize = 8;
const EVICTING: &str = "evicting a waiter";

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
    // Another program's node has no holder ID, so its information identifies it.
    let is_seen = |by: &HeldBy| by.holder == seen.holder && (seen.holder.is_some() || by.info == seen.info);
    let holders = holders(cx, name, seen.share.space()).await?;
    let mut held = holders.into_iter().map(|entry| (cx.held_by(&entry), entry));
    let Some((evicted, entry)) = held.find(|(by, _)| is_seen(by)) else { return Ok(None) };
    entry.refuse_data()?;
    // No later conflicting holder has a smaller token, even one that has been queued for a long time.
    let token = Some(cx.token(entry.token().saturating_add(1)));
    let free_in = match mode {
        BreakMode::Now => {
            let reader = cx.client.reader().await?;
            let deleted = reader.call(|client| delete_node(client, entry.path, "ending a lease")).await?;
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
    match replace_node(&opened.client, &entry.path, &blocking, &data, &mode).await.writing("ending a lease") {
        Err(failed) if failed.error.may_have_taken_effect() => {
            Err(Error::new(failed.error.kind(), Effect::Unknown, format!("{}; inspect the lock again", failed.error)))
        }
        replaced => Ok(replaced?.then_some(opened.ttl)),
    }
}

/// Evicts the waiter that was `seen`.
///
/// Exclusion depends on the queue: deleting the node of a waiter that has just been admitted would give the name two
/// holders. So the deletion is conditional on nodes that have kept the waiter out since it entered.
pub(crate) async fn evict_waiter(cx: &Context, name: &LockName, seen: &HeldBy) -> Result<Option<Eviction>> {
    let refuse =
        |why: &str| Error::invalid_config(format!("cannot evict a waiter for \"{name}\": {why}; stop its process"));
    // Another program may not check its own node after a wait.
    let holder = seen.holder.ok_or_else(|| refuse("it is another program"))?;
    let dir = cx.layout.dir(name, seen.share.space());
    let marker = cx.layout.eviction_marker(holder);
    // The marker ends with this session, which sends no heartbeats once it is dropped.
    let session = cx.client.open(EVICTION_MARKER_TTL, true).await?;
    for _ in 0..MAX_EVICTION_ATTEMPTS {
        let queue = current_queue(cx, &dir).await?.queue;
        // The other forms replace a holder's node.
        let waits =
            |at: &usize| !queue.is_admitted(*at) && matches!(queue.entries[*at].form, Form::Record | Form::Value(_));
        let Some(position) = queue.positions(holder).find(waits) else { return Ok(None) };
        let blockers = queue.blockers(position);
        let blockers = blockers.ok_or_else(|| refuse("only a minimum hold or an upgraded reader keeps it out"))?;
        if blockers.len() > MAX_BLOCKERS {
            return Err(refuse(&format!("its semaphore has more than {MAX_BLOCKERS} permits")));
        }
        let blockers: Vec<_> = blockers.into_iter().map(|entry| dir.entry_path(entry)).collect();
        let own = vec![queue.entries[position].clone()];
        let Some(entry) = read_entries(&cx.client, &dir, own, false).await?.pop() else { continue };
        entry.refuse_data()?;
        let mode = CreateMode::Ephemeral.with_acls(cx.acls);
        match delete_if_blocked(&session.client, &entry.path, &blockers, &marker, &mode).await {
            Err(ZkError::NoNode) => make_container(&session.client, &cx.layout.sessions_path(), cx.acls).await?,
            // The marker of an earlier eviction is still there, although its waiter has queued again.
            Err(ZkError::NodeExists) => _ = delete_node(session.client.clone(), marker.clone(), EVICTING).await?,
            deleted => {
                deleted.writing(EVICTING)?;
                let mut evicted = cx.held_by(&entry);
                evicted.token = None;
                evicted.waiting = true;
                return Ok(Some(Eviction::new(evicted, None, Duration::ZERO)));
            }
        }
    }
    let text = format!("evicting a waiter for \"{name}\" failed: the queue keeps changing; try again");
    Err(Error::refused(ErrorKind::Unavailable, text))
}

/// Atomically replaces a node with the marker, if all `blockers` exist.
async fn delete_if_blocked(
    client: &ZkClient,
    path: &str,
    blockers: &[String],
    marker: &str,
    mode: &CreateOptions<'_>,
) -> Result<(), ZkError> {
    const ANY_VERSION: i32 = -1;
    let mut writer = client.new_multi_writer();
    for blocker in blockers {
        writer.add_check_version(blocker, ANY_VERSION)?;
    }
    writer.add_delete(path, None)?;
    writer.add_create(marker, b"", mode)?;
    match writer.commit().await {
        Ok(_) => Ok(()),
        Err(MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source }) => Err(source),
    }
}
