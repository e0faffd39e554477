//! Removing old rows as a side effect of requests.

use std::sync::atomic::Ordering;

use lock_core::Claim;
use lock_core::runtime::background;
use lock_sql::{row_name_of, spawn_on};

use crate::layout::statement::Value;
use crate::protocol::Context;

/// Runs a step of pruning at random, after `added` names got their first row.
pub(super) async fn maybe_prune(cx: &Context, added: usize) {
    let step =
        |values: [Value; 2]| async move { cx.client.run(cx.statements.prune_next.with(&values)).await.map(drop) };
    cx.pruner.maybe_prune(added, step).await;
}

/// Removes the expired shares of a name in the background. A claim that they block removes them itself, but if there
/// are only readers, nobody else would.
pub(super) fn prune_shares(cx: &Context, claim: &Claim) {
    let Ok(background) = background() else { return };
    // One at a time, because it may wait for a locked row.
    if !cx.is_removing_shares.swap(true, Ordering::Relaxed) {
        let client = cx.client.clone();
        let is_removing = cx.is_removing_shares.clone();
        let step = cx.statements.remove_ended.with(&[row_name_of(claim).into()]);
        let removing = Box::pin(async move {
            // After a failure, the next grant tries again.
            drop(client.try_run(step).await);
            is_removing.store(false, Ordering::Relaxed);
        });
        spawn_on(&background, removing);
    }
}
