//! The run records of jobs: one persistent node per name.
//!
//! A node's version restarts when it is recreated, and a multi cannot compare anything else. So each text has
//! a random version, which starts the node's data and names its only child. Every write deletes that child,
//! and therefore fails if the text has changed.

use lock_core::kit::erased::join_all;
use lock_core::{Claim, Error, ErrorExt as _, ErrorKind, LockName, Result, Space, StoredRuns, random};
use zookeeper_client::{Acls, Client as ZkClient, CreateMode, Error as ZkError, MultiWriteError};

use super::Context;
use super::claim::QueueEntry;
use crate::client::nodes::{MAX_CREATE_ATTEMPTS, children, make_container, read_synced};
use crate::error::{CallResult, Reply as _, classify};

const READING: &str = "reading run records";

pub(crate) async fn read(cx: &Context, name: &LockName) -> Result<Option<StoredRuns>> {
    let path = cx.layout.runs_node(name);
    let read = |client| async move {
        let Some(data) = read_synced(&client, &path).await.reading(READING)? else { return Ok(None) };
        let invalid = || Error::unexpected_reply(format!("the ZooKeeper node {path} is not a run record; delete it"));
        let (version, text) = str::from_utf8(&data).ok().and_then(|data| data.split_once('\n')).ok_or_else(invalid)?;
        Ok(Some(StoredRuns::new(text).with_version(u64::from_str_radix(version, 16).map_err(|_| invalid())?)))
    };
    cx.client.read(read).await
}

pub(crate) async fn replace(
    cx: &Context,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    let write = RecordWrite {
        path: cx.layout.runs_node(name),
        before: before.map(|before| before.version),
        after: text.map(|text| StoredRuns::new(text).with_version(random::bits128() as u64)),
        acls: cx.acls,
    };
    let Some(claim) = holder else { return cx.client.read(|client| write.commit(client, None)).await };
    let is_of_lock = claim.name() == name && claim.share().space() == Space::Locks;
    let is_held = |entry: &QueueEntry| is_of_lock && entry.granted && entry.session.client.may_be_alive();
    let Some(entry) = QueueEntry::of(claim).filter(is_held) else { return Ok(false) };
    let session = entry.session.clone();
    let holder = claim.holder();
    let commit = move |client: ZkClient| async move {
        match entry.find_node(&client, holder).await?.filter(|own| own.share.is_exclusive()) {
            // A node that was granted holds the lock for as long as it exists.
            Some(own) => write.commit(client, Some(entry.dir.entry_path(&own))).await,
            None => Ok(false),
        }
    };
    Ok(session.client.call(commit).await?)
}

pub(crate) async fn list(cx: &Context, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
    let path = cx.layout.runs_path();
    let list = |client: ZkClient| async move {
        let buckets = children(client.clone(), path.clone(), true, READING).await?;
        let list = |bucket: String| children(client.clone(), format!("{path}/{bucket}"), false, READING);
        let mut nodes = Vec::new();
        for bucket in join_all(buckets.into_iter().map(list)).await {
            nodes.extend(bucket?);
        }
        Ok(nodes)
    };
    let nodes = cx.client.read(list).await?;
    Ok(cx.layout.names_after(&nodes, after).into_iter().take(limit).collect())
}

/// A compare-and-swap of one record.
#[derive(Clone)]
struct RecordWrite {
    path: String,
    /// The expected version.
    before: Option<u64>,
    after: Option<StoredRuns>,
    acls: Acls<'static>,
}

impl RecordWrite {
    /// Returns false if the record has changed, or the node `required` does not exist.
    async fn commit(self, client: ZkClient, required: Option<String>) -> CallResult<bool> {
        for _ in 0..MAX_CREATE_ATTEMPTS {
            match self.send(&client, required.as_deref()).await {
                Ok(()) => return Ok(true),
                Err(MultiWriteError::OperationFailed { index, source: ZkError::NoNode })
                    if self.before.is_none() && index == usize::from(required.is_some()) =>
                {
                    let (bucket, _) = self.path.rsplit_once('/').unwrap_or_default();
                    make_container(&client, bucket, self.acls).await?;
                }
                Err(MultiWriteError::OperationFailed { source: ZkError::NoNode | ZkError::NodeExists, .. }) => {
                    return Ok(false);
                }
                Err(failure) => return Err(classify("writing run records", failure.into(), true)),
            }
        }
        let text = format!("the parent of the ZooKeeper node {} was deleted repeatedly; try again", self.path);
        Err(Error::refused(ErrorKind::Unavailable, text).into())
    }

    async fn send(&self, client: &ZkClient, required: Option<&str>) -> Result<(), MultiWriteError> {
        let mut writer = client.new_multi_writer();
        let mode = CreateMode::Persistent.with_acls(self.acls);
        let child = |version: u64| format!("{}/{version:016x}", self.path);
        if let Some(required) = required {
            writer.add_check_version(required, -1)?;
        }
        match self.before {
            Some(version) => writer.add_delete(&child(version), None)?,
            None => writer.add_create(&self.path, b"", &mode)?,
        }
        match &self.after {
            Some(StoredRuns { text, version, .. }) => {
                writer.add_set_data(&self.path, format!("{version:016x}\n{text}").as_bytes(), None)?;
                writer.add_create(&child(*version), b"", &mode)?;
            }
            None => writer.add_delete(&self.path, None)?,
        }
        writer.commit().await.map(drop)
    }
}
