//! Pruning as new names are added.

use lock_sql::Dialect as _;

use crate::layout::statement::Value;
use crate::protocol::Context;

/// Runs a step of pruning at random, after `added` names got their first row.
pub(super) async fn maybe_prune(cx: &Context, added: usize) {
    let step = |values: [Value; 2]| async move {
        for statement in &cx.statements.prune_next {
            cx.run(statement, &values).await?;
        }
        Ok(())
    };
    cx.pruner.maybe_prune(added, step).await;
}
