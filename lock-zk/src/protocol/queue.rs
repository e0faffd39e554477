//! Reads and watches of queues.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures_util::future::{BoxFuture, FutureExt as _, OptionFuture, Shared, join};
use lock_core::kit::erased::join_all;
use lock_core::kit::locked;
use lock_core::{Result, Space};
use tokio::sync::Semaphore;
use zookeeper_client::Client as ZkClient;

use crate::client::Client;
use crate::client::session::SessionClient;
use crate::error::{CallResult, Reply as _};
use crate::layout::entry_name::{EntryName, Form};
use crate::layout::keys::QueueDir;
use crate::layout::queue::Queue;
use crate::layout::record::ListedEntry;

/// The maximum number of reads of one queue in flight on a session.
const MAX_READS_IN_FLIGHT: usize = 2;

/// Any waiter drives it, so it continues when another is dropped.
type SharedFuture<T> = Shared<BoxFuture<'static, T>>;

/// Like [`read_existing_queue`], but a missing directory is an empty queue.
pub(crate) async fn read_queue(client: &ZkClient, dir: &QueueDir, sync: bool) -> CallResult<Arc<Queue>> {
    Ok(read_existing_queue(client, dir, sync).await?.unwrap_or_default())
}

/// Reads a queue. Returns `None` if its directory does not exist.
///
/// With `sync`, the server first catches up with the quorum. A session that has just written needs none: its
/// server knows that write and all earlier ones.
pub(super) fn read_existing_queue<'a>(
    client: &'a ZkClient,
    dir: &'a QueueDir,
    sync: bool,
) -> BoxFuture<'a, CallResult<Option<Arc<Queue>>>> {
    Box::pin(async move {
        const ACTION: &str = "inspecting a lock";
        // The requests are pipelined in this order. A permit becomes a vacancy atomically, so it is in at least
        // one list.
        let sync = sync.then(|| client.sync(&dir.path));
        let list = client.list_children(&dir.path);
        let siblings = (dir.space == Space::Permits).then(|| client.list_children(dir.vacancies_path()));
        OptionFuture::from(sync).await.transpose().reading(ACTION)?;
        let (nodes, siblings) = join(list, OptionFuture::from(siblings)).await;
        let mut nodes = nodes.or_missing().reading(ACTION)?;
        for node in siblings.transpose().or_missing().reading(ACTION)?.flatten().unwrap_or_default() {
            if let Some(vacancy) = EntryName::parse(node, dir.space).filter(|entry| entry.form == Form::Vacancy) {
                nodes.get_or_insert_default().push(vacancy.node);
            }
        }
        Ok(nodes.map(|nodes| Arc::new(Queue::of(nodes, dir.space))))
    })
}

/// Reads an entry's node. Returns `None` if it has just gone.
pub(super) fn read_entry<'a>(
    client: &'a ZkClient,
    dir: &'a QueueDir,
    name: &'a EntryName,
) -> BoxFuture<'a, CallResult<Option<ListedEntry>>> {
    Box::pin(async move {
        let path = dir.entry_path(name);
        let read = client.get_data(&path).await.or_missing().reading("inspecting")?;
        Ok(read.map(|(data, stat)| ListedEntry::new(path, name, data, stat)))
    })
}

/// Reads the nodes of these entries on the read session, skipping those that have just gone.
pub(crate) fn read_entries<'a>(
    client: &'a Arc<Client>,
    dir: &'a QueueDir,
    names: Vec<EntryName>,
    sync: bool,
) -> BoxFuture<'a, Result<Vec<ListedEntry>>> {
    Box::pin(async move {
        let dir = dir.clone();
        let read = move |client: ZkClient| async move {
            if sync {
                client.sync(&dir.path).await.reading("inspecting a lock")?;
            }
            let entries = join_all(names.iter().map(|name| read_entry(&client, &dir, name))).await;
            entries.into_iter().collect::<CallResult<Vec<_>>>()
        };
        Ok(client.read(read).await?.into_iter().flatten().collect())
    })
}

/// Lets the callers on one session share the next unsent read of a queue, so that a thousand waiters cost a few
/// replies of a thousand names each.
#[derive(Clone, Default)]
pub(super) struct QueueReader(Arc<Mutex<HashMap<ReadKey, PendingReads>>>);

/// Callers share a read only if they agree on this.
#[derive(Clone, PartialEq, Eq, Hash)]
struct ReadKey {
    dir: QueueDir,
    /// The read follows a `sync`.
    sync: bool,
}

struct PendingReads {
    permits: Arc<Semaphore>,
    unsent: Option<SharedFuture<CallResult<Arc<Queue>>>>,
    /// The number of [`Interest`]s. The last one removes this from the map.
    interested: usize,
}

/// Counts a caller that reads or enters a queue, until it is dropped.
pub(super) struct Interest {
    reader: QueueReader,
    key: ReadKey,
}

impl QueueReader {
    /// Returns the queue as it is at some time after this call began.
    pub(super) fn read<'a>(
        &'a self,
        client: &'a SessionClient,
        dir: &'a QueueDir,
        sync: bool,
    ) -> BoxFuture<'a, CallResult<Arc<Queue>>> {
        Box::pin(async move {
            let (interest, _) = self.register(dir, sync);
            let read = {
                let mut all = locked(&self.0);
                let pending = all.get_mut(&interest.key).expect("BUG: a caller's interest keeps the entry");
                pending.unsent.take_if(|read| read.peek().is_some());
                let start = || self.clone().send(client.clone(), pending.permits.clone(), interest.key.clone());
                pending.unsent.get_or_insert_with(|| start().boxed().shared()).clone()
            };
            read.await
        })
    }

    async fn send(self, client: SessionClient, permits: Arc<Semaphore>, key: ReadKey) -> CallResult<Arc<Queue>> {
        // The semaphore is never closed. Only the one unsent read waits here, and any later caller drives it, so a
        // stalled caller blocks nobody.
        let permit = permits.acquire_owned().await;
        let read = |client| async move {
            let _permit = permit;
            // It is sent now, so later callers need another one.
            if let Some(pending) = locked(&self.0).get_mut(&key) {
                pending.unsent = None;
            }
            read_queue(&client, &key.dir, key.sync).await
        };
        client.call(read).await
    }

    /// Counts a caller, and returns the number of others.
    pub(super) fn register(&self, dir: &QueueDir, sync: bool) -> (Interest, usize) {
        let key = ReadKey { dir: dir.clone(), sync };
        let mut all = locked(&self.0);
        let permits = || Arc::new(Semaphore::new(MAX_READS_IN_FLIGHT));
        let pending =
            all.entry(key.clone()).or_insert_with(|| PendingReads { permits: permits(), unsent: None, interested: 0 });
        pending.interested += 1;
        (Interest { reader: self.clone(), key }, pending.interested - 1)
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        let Interest { reader, key } = self;
        let mut all = locked(&reader.0);
        let Some(pending) = all.get_mut(key) else { return };
        pending.interested -= 1;
        if pending.interested == 0 {
            all.remove(key);
        }
    }
}

/// The directory watches of one session. Any deletion ahead of a permit's waiter can admit it, so it watches the
/// directory. The session's waiters share that watch and the listing that comes with it.
#[derive(Default)]
pub(super) struct DirWatcher(Mutex<HashMap<QueueDir, SharedWatch>>);

/// The queue when the watch was set, and a future that completes at its next change.
type SharedWatch = SharedFuture<CallResult<(Arc<Queue>, SharedFuture<()>)>>;

impl DirWatcher {
    /// Returns the current watch, or a new one if that has fired. A session gets an event before any later
    /// reply, so a watch that has not fired is at least as new as what the caller has seen.
    pub(super) fn watch(&self, client: &SessionClient, dir: &QueueDir) -> SharedWatch {
        let is_armed = |watch: &SharedWatch| match watch.peek() {
            None => true,
            Some(set) => set.as_ref().is_ok_and(|(_, changed)| changed.clone().now_or_never().is_none()),
        };
        let mut watches = locked(&self.0);
        if let Some(watch) = watches.get(dir).filter(|watch| is_armed(watch)) {
            return watch.clone();
        }
        watches.retain(|_, watch| is_armed(watch));
        let client = client.clone();
        let QueueDir { path, space } = dir.clone();
        let set = move |client: ZkClient| async move {
            let (nodes, watcher) = client.list_and_watch_children(&path).await.reading("waiting")?;
            Ok((Arc::new(Queue::of(nodes, space)), watcher.changed().map(drop).boxed().shared()))
        };
        let watch = async move { client.call(set).await }.boxed().shared();
        watches.insert(dir.clone(), watch.clone());
        watch
    }
}
