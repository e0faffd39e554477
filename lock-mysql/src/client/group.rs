//! Grouping the steps of a message that can be sent as one list.

use std::borrow::Cow;

use lock_core::Result;
use lock_core::kit::PendingOp;

use crate::client::batch::{Outcome, may_succeed_in_parts};
use crate::layout::list;
use crate::layout::statement::Step;

/// Callers whose steps are sent as one. It is never empty.
pub(super) type Group = Vec<PendingOp<Step, Outcome>>;

/// Groups the steps that can form a list. A group takes the position of its last step, so that no request passes the
/// release that makes room for it, unless the group [goes first](crate::layout::statement::ListForm::goes_first).
///
/// Every caller of a batch is still waiting for its reply, so none can rely on the order of the steps.
pub(super) fn group(batch: Vec<PendingOp<Step, Outcome>>) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::with_capacity(batch.len());
    for pending in batch {
        let joined = groups.iter().position(|group| list::can_join(&pending.op, group.iter().map(|member| &member.op)));
        let mut group = joined.map(|index| groups.remove(index)).unwrap_or_default();
        group.push(pending);
        groups.push(group);
    }
    groups.sort_by_key(|group| !group[0].op.goes_first());
    groups
}

pub(super) fn step_of(group: &Group) -> Cow<'_, Step> {
    let steps: Vec<_> = group.iter().map(|pending| &pending.op).collect();
    list::step_of(&steps)
}

/// Gives each caller the outcome of its group. Returns those that have to be sent again, each alone, so that one
/// claim's error does not fail the others.
pub(super) fn answer(groups: Vec<Group>, outcomes: Vec<Result<Outcome>>) -> Vec<PendingOp<Step, Outcome>> {
    let mut again = Vec::new();
    for (group, outcome) in groups.into_iter().zip(outcomes) {
        let is_split = group.len() > 1 && may_succeed_in_parts(&outcome);
        for mut pending in group {
            if is_split {
                pending.op = pending.op.alone();
                again.push(pending);
            } else {
                pending.reply.send(outcome.clone());
            }
        }
    }
    again
}
