//! Applies the steps of a transaction to a draft, and decides whether to write it now.

use std::time::Duration;

use lock_core::Moment;

use super::{Base, MAX_STEPS, Next, Transaction, Write};
use crate::backend::Backend;
use crate::layout::record::{Record, random_id};
use crate::protocol::backoff::Urgency;
use crate::protocol::draft::{Draft, Tactic};
use crate::protocol::priority::{Deferral, Priority};
use crate::protocol::slot::{Access, Part};

impl<B: Backend> Transaction<'_, B> {
    /// Applies the steps to the base.
    pub(super) fn draft(&mut self, base: &Base<B::Version>) -> Next {
        let now = self.link.clock.now();
        let snapshot = &base.snapshot;
        self.observe(&snapshot.record, now);
        self.base_version.clone_from(&snapshot.version);
        // A cached record leads only to a write, whose success proves that it was still current.
        let as_of = if base.is_cached { now } else { snapshot.sent };
        let mut draft = snapshot.draft(self.link.config, &self.memory.first_seen, self.queue.as_deref(), as_of, now);
        draft.quiet_for = self.memory.quiet_for(now);
        draft.tactic = self.tactic;
        draft.may_be_applied = self.may_be_applied;
        draft.is_contended = self.conflicts > 0 || self.deferral.is_some();
        // A listing must show every ticket that can still block other processes.
        let lists_waiters = self.steps.iter().any(|step| step.access() == Access::Waiters);
        if !lists_waiters {
            self.link.slot.skip_withdrawn(&mut draft.queue);
        }

        let before = draft.record.clone();
        for step in &mut self.steps {
            step.apply(&mut draft);
        }
        let has_priority = self.memory.priority.is_held(now);
        let yields = matches!(self.tactic, Tactic::Yield { .. });
        // The other writers wait for this write, even if the steps no longer need it. A waiter that yields makes it with
        // its next request or its withdrawal.
        if has_priority && !yields {
            draft.must_write = true;
        }
        let is_forced = draft.must_write && snapshot.version.is_some();
        if draft.record == before && !is_forced {
            return Next::Nothing;
        }
        // Another step needs a write, which uses up the priority. The waiters that would yield must be part of it.
        if has_priority && yields {
            self.tactic = Tactic::Race;
            return self.draft(base);
        }

        let goes_first = has_priority || concludes_work(&before, &draft) || shortens_queue(&before, &draft);
        if !goes_first {
            // A holder may check less often. A cleanup may not, because it often follows a request for priority.
            let is_holders_cache = base.is_cached && self.link.part == Part::Holders;
            let cached_age = if is_holders_cache { Some(now.since(snapshot.sent)) } else { None };
            if let Some(next) = give_way(&mut self.memory.priority, &mut self.deferral, &draft, cached_age, now) {
                return next;
            }
        }
        self.memory.priority.serve(&mut draft.record, now);
        debug_assert!(self.steps.len() <= MAX_STEPS, "a write could issue more tokens than the backend allows for");

        let only_renews = self.has_only(|access| access == Access::Renewal);
        let urgency = match draft.validity_left {
            Some(time_left) if only_renews => Urgency::Renewal(time_left),
            _ => Urgency::of(&draft),
        };
        Next::Write(Box::new(Write {
            id: random_id(),
            occupancy: draft.occupancy(),
            urgency,
            validity_left: draft.validity_left,
            beats: started_beats(&draft),
            latest_date: draft.times.latest_date(),
            drafted: now,
            record: draft.record,
        }))
    }
}

/// Returns what a write must first do for the writers with priority, or `None` if it may be sent now.
fn give_way<V: Clone>(
    priority: &mut Priority<V>,
    deferral: &mut Option<Deferral>,
    draft: &Draft<'_>,
    cached_age: Option<Duration>,
    now: Moment,
) -> Option<Next> {
    // A transaction defers only once, so that later requests cannot starve it.
    if deferral.is_none() {
        if priority.needs_check(draft, cached_age, now) {
            return Some(Next::CheckPriority);
        }
        *deferral = priority.defer(draft, now);
    }
    let pause = deferral.as_ref()?.next_pause(draft, now)?;
    Some(Next::Defer(pause))
}

/// The beats of the entries that the steps have added or renewed. All others were observed before the steps ran.
fn started_beats(draft: &Draft<'_>) -> Vec<u64> {
    let beats = draft.record.entries.iter().map(|entry| entry.term.beat);
    beats.filter(|beat| !draft.times.first_seen.contains_key(beat)).collect()
}

/// Returns true if the write frees the name, or is a holder's record of its run.
///
/// Such a write does not wait for a writer with priority, because the name would be idle meanwhile. It cannot starve
/// that writer either: a lease has only a few of them, and the next grant does wait.
fn concludes_work(before: &Record, draft: &Draft<'_>) -> bool {
    let frees_name = before.holders().next().is_some() && draft.holders().next().is_none();
    let records_run = draft.is_urgent && draft.record.runs != before.runs;
    frees_name || records_run
}

/// Returns true if the write takes tickets out of the queue record.
///
/// It does not wait for a writer with priority either. Such writes run out, because those that lengthen the queue wait.
/// A departure's write of the holders' record must wait: priority there does not hold back new tickets.
fn shortens_queue(before: &Record, draft: &Draft<'_>) -> bool {
    draft.is_urgent && draft.record.waiting.tickets.len() < before.waiting.tickets.len()
}
