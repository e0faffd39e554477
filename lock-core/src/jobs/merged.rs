//! [`Merged`]: the texts of one name in the two stores of a move. Their [`Copies`] decide what has been deleted.
//!
//! The mark of a process on one store has no count, and stays in its store until a carry-over finds its holder dead. A copy
//! would outlive the release if the holder's version does not keep the counts.

use super::copies::{Copies, ItemId};
use super::format::{Contents, Mark};
use super::log::RunLog;
use super::record::{self, RunRecord};
use crate::locks::Locks;
use crate::types::{Clock, HeldBy, Result};

/// The texts of one name in two stores, and what they mean together.
pub(crate) struct Merged {
    stored: [Contents; 2],
    copies: Copies,
    /// Everything that neither store has deleted. Its `copies` has only the time of writing.
    contents: Contents,
    /// The mark of each store, if the latest one belongs to a process on one store.
    local_marks: Option<[Option<Mark>; 2]>,
}

impl Merged {
    pub(crate) fn new(stored: [Contents; 2]) -> Merged {
        let mut copies = Copies::default();
        for own in stored.each_ref().map(Copies::of) {
            copies.written_ms = copies.written_ms.max(own.written_ms);
            for (item, count) in own.changes {
                copies.raise(item, count);
            }
        }
        let counted = copies.clone();
        for own in &stored {
            copies.count_new(&ItemId::all_in(own));
        }

        let [first, second] = stored.clone().map(|mut own| {
            own.runs.retain(|run| copies.is_present(ItemId::of_run(run)));
            own.mark.take_if(|mark| !copies.is_present(ItemId::of_mark(mark)));
            own
        });
        let marks = [first.mark.clone(), second.mark.clone()];
        // A merge sorts by the hosts' clocks, while the stored order is that of the writes.
        let same_runs = (first.runs == second.runs).then(|| first.runs.clone());
        let mut contents = Contents::merge(first, second);
        if let Some(runs) = same_runs {
            contents.runs = runs;
        }
        if stored.iter().any(|own| own.copies.is_some()) {
            contents.copies = Some(Copies { written_ms: copies.written_ms, changes: Vec::new() });
        }
        let is_local = contents.mark.as_ref().is_some_and(|mark| counted.count(ItemId::of_mark(mark)) == 0);
        Merged { stored, copies, contents, local_marks: is_local.then_some(marks) }
    }

    pub(crate) fn contents(&self) -> &Contents {
        &self.contents
    }

    pub(crate) fn has_local_mark(&self) -> bool {
        self.local_marks.is_some()
    }

    /// Lets the mark be copied, unless a mark belongs to one of these holders.
    pub(crate) fn share_abandoned_mark(&mut self, holders: &[HeldBy]) {
        self.local_marks.take_if(|marks| !marks.iter().flatten().any(|mark| mark.is_among(holders)));
    }

    /// True if the store on this side, used alone, would show the merged contents.
    pub(crate) fn is_complete_in(&self, side: usize) -> bool {
        has_same_items(&self.stored[side], &self.contents)
    }

    /// True if nothing needs to be copied.
    pub(crate) fn is_settled(&self) -> bool {
        if self.stored.iter().all(Contents::is_empty) {
            return true;
        }
        let wanted = self.for_each_store(&self.contents);
        self.stored
            .iter()
            .zip(&wanted)
            .all(|(own, wanted)| has_same_items(own, wanted) && Copies::of(own).has_same_counts(&Copies::of(wanted)))
    }

    /// Returns what each store must contain, so that together they mean `contents`.
    pub(crate) fn changed_to(&self, contents: &Contents, clock: &Clock) -> [Contents; 2] {
        if *contents == Contents::default() && self.stored.iter().all(Contents::is_empty) {
            return Default::default();
        }
        let written_ms = record::unix_millis(clock.wall_time()).max(self.copies.written_ms.saturating_add(1));
        let stored_items: Vec<_> = self.stored.iter().flat_map(ItemId::all_in).collect();
        let mut wanted = self.for_each_store(contents);
        for copies in wanted.iter_mut().filter_map(|own| own.copies.as_mut()) {
            copies.written_ms = written_ms;
            copies.trim(&stored_items);
        }
        wanted
    }

    fn for_each_store(&self, contents: &Contents) -> [Contents; 2] {
        let mut copies = self.copies.clone();
        let present = ItemId::all_in(contents);
        copies.count_changes(&present);
        copies.count_new(&present);
        let marks = match &self.local_marks {
            Some(marks) if contents.mark == self.contents.mark => {
                for mark in marks.iter().flatten() {
                    copies.remove(ItemId::of_mark(mark));
                }
                marks.clone()
            }
            _ => [contents.mark.clone(), contents.mark.clone()],
        };
        marks.map(|mark| Contents { mark, copies: Some(copies.clone()), ..contents.clone() })
    }
}

fn has_same_items(one: &Contents, other: &Contents) -> bool {
    one.runs == other.runs && one.pauses == other.pauses && one.mark == other.mark
}

/// Deletes a text that has only the counts of a move, if they were `seen` to be no later than the cutoff.
pub(super) async fn forget_old(log: &RunLog, seen: &Contents, cutoff_ms: u64) -> Result<()> {
    let is_old = |contents: &Contents| contents.copies.as_ref().is_some_and(|copies| copies.written_ms <= cutoff_ms);
    if !is_old(seen) {
        return Ok(());
    }
    let change = |contents: &mut Contents| {
        if contents.is_empty() && is_old(contents) {
            contents.copies = None;
        }
    };
    log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await
}

impl ItemId {
    fn of_run(run: &RunRecord) -> ItemId {
        ItemId::new(run.holder, run.started_ms, &format!("{} {}", run.attempt, run.period))
    }

    fn of_mark(mark: &Mark) -> ItemId {
        ItemId::new(mark.holder, mark.written_ms, "mark")
    }

    fn all_in(contents: &Contents) -> Vec<ItemId> {
        let mut items: Vec<_> = contents.runs.iter().map(ItemId::of_run).collect();
        items.extend(contents.mark.as_ref().map(ItemId::of_mark));
        items
    }
}

impl Copies {
    /// The counts of a stored text, with the changes that processes on its store have made to the counted items.
    fn of(contents: &Contents) -> Copies {
        let mut copies = contents.copies.clone().unwrap_or_default();
        copies.count_changes(&ItemId::all_in(contents));
        copies
    }
}
