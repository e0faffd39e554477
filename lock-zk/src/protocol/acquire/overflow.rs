//! Lock nodes whose sequence numbers are used up.
//!
//! ZooKeeper's counter stops at `i32::MAX`. Later children get that number again, or a negative one while
//! other creations are in flight, so their order is unknown. Such an entry is never granted. It is deleted,
//! and the lock node is recreated once the earlier entries have gone.

use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind};
use zookeeper_client::{Client as ZkClient, Error as ZkError};

use crate::error::{CallResult, classify, with_unknown_effect};
use crate::protocol::claim::{EntryNode, QueueEntry};
use crate::protocol::queue::read_queue;
use crate::protocol::{Context, vacancy};

/// How often a claim retries while the old queue drains.
const DRAIN_INTERVAL: Duration = Duration::from_millis(500);

/// Returns `true` if this sequence number does not determine a node's position.
pub(super) fn is_overflowed(number: i64) -> bool {
    !(0..i64::from(i32::MAX)).contains(&number)
}

/// Deletes an overflowed entry, and the lock node if that is then empty. Returns `None` if the claim
/// should enter a new lock node.
pub(super) fn leave<'a>(
    cx: &'a Context,
    claim: &'a Claim,
    entry: &'a QueueEntry,
    node: &'a EntryNode,
) -> BoxFuture<'a, CallResult<Option<Attempt>>> {
    Box::pin(async move {
        entry.delete_node(&node.name).await.map_err(with_unknown_effect)?;
        entry.update(claim, QueueEntry::lost);
        let client = &entry.session.client;
        let dir = entry.dir.clone();
        let path = entry.dir.path.clone();
        let queue = client.call(|client| async move { read_queue(&client, &dir, false).await }).await?;
        let queue = vacancy::without_ended(cx, &entry.dir, queue).await?;
        match queue.entries.first() {
            Some(first) => {
                let by = cx.obstacle(entry.read_node(first).await?, false)?;
                Ok(Some(Attempt::Held(Contention::new(by, DRAIN_INTERVAL))))
            }
            None => {
                client.call(|client| delete_unused(client, path)).await?;
                Ok(None)
            }
        }
    })
}

/// Deletes a lock node, unless it has data or children.
async fn delete_unused(client: ZkClient, path: String) -> CallResult<()> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_negative_numbers_give_no_position() {
        for (number, expected) in [(0, false), (i32::MAX - 1, false), (i32::MAX, true), (i32::MIN, true), (-1, true)] {
            assert_eq!(is_overflowed(number.into()), expected, "{number}");
        }
    }
}
