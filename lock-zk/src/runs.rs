//! The run records of jobs: one persistent node per name.
//!
//! A node's version restarts when it is recreated, and a multi cannot compare anything else. So each text has
//! a random version, which starts the node's data and names its only child. Every write deletes that child,
//! and therefore fails if the text has changed.

use futures_util::future::try_join_all;
use lock_core::{Claim, Error, ErrorKind, LockName, Result, RunStore, Space, StoredRuns, async_trait, random};
use zookeeper_client::{Acls, Client, CreateMode, Error as ZkError, MultiWriteError};

use crate::claim_state::ClaimState;
use crate::entry::QueueEntry;
use crate::error::{CallError, classify};
use crate::listed_entry::find_own;
use crate::nodes::make_container;
use crate::store::ZkStore;

const READING: &str = "reading run records";

/// The attempts to create a record while the server sweeps its empty parents.
const MAX_CREATE_ATTEMPTS: usize = 3;

#[async_trait]
impl RunStore for ZkStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        let path = self.layout.runs_node(name);
        self.read(move |client| read_record(client, path.clone())).await
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let write = RecordWrite {
            path: self.layout.runs_node(name),
            before: before.map(|before| before.version),
            after: text.map(|text| StoredRuns::new(text).with_version(random::bits128() as u64)),
            acls: self.acls,
        };
        let Some(claim) = holder else { return self.read(move |client| write.clone().commit(client, None)).await };
        let is_of_lock = claim.name() == name && claim.share().space() == Space::Locks;
        let is_held = |entry: &QueueEntry| is_of_lock && entry.is_granted() && entry.session().may_be_alive();
        let Some(entry) = ClaimState::of(claim).entry().filter(is_held) else { return Ok(false) };
        let (session, holder) = (entry.session().clone(), claim.holder());
        let commit = move |client: Client| async move {
            match find_own(&client, &entry, holder).await?.filter(|own| own.share.is_exclusive()) {
                // A node that was granted holds the lock for as long as it exists.
                Some(own) => write.commit(client, Some(entry.folder().entry_path(&own))).await,
                None => Ok(false),
            }
        };
        Ok(session.client().call(commit).await?)
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let path = self.layout.runs_path();
        let nodes = self.read(move |client| list_records(client, path.clone())).await?;
        let mut names: Vec<_> = nodes.iter().filter_map(|node| self.layout.name_of(node)).collect();
        names.retain(|name| after.is_none_or(|after| name > after));
        names.sort_unstable();
        names.truncate(limit);
        Ok(names)
    }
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
    async fn commit(self, client: Client, required: Option<String>) -> Result<bool, CallError> {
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

    async fn send(&self, client: &Client, required: Option<&str>) -> Result<(), MultiWriteError> {
        let (mut writer, mode) = (client.new_multi_writer(), CreateMode::Persistent.with_acls(self.acls));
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

async fn read_record(client: Client, path: String) -> Result<Option<StoredRuns>, CallError> {
    // Both requests are sent, in this order, before either is answered.
    let (synced, read) = (client.sync(&path), client.get_data(&path));
    synced.await.map_err(|failure| classify(READING, failure, false))?;
    let data = match read.await {
        Ok((data, _)) => data,
        Err(ZkError::NoNode) => return Ok(None),
        Err(failure) => return Err(classify(READING, failure, false)),
    };
    let invalid = || Error::unexpected_reply(format!("the ZooKeeper node {path} is not a run record; delete it"));
    let (version, text) = str::from_utf8(&data).ok().and_then(|data| data.split_once('\n')).ok_or_else(invalid)?;
    Ok(Some(StoredRuns::new(text).with_version(u64::from_str_radix(version, 16).map_err(|_| invalid())?)))
}

/// The node names of all records, from all buckets below `path`.
async fn list_records(client: Client, path: String) -> Result<Vec<String>, CallError> {
    client.sync(&path).await.map_err(|failure| classify(READING, failure, false))?;
    let buckets = children(&client, path.clone()).await?;
    Ok(try_join_all(buckets.iter().map(|bucket| children(&client, format!("{path}/{bucket}")))).await?.concat())
}

async fn children(client: &Client, path: String) -> Result<Vec<String>, CallError> {
    match client.list_children(&path).await {
        Err(ZkError::NoNode) => Ok(Vec::new()),
        nodes => nodes.map_err(|failure| classify(READING, failure, false)),
    }
}
