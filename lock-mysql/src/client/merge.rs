//! Merging the steps of a message that can share one transaction.

use std::borrow::Cow;

use lock_core::Result;
use lock_core::kit::PendingOp;

use crate::client::batch::{Outcome, may_succeed_in_parts};
use crate::layout::statement::Step;

/// Callers whose steps are sent as one. It is never empty.
pub(super) type Group = Vec<PendingOp<Step, Outcome>>;

/// Groups the steps that can be merged. A group takes the position of its first step, unless it
/// [goes first](crate::layout::statement::Merge::goes_first).
///
/// Every caller of a batch is still waiting for its reply, so none can rely on the order of the steps.
pub(super) fn group(batch: Vec<PendingOp<Step, Outcome>>) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::with_capacity(batch.len());
    for pending in batch {
        let alike = groups.iter_mut().find(|group| group.iter().all(|member| member.op.can_merge(&pending.op)));
        match alike {
            Some(group) => group.push(pending),
            None => groups.push(vec![pending]),
        }
    }
    groups.sort_by_key(|group| !group[0].op.goes_first());
    groups
}

pub(super) fn step_of(group: &Group) -> Cow<'_, Step> {
    let steps: Vec<_> = group.iter().map(|pending| &pending.op).collect();
    Step::merged(&steps)
}

/// Gives each caller the outcome of its group. Returns those that have to be sent again, each alone, so that one
/// claim's error does not fail the others.
pub(super) fn answer(groups: Vec<Group>, outcomes: Vec<Result<Outcome>>) -> Vec<Group> {
    let mut again = Vec::new();
    for (group, outcome) in groups.into_iter().zip(outcomes) {
        let is_split = group.len() > 1 && may_succeed_in_parts(&outcome);
        for pending in group {
            if !is_split {
                pending.reply.send(outcome.clone());
            } else if pending.reply.is_wanted() {
                again.push(vec![pending]);
            }
        }
    }
    again
}
