//! Evicting a waiter.
//!
//! Exclusion depends on the queue: deleting the node of a waiter that has just been admitted would give the name two
//! holders. So the deletion is conditional on nodes that have kept the waiter out since it entered.

use std::time::Duration;

use lock_core::{Error, ErrorKind, Eviction, HeldBy, LockName, Result};
use zookeeper_client::{Client as ZkClient, CreateMode, CreateOptions, Error as ZkError, MultiWriteError};

use crate::client::nodes::{delete_node, make_container};
use crate::error::Reply as _;
use crate::layout::entry_name::Form;
use crate::protocol::Context;
use crate::protocol::queue::read_entries;
use crate::protocol::vacancy::current_queue;

/// Longer than the time between a waiter's requests, also when the server lowers both.
const MARKER_TTL: Duration = Duration::from_secs(60);
/// Keeps the transaction within `jute.maxbuffer`.
const MAX_BLOCKERS: usize = 500;
const MAX_ATTEMPTS: usize = 8;
const ACTION: &str = "evicting a waiter";

pub(crate) async fn evict_waiter(cx: &Context, name: &LockName, seen: &HeldBy) -> Result<Option<Eviction>> {
    let refuse =
        |why: &str| Error::invalid_config(format!("cannot evict a waiter for \"{name}\": {why}; stop its process"));
    // Another program may not check its own node after a wait.
    let holder = seen.holder.ok_or_else(|| refuse("it is another program"))?;
    let (dir, marker) = (cx.layout.dir(name, seen.share.space()), cx.layout.eviction_marker(holder));
    // The marker ends with this session, which sends no heartbeats once it is dropped.
    let session = cx.client.open(MARKER_TTL, true).await?;
    for _ in 0..MAX_ATTEMPTS {
        let (queue, _) = current_queue(cx, &dir).await?;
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
            // A waiter of an earlier version has queued again after an eviction.
            Err(ZkError::NodeExists) => _ = delete_node(session.client.clone(), marker.clone(), ACTION).await?,
            deleted => {
                deleted.writing(ACTION)?;
                let mut evicted = cx.held_by(&entry);
                (evicted.token, evicted.waiting) = (None, true);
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
