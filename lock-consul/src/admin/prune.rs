//! Deleting the keys that clients have left behind.

use lock_core::Result;

use crate::client::CallKind;
use crate::layout::kv::{KvOp, MAX_TXN_OPS};
use crate::layout::offer::is_ended_offer;
use crate::layout::queue::is_abandoned;
use crate::layout::semaphore::Semaphore;
use crate::protocol::Context;
use crate::protocol::unused::delete_unused;

/// Deletes the queue keys of dead waiters and the documents of unused semaphores, and returns their number.
pub(crate) async fn prune(cx: &Context) -> Result<u64> {
    let keys = cx.client.list_keys(&cx.keys.prefix).await?;
    let (in_queues, others): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| cx.keys.is_in_queue(key));
    Ok(prune_queues(cx, &in_queues).await? + prune_semaphores(cx, others).await?)
}

async fn prune_queues(cx: &Context, keys: &[String]) -> Result<u64> {
    let mut deleted = 0;
    for page in keys.chunks(MAX_TXN_OPS) {
        let pairs = cx.client.read(CallKind::Request, page).await?;
        for pair in pairs.into_iter().filter(|pair| is_abandoned(pair) || is_ended_offer(pair)) {
            let ops = [KvOp::delete_if(&pair.key, pair.modify_index)];
            deleted += u64::from(cx.client.transact(CallKind::Request, "pruning", &ops, true).await?.is_ok());
        }
    }
    Ok(deleted)
}

async fn prune_semaphores(cx: &Context, mut keys: Vec<String>) -> Result<u64> {
    keys.retain(|key| cx.keys.name_of_semaphore(key).is_some());
    let mut deleted = 0;
    for page in keys.chunks(MAX_TXN_OPS) {
        let mut pairs = cx.client.read(CallKind::Request, page).await?;
        // Such a key can also be the lock of `consul lock`, or other data.
        pairs.retain(|pair| Semaphore::parse(pair).is_ok());
        let names: Vec<_> = pairs.iter().filter_map(|pair| cx.keys.name_of_semaphore(&pair.key)).collect();
        deleted += delete_unused(cx, &names).await?;
    }
    Ok(deleted)
}
