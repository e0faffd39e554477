//! Vacancies, which keep a name blocked for a while after its release.
//!
//! A vacancy's node belongs to no session, because the process that creates it may exit. Its data contains its
//! duration, and any client that sees it after that deletes it. Servers with TTL nodes delete it themselves.
//! For a name that nobody uses again, that takes a [`sweep`].

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use lock_core::{Claim, ErrorKind, Holder, Result, Space};
use zookeeper_client::{Acls, Client as ZkClient, CreateMode, Error as ZkError};

use super::Context;
use super::queue::{read_entries, read_queue};
use crate::client::bulk::{delete_nodes, list_nodes, read_nodes};
use crate::client::nodes::{delete_node, replace_node};
use crate::error::{CallResult, Reply as _};
use crate::layout::entry_name::{EntryName, Form};
use crate::layout::keys::QueueDir;
use crate::layout::queue::Queue;
use crate::layout::record::{ListedEntry, claim_record, encode_vacancy};

/// The longest TTL that a node can have.
const MAX_NODE_TTL: Duration = Duration::from_millis(0xff_ffff_ffff);
/// The smallest backward step of the servers' clock that is detected.
const MIN_CLOCK_STEP_MILLIS: i64 = 60_000;

#[derive(Clone)]
pub(super) struct Vacancy {
    /// A holder that no claim has.
    nobody: Holder,
    data: Vec<u8>,
    time: Duration,
    acls: Acls<'static>,
    lacks_ttl_nodes: Arc<AtomicBool>,
}

impl Vacancy {
    pub(super) fn after(cx: &Context, claim: &Claim, time: Duration) -> Vacancy {
        let nobody = Holder::fresh();
        let time = time.clamp(Duration::from_millis(1), MAX_NODE_TTL);
        let data = encode_vacancy(nobody, Some(&claim_record(claim, time, None, None)), time);
        Vacancy { nobody, data, time, acls: cx.acls, lacks_ttl_nodes: cx.lacks_ttl_nodes.clone() }
    }

    /// Atomically replaces an entry with this vacancy. Returns `false` if there was no such entry.
    pub(super) fn replace<'a>(
        &'a self,
        client: &'a ZkClient,
        dir: &'a QueueDir,
        name: &'a EntryName,
    ) -> BoxFuture<'a, CallResult<bool>> {
        Box::pin(async move {
            let old = dir.entry_path(name);
            let new = format!("{}/{}", dir.vacancies_path(), name.vacancy(self.nobody));
            let mode = CreateMode::Persistent.with_acls(self.acls);
            if !self.lacks_ttl_nodes.load(Ordering::Relaxed) {
                match replace_node(client, &old, &new, &self.data, &mode.clone().with_ttl(self.time)).await {
                    // TTL nodes need `extendedTypesEnabled`.
                    Err(ZkError::Unimplemented) => self.lacks_ttl_nodes.store(true, Ordering::Relaxed),
                    replaced => return replaced.writing("releasing"),
                }
            }
            replace_node(client, &old, &new, &self.data, &mode).await.writing("releasing")
        })
    }
}

/// A queue whose ended vacancies have been deleted.
pub(crate) struct CurrentQueue {
    pub(crate) queue: Arc<Queue>,
    pub(crate) had_ended_vacancies: bool,
}

/// Reads a queue as a quorum knows it, and deletes its ended vacancies.
pub(crate) fn current_queue<'a>(cx: &'a Context, dir: &'a QueueDir) -> BoxFuture<'a, Result<CurrentQueue>> {
    Box::pin(async move {
        let own = dir.clone();
        let read = cx.client.read(|client| async move { read_queue(&client, &own, true).await }).await?;
        let queue = without_ended(cx, dir, read.clone()).await?;
        let had_ended_vacancies = queue.entries.len() < read.entries.len();
        Ok(CurrentQueue { queue, had_ended_vacancies })
    })
}

/// Like [`current_queue`], but also for a read-only user, who can neither delete vacancies nor read the servers' clock.
/// For that user, a vacancy ends by this host's clock.
pub(crate) async fn observed_queue(cx: &Context, dir: &QueueDir) -> Result<Arc<Queue>> {
    match current_queue(cx, dir).await {
        Err(error) if error.kind() == ErrorKind::Denied => {}
        current => return Ok(current?.queue),
    }
    let own = dir.clone();
    let queue = cx.client.read(|client| async move { read_queue(&client, &own, true).await }).await?;
    let mut lasting = read_entries(&cx.client, dir, queue.vacancies().cloned().collect(), false).await?;
    lasting.retain(|vacancy| !vacancy.vacant_for(local_millis()).is_zero());
    let stays = |entry: &&EntryName| entry.form != Form::Vacancy || lasting.iter().any(|it| it.entry_name == **entry);
    Ok(Arc::new(Queue { entries: queue.entries.iter().filter(stays).cloned().collect(), vacant_for: None }))
}

/// This host's wall clock, in the unit of the servers' time stamps.
pub(crate) fn local_millis() -> i64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// Deletes the queue's ended vacancies, and returns the rest of it.
pub(super) async fn without_ended(cx: &Context, dir: &QueueDir, queue: Arc<Queue>) -> CallResult<Arc<Queue>> {
    if queue.vacancies().next().is_none() {
        return Ok(queue);
    }
    Ok(Arc::new(delete_ended(cx, dir, &queue).await?))
}

fn delete_ended<'a>(cx: &'a Context, dir: &'a QueueDir, queue: &'a Queue) -> BoxFuture<'a, Result<Queue>> {
    Box::pin(async move {
        const ACTION: &str = "inspecting a lock";
        // Another session has seen them, and the read session's server may be behind.
        let found = read_entries(&cx.client, dir, queue.vacancies().cloned().collect(), true).await?;
        let now = cx.server_now().await?;
        let mut left = Vec::new();
        let mut vacant_for = None;
        for vacancy in found {
            let is_data = vacancy.is_data();
            let remaining = vacancy.vacant_for(now);
            let ListedEntry { path, entry_name, data, stat, .. } = vacancy;
            if is_data {
                left.push(entry_name);
            } else if remaining.is_zero() {
                cx.client.read(|client| delete_node(client, path, ACTION)).await?;
            } else {
                if stat.mtime - now > MIN_CLOCK_STEP_MILLIS {
                    // The clock was set back, so the time restarts.
                    let restamp = |zk: ZkClient| async move {
                        zk.set_data(&path, &data, None).await.or_missing().reading(ACTION)
                    };
                    cx.client.read(restamp).await?;
                }
                left.push(entry_name);
                vacant_for = Some(remaining.min(vacant_for.unwrap_or(remaining)));
            }
        }
        let stays = |entry: &&EntryName| entry.form != Form::Vacancy || left.contains(entry);
        Ok(Queue { entries: queue.entries.iter().filter(stays).cloned().collect(), vacant_for })
    })
}

/// The result of a [`sweep`].
#[derive(Default)]
pub(crate) struct Swept {
    pub(crate) deleted: u64,
    /// The lock nodes with a vacancy that has not ended.
    pub(super) blocked: HashSet<String>,
}

/// Deletes the ended vacancies below these lock nodes, of both spaces, in batches.
pub(crate) async fn sweep(cx: &Context, lock_paths: &[String]) -> Result<Swept> {
    let mut vacancies = Vec::new();
    for (lock_path, children) in list_nodes(&cx.client, lock_paths).await? {
        for node in children {
            let parse = |space| EntryName::parse(node.clone(), space).filter(|name| name.form == Form::Vacancy);
            if let Some(name) = parse(Space::Locks).or_else(|| parse(Space::Permits)) {
                vacancies.push((lock_path.clone(), name));
            }
        }
    }
    let mut swept = Swept::default();
    if vacancies.is_empty() {
        // Reading the servers' time would take a write.
        return Ok(swept);
    }
    let paths: Vec<_> = vacancies.iter().map(|(lock_path, name)| format!("{lock_path}/{}", name.node)).collect();
    let mut nodes = read_nodes(&cx.client, &paths).await?;
    let now = cx.server_now().await?;
    let mut ended = Vec::new();
    for ((lock_path, name), path) in vacancies.into_iter().zip(paths) {
        let Some((data, stat)) = nodes.remove(&path) else { continue };
        let vacancy = ListedEntry::new(path, &name, data, stat);
        if vacancy.is_data() {
            continue;
        }
        if vacancy.vacant_for(now).is_zero() {
            ended.push(vacancy.path);
        } else {
            swept.blocked.insert(lock_path);
        }
    }
    swept.deleted = delete_nodes(&cx.client, &ended).await?.len() as u64;
    Ok(swept)
}
