//! Publishing a holder's value, and watching for changes.

use std::sync::Arc;

use futures_util::future::{FutureExt as _, select_all};
use lock_core::{Claim, HeldBy, LockName, Result, Space};
use zookeeper_client::{Client as ZkClient, OneshotWatcher};

use super::Context;
use super::claim::{ClaimState, QueueEntry};
use super::queue::{read_entry, read_queue};
use crate::error::{CallResult, Reply as _};
use crate::layout::entry_name::Form;
use crate::layout::keys::QueueDir;
use crate::layout::queue::Queue;
use crate::layout::record::{ListedEntry, check_size, claim_record};

/// Replaces the value of the claim's lease. Returns `false` if it does not hold the name.
pub(crate) async fn publish(claim: &Claim, value: &[u8]) -> Result<bool> {
    let change = ClaimState::of(claim).begin_change().await;
    let Some(entry) = QueueEntry::of(claim).filter(|entry| entry.granted) else { return Ok(false) };
    let session = entry.session.clone();
    let holder = claim.holder();
    let mut data = value.to_vec();
    let fresh = claim_record(claim, session.ttl, entry.since, None);
    let publish = move |client: ZkClient| async move {
        let _change = change;
        let Some(name) = entry.find_node(&client, holder).await? else { return Ok(false) };
        if !matches!(name.form, Form::Value(_)) {
            let Some(own) = read_entry(&client, &entry.dir, &name).await? else { return Ok(false) };
            let mut record = own.record.unwrap_or(fresh);
            record.extra.value = Some(data);
            data = record.encode();
        }
        check_size(&entry.dir.path, &data)?;
        // The name is never reused, so the claim holds the lock as long as the node exists.
        let written = client.set_data(&entry.dir.entry_path(&name), &data, None).await;
        Ok(written.or_missing().writing("publishing a value")?.is_some())
    };
    Ok(session.client.call(publish).await?)
}

/// Waits until the holders or their values may differ from `seen`.
pub(crate) async fn changed(cx: &Context, name: &LockName, seen: &[HeldBy]) -> Result<()> {
    let dir = cx.layout.dir(name, Space::Locks);
    let Some((holders, watchers)) = cx.client.read(|client| watch_holders(client, dir)).await? else {
        return Ok(());
    };
    let shown = |by: HeldBy| (!by.vacant).then_some((by.holder, by.value, by.info));
    let now = holders.iter().map(|holder| cx.held_by(holder));
    if now.filter_map(shown).eq(seen.iter().cloned().filter_map(shown)) {
        select_all(watchers.into_iter().map(|watcher| watcher.changed().boxed())).await;
    }
    Ok(())
}

/// Reads and watches the holders. Unless one is exclusive, a new entry can change them, so the directory is watched
/// too. There is at least one watch. Returns `None` if something changed meanwhile.
async fn watch_holders(client: ZkClient, dir: QueueDir) -> CallResult<Option<(Vec<ListedEntry>, Vec<OneshotWatcher>)>> {
    const ACTION: &str = "observing";
    let mut queue = read_queue(&client, &dir, true).await?;
    let mut holders = Vec::new();
    let mut watchers = Vec::new();
    if queue.entries.first().is_none_or(|first| !first.share.is_exclusive()) {
        let Some((nodes, watcher)) = client.list_and_watch_children(&dir.path).await.or_missing().reading(ACTION)?
        else {
            let (stat, watcher) = client.check_and_watch_stat(&dir.path).await.reading(ACTION)?;
            return Ok(stat.is_none().then(|| (holders, vec![watcher])));
        };
        queue = Arc::new(Queue::of(nodes, dir.space));
        watchers.push(watcher);
    }
    for name in queue.holders() {
        let path = dir.entry_path(name);
        let read = client.get_and_watch_data(&path).await.or_missing().reading(ACTION)?;
        let Some((data, stat, watcher)) = read else { return Ok(None) };
        holders.push(ListedEntry::new(path, name, data, stat));
        watchers.push(watcher);
    }
    Ok(Some((holders, watchers)))
}
