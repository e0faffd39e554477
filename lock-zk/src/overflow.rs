//! Lock nodes whose sequence numbers are used up.
//!
//! ZooKeeper's counter stops at `i32::MAX`. Later children get that number again, or a negative one while
//! other creations are in flight, so their order is unknown. Such an entry is never granted. It is deleted,
//! and the lock node is recreated once the earlier entries have gone.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Contention, Error, ErrorKind};
use zookeeper_client::{Client, Error as ZkError};

use crate::claim_state::ClaimState;
use crate::entry::QueueEntry;
use crate::entry_node::EntryNode;
use crate::error::{CallError, classify, with_unknown_effect};
use crate::listed_entry::read_entry;
use crate::nodes::delete_node;
use crate::queue::read_queue;
use crate::store::ZkStore;

/// How often a claim asks again while the old queue drains.
const DRAIN_INTERVAL: Duration = Duration::from_millis(500);

/// Returns `true` if this sequence number does not tell a node's place.
pub(crate) fn is_overflowed(number: i64) -> bool {
    !(0..i64::from(i32::MAX)).contains(&number)
}

impl ZkStore {
    /// Deletes an overflowed entry, and the lock node if that is then empty. Returns `None` if the claim
    /// should enter a new lock node.
    pub(crate) async fn leave_overflowed(
        &self,
        state: &ClaimState,
        entry: &QueueEntry,
        node: &EntryNode,
    ) -> Result<Option<Attempt>, CallError> {
        let (client, folder) = (entry.session().client(), entry.folder());
        let path = folder.node_path(&node.name);
        client.call(|client| delete_node(client, path, "acquiring a lock")).await.map_err(with_unknown_effect)?;
        state.update(entry.session(), QueueEntry::lost);

        let own = folder.clone();
        let queue = client.call(|client| async move { read_queue(&client, &own, false).await }).await?;
        let queue = self.without_ended_vacancies(folder, Arc::new(queue)).await?;
        if let Some(first) = queue.first() {
            let (folder, first) = (folder.clone(), first.clone());
            let first = client.call(|client| async move { read_entry(&client, &folder, &first).await }).await?;
            let by = self.obstacle(first)?;
            return Ok(Some(Attempt::Held(Contention::new(by, DRAIN_INTERVAL))));
        }
        let path = folder.path().to_owned();
        client.call(|client| delete_unused(client, path)).await.map(|()| None)
    }
}

/// Deletes a lock node, unless it has data or children.
async fn delete_unused(client: Client, path: String) -> Result<(), CallError> {
    let deleted = match client.get_data(&path).await {
        Ok((data, stat)) if data.is_empty() => client.delete(&path, Some(stat.version)).await,
        Ok(_) => Err(ZkError::NotEmpty),
        Err(failure) => Err(failure),
    };
    match deleted {
        Ok(()) | Err(ZkError::NoNode) => Ok(()),
        Err(ZkError::NotEmpty | ZkError::BadVersion) => {
            let text = format!(
                "the ZooKeeper node {path} has used up its sequence numbers and cannot be recreated; remove its data \
                 and other children, or use another name"
            );
            Err(Error::refused(ErrorKind::Unavailable, text).into())
        }
        Err(failure) => Err(classify("recreating a lock node", failure, false)),
    }
}
