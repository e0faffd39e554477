//! [`Merged`]: the texts of one name in the two stores of a move. Their [`Copies`] decide what has been deleted.
//!
//! The mark of a process on one store has no count, and stays in its store until a carry-over finds its holder
//! dead. A copy would outlive the release if the holder's version does not keep the counts.
//!
//! A list of earlier IDs counts as one item, which each change replaces. So the list of a store that alone has changed it
//! wins, and a cleared ID stays cleared. If both stores have changed it, the two lists are united.
//!
//! Pauses need no counts, because a resumed pause stays in the text.

use super::copies::{Copies, ItemId};
use super::earlier_ids::EarlierIds;
use super::format::{Contents, Mark};
use super::log::RunLog;
use super::record::{self, RunRecord};
use crate::client::jobs::schedules::definition::Definition;
use crate::client::locks::Locks;
use crate::types::{Clock, HeldBy, Holder, Result};

/// The texts of one name in two stores, and what they mean together.
pub(crate) struct Merged {
    old: Contents,
    new: Contents,
    /// The greater count of each item.
    copies: Copies,
    /// Everything that neither store has deleted. Its `copies` has only the time of writing.
    contents: Contents,
    /// The mark of each store, if the latest one belongs to a process on one store.
    local_marks: Option<Marks>,
}

/// What each store must contain.
#[derive(Default)]
pub(crate) struct Wanted {
    pub(crate) old: Contents,
    pub(crate) new: Contents,
}

#[derive(Clone)]
struct Marks {
    old: Option<Mark>,
    new: Option<Mark>,
}

impl Marks {
    fn iter(&self) -> impl Iterator<Item = &Mark> {
        [&self.old, &self.new].into_iter().flatten()
    }
}

impl Merged {
    pub(crate) fn new(old: Contents, new: Contents) -> Merged {
        let mut copies = Copies::default();
        for stored in [&old, &new] {
            let own = Copies::of(stored);
            copies.written_ms = copies.written_ms.max(own.written_ms);
            for (item, count) in own.changes {
                copies.raise(item, count);
            }
        }
        // Kept before the new items are counted, to recognize a mark that no move has written.
        let counted = copies.clone();
        copies.count_new(&ItemId::all_in(&old));
        copies.count_new(&ItemId::all_in(&new));

        let kept_in_old = without_deleted(&old, &copies);
        let kept_in_new = without_deleted(&new, &copies);
        let marks = Marks { old: kept_in_old.mark.clone(), new: kept_in_new.mark.clone() };
        // A merge sorts by the hosts' clocks, while the stored order is that of the writes.
        let same_runs = if kept_in_old.runs == kept_in_new.runs { Some(kept_in_old.runs.clone()) } else { None };
        let mut contents = Contents::merge(kept_in_old, kept_in_new);
        if let Some(runs) = same_runs {
            contents.runs = runs;
        }
        if old.copies.is_some() || new.copies.is_some() {
            contents.copies = Some(Copies { written_ms: copies.written_ms, changes: Vec::new() });
        }
        let is_local = contents.mark.as_ref().is_some_and(|mark| counted.count(ItemId::of_mark(mark)) == 0);
        let local_marks = if is_local { Some(marks) } else { None };
        Merged { old, new, copies, contents, local_marks }
    }

    pub(crate) fn contents(&self) -> &Contents {
        &self.contents
    }

    pub(crate) fn has_local_mark(&self) -> bool {
        self.local_marks.is_some()
    }

    /// Lets the mark be copied, unless a mark belongs to one of these holders.
    pub(crate) fn share_abandoned_mark(&mut self, holders: &[HeldBy]) {
        let Some(marks) = &self.local_marks else { return };
        let is_held = marks.iter().any(|mark| mark.is_among(holders));
        if !is_held {
            self.local_marks = None;
        }
    }

    /// True if the old store, used alone, would show the merged contents.
    pub(crate) fn is_complete_in_old(&self) -> bool {
        has_same_items(&self.old, &self.contents)
    }

    /// True if the new store, used alone, would show the merged contents.
    pub(crate) fn is_complete_in_new(&self) -> bool {
        has_same_items(&self.new, &self.contents)
    }

    /// True if nothing needs to be copied.
    pub(crate) fn is_settled(&self) -> bool {
        if self.stores_no_item() {
            return true;
        }
        let wanted = self.wanted_for(&self.contents);
        is_up_to_date(&self.old, &wanted.old) && is_up_to_date(&self.new, &wanted.new)
    }

    /// Returns what each store must contain, so that together they mean `contents`.
    pub(crate) fn changed_to(&self, contents: &Contents, clock: &Clock) -> Wanted {
        // The counts go only when no store has an item left that could come back.
        if *contents == Contents::default() && self.stores_no_item() {
            return Wanted::default();
        }
        let now_ms = record::unix_millis(clock.wall_time());
        let written_ms = now_ms.max(self.copies.written_ms.saturating_add(1));
        let mut stored_items = ItemId::all_in(&self.old);
        stored_items.extend(ItemId::all_in(&self.new));
        let mut wanted = self.wanted_for(contents);
        for own in [&mut wanted.old, &mut wanted.new] {
            if let Some(copies) = &mut own.copies {
                copies.written_ms = written_ms;
                copies.trim(&stored_items);
            }
        }
        wanted
    }

    fn stores_no_item(&self) -> bool {
        self.old.is_empty() && self.new.is_empty()
    }

    /// Counts the changes that lead to `contents`, and chooses the mark of each store.
    fn wanted_for(&self, contents: &Contents) -> Wanted {
        let mut copies = self.copies.clone();
        let present = ItemId::all_in(contents);
        copies.count_changes(&present);
        copies.count_new(&present);
        let marks = match &self.local_marks {
            // Unless this write changes the mark, local marks stay where they are, without a count.
            Some(marks) if contents.mark == self.contents.mark => {
                for mark in marks.iter() {
                    copies.remove(ItemId::of_mark(mark));
                }
                marks.clone()
            }
            _ => Marks { old: contents.mark.clone(), new: contents.mark.clone() },
        };
        let old = Contents { mark: marks.old, copies: Some(copies.clone()), ..contents.clone() };
        let new = Contents { mark: marks.new, copies: Some(copies), ..contents.clone() };
        Wanted { old, new }
    }
}

/// Returns `stored` without the items that `copies` counts as deleted.
fn without_deleted(stored: &Contents, copies: &Copies) -> Contents {
    let mut kept = stored.clone();
    kept.runs.retain(|run| copies.is_present(ItemId::of_run(run)));
    if ItemId::of_earlier_ids(&kept.earlier_ids).is_some_and(|item| !copies.is_present(item)) {
        kept.earlier_ids = EarlierIds::default();
    }
    kept.definitions.retain(|definition| copies.is_present(ItemId::of_definition(definition)));
    if kept.mark.as_ref().is_some_and(|mark| !copies.is_present(ItemId::of_mark(mark))) {
        kept.mark = None;
    }
    kept
}

fn is_up_to_date(stored: &Contents, wanted: &Contents) -> bool {
    has_same_items(stored, wanted) && Copies::of(stored).has_same_counts(&Copies::of(wanted))
}

fn has_same_items(one: &Contents, other: &Contents) -> bool {
    one.runs == other.runs
        && one.earlier_ids == other.earlier_ids
        && one.definitions == other.definitions
        && one.pauses == other.pauses
        && one.mark == other.mark
}

/// Deletes a text that has only the counts of a move, if they were `seen` to be no later than the cutoff.
pub(in crate::client::jobs) async fn forget_old(log: &RunLog, seen: &Contents, cutoff_ms: u64) -> Result<()> {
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

    /// The stored counts identify the list by its carrier, without its time. Under another ID, the list would look
    /// deleted.
    fn of_earlier_ids(ids: &EarlierIds) -> Option<ItemId> {
        Some(ItemId::of_run(&RunRecord { started_ms: 0, ..ids.carrier()? }))
    }

    fn of_definition(definition: &Definition) -> ItemId {
        ItemId::new(Holder::from_u128(0), definition.created_ms, &definition.text)
    }

    fn of_mark(mark: &Mark) -> ItemId {
        ItemId::new(mark.holder, mark.written_ms, "mark")
    }

    fn all_in(contents: &Contents) -> Vec<ItemId> {
        let mut items: Vec<_> = contents.runs.iter().map(ItemId::of_run).collect();
        items.extend(ItemId::of_earlier_ids(&contents.earlier_ids));
        items.extend(contents.definitions.iter().map(ItemId::of_definition));
        if let Some(mark) = &contents.mark {
            items.push(ItemId::of_mark(mark));
        }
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
