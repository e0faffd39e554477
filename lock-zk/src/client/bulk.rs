//! Reads and deletions of many nodes, on which no lease depends.
//!
//! Each request covers a batch of nodes, because a request costs the server far more than one operation in it. Only one
//! is in flight, because a session's heartbeats and grants wait behind its earlier requests.
//!
//! Deletions have their own transactions. In a batch of grants, one container that is no longer empty would abort them
//! all.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use lock_core::Result;
use zookeeper_client::{Client as ZkClient, Error as ZkError, MultiReadResult, MultiReader, MultiWriteError, Stat};

use super::Client;
use crate::error::{CallResult, Reply as _};

pub(crate) const MAX_BATCH_NODES: usize = 256;
/// A quarter of what a server accepts in one request.
const MAX_BATCH_PATH_BYTES: usize = 256 << 10;

const ACTION: &str = "deleting unused nodes";

/// Adds the read of one path to a request.
type AddRead = fn(&mut MultiReader<'_>, &str) -> Result<(), ZkError>;

fn batches(paths: &[String]) -> impl Iterator<Item = &[String]> {
    let longest = paths.iter().map(String::len).max().unwrap_or(1);
    paths.chunks((MAX_BATCH_PATH_BYTES / longest).clamp(1, MAX_BATCH_NODES))
}

/// Returns the data and metadata of those nodes that exist and are readable, by path.
pub(crate) async fn read_nodes(client: &Arc<Client>, paths: &[String]) -> Result<HashMap<String, (Vec<u8>, Stat)>> {
    let mut nodes = HashMap::new();
    for (path, result) in paths.iter().zip(read(client, paths, |reader, path| reader.add_get_data(path)).await?) {
        if let MultiReadResult::Data { data, stat } = result {
            nodes.insert(path.clone(), (data, stat));
        }
    }
    Ok(nodes)
}

/// Returns the children of those nodes that exist and are readable, by path.
pub(crate) async fn list_nodes(client: &Arc<Client>, paths: &[String]) -> Result<HashMap<String, Vec<String>>> {
    let mut nodes = HashMap::new();
    for (path, result) in paths.iter().zip(read(client, paths, |reader, path| reader.add_get_children(path)).await?) {
        if let MultiReadResult::Children { children } = result {
            nodes.insert(path.clone(), children);
        }
    }
    Ok(nodes)
}

async fn read(client: &Arc<Client>, paths: &[String], add: AddRead) -> Result<Vec<MultiReadResult>> {
    let mut results = Vec::new();
    for batch in batches(paths) {
        let batch = batch.to_vec();
        results.extend(client.read(move |client| read_batch(client, batch, add)).await?);
    }
    Ok(results)
}

async fn read_batch(client: ZkClient, paths: Vec<String>, add: AddRead) -> CallResult<Vec<MultiReadResult>> {
    let mut reader = client.new_multi_reader();
    for path in &paths {
        add(&mut reader, path).reading(ACTION)?;
    }
    // Another session may have created the nodes, and this one's server may be behind.
    let synced = client.sync(&paths[0]);
    let read = reader.commit();
    synced.await.reading(ACTION)?;
    read.await.reading(ACTION)
}

/// Deletes these nodes in order, except those that are gone or have children. Returns the paths of the deleted ones.
pub(crate) async fn delete_nodes(client: &Arc<Client>, paths: &[String]) -> Result<HashSet<String>> {
    let mut deleted = HashSet::new();
    for batch in batches(paths) {
        let batch = batch.to_vec();
        deleted.extend(client.read(move |client| delete_batch(client, batch)).await?);
    }
    Ok(deleted)
}

async fn delete_batch(client: ZkClient, mut paths: Vec<String>) -> CallResult<Vec<String>> {
    while !paths.is_empty() {
        let mut transaction = client.new_multi_writer();
        for path in &paths {
            transaction.add_delete(path, None).writing(ACTION)?;
        }
        match transaction.commit().await {
            Ok(_) => break,
            // One failed operation aborts the transaction, so the others are sent again.
            Err(MultiWriteError::OperationFailed { index, source: ZkError::NoNode | ZkError::NotEmpty }) => {
                paths.remove(index);
            }
            Err(failure) => return Err(ZkError::from(failure)).writing(ACTION),
        }
    }
    Ok(paths)
}
