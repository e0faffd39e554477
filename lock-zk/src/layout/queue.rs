//! [`Queue`]: the holders and waiters of one name, in order.

use std::time::Duration;

use lock_core::{Holder, Share, Space};

use super::entry_name::{EntryName, Form, holder_prefix};

/// The entries of one name, in creation order. The first ones hold the name, and the others wait.
///
/// An entry holds its share if the number of entries ahead of it is below the smallest limit among its own share and
/// theirs. So a name never has more holders than the smallest limit among them: every other holder was already ahead of
/// the newest one, since entries ahead can only leave.
#[derive(Clone, Debug, Default)]
pub(crate) struct Queue {
    pub(crate) entries: Vec<EntryName>,
    /// The time until the first vacancy ends, once that is known.
    pub(crate) vacant_for: Option<Duration>,
}

/// The entry that a refusal names.
pub(crate) struct Obstacle<'a> {
    pub(crate) name: &'a EntryName,
    pub(crate) is_waiter: bool,
}

impl Queue {
    /// The queue that these nodes form.
    pub(crate) fn of(nodes: Vec<String>, space: Space) -> Queue {
        let mut entries: Vec<_> = nodes.into_iter().filter_map(|node| EntryName::parse(node, space)).collect();
        // Comparing differences puts the numbers of an overflowed counter after all valid ones.
        if let Some(base) = entries.iter().find(|entry| entry.is_numbered).map(|entry| entry.sequence) {
            entries.sort_unstable_by(|a, b| {
                let distance = |entry: &EntryName| entry.is_numbered.then(|| entry.sequence.wrapping_sub(base));
                distance(a).cmp(&distance(b)).then_with(|| a.node.cmp(&b.node))
            });
        }
        Queue { entries, vacant_for: None }
    }

    /// The number of entries before the first one of this holder.
    pub(crate) fn position(&self, holder: Holder) -> Option<usize> {
        self.positions(holder).next()
    }

    /// The positions of this holder's entries. There are several if one belongs to an expiring session.
    pub(crate) fn positions(&self, holder: Holder) -> impl Iterator<Item = usize> {
        let prefix = holder_prefix(holder);
        (0..self.entries.len()).filter(move |position| self.entries[*position].node.starts_with(&prefix))
    }

    /// The number of entries before this node.
    pub(crate) fn position_of(&self, node: &str) -> Option<usize> {
        self.entries.iter().position(|entry| entry.node == node)
    }

    /// Returns `true` if the entry at this position holds its share.
    pub(crate) fn is_admitted(&self, position: usize) -> bool {
        self.entries.get(position).is_some_and(|entry| self.admits(position, entry.share))
    }

    /// Returns `true` if a new entry at the end would hold this share.
    pub(crate) fn has_room(&self, share: Share) -> bool {
        self.admits(self.entries.len(), share)
    }

    /// The limit rule, for this share behind the first `ahead` entries.
    fn admits(&self, ahead: usize, share: Share) -> bool {
        // Check the claim's own limit first, which avoids scanning a long queue of exclusive waiters.
        let is_below = |share: Share| ahead < share.limit() as usize;
        is_below(share) && self.entries[..ahead].iter().all(|entry| is_below(entry.share))
    }

    /// The entries that hold the name, and those that only keep it blocked.
    pub(crate) fn holders(&self) -> &[EntryName] {
        // No entry behind a waiting one is admitted.
        let held = (0..self.entries.len()).take_while(|position| self.is_admitted(*position)).count();
        &self.entries[..held]
    }

    /// The entry to name when this share is refused. That is the first waiter if the holders alone would admit the
    /// share, and otherwise the first holder.
    pub(crate) fn obstacle(&self, share: Share) -> Option<Obstacle<'_>> {
        let held = self.holders().len();
        if let Some(waiter) = self.entries.get(held)
            && self.admits(held, share)
        {
            return Some(Obstacle { name: waiter, is_waiter: true });
        }
        let holder = self.entries.first()?;
        Some(Obstacle { name: holder, is_waiter: false })
    }

    /// The fewest entries whose existence proves that the one at this position was never admitted; `None` if there
    /// are none. Late ones are preferred, because they stay longest.
    ///
    /// A vacancy proves nothing: a waiter that finds it ended is admitted by its earlier listing. An upgrade counts
    /// as a reader, because the readers behind it may hold the name until it is reverted.
    pub(crate) fn blockers(&self, position: usize) -> Option<Vec<&EntryName>> {
        let limit_of =
            |entry: &EntryName| if matches!(entry.form, Form::Upgrade(_)) { u32::MAX } else { entry.share.limit() };
        let mut ahead: Vec<_> = self.entries[..position].iter().rev().filter(|it| it.form != Form::Vacancy).collect();
        ahead.sort_by_key(|entry| limit_of(entry));
        let limit = limit_of(ahead.first()?).min(self.entries[position].share.limit());
        ahead.get(..limit as usize).map(<[_]>::to_vec)
    }

    /// The entry whose deletion may admit the one at this position. For a reader, that is the last exclusive entry
    /// ahead. For a permit, it is a vacancy, since the directory watch reports all other deletions. Otherwise it is the
    /// entry directly ahead.
    pub(crate) fn predecessor(&self, position: usize) -> Option<&EntryName> {
        let before = &self.entries[..position];
        match self.entries.get(position)?.share {
            Share::Read => before.iter().rfind(|entry| entry.share.is_exclusive()),
            Share::Permit(_) => before.iter().rfind(|entry| entry.form == Form::Vacancy),
            _ => before.last(),
        }
    }

    /// The number of entries ahead of this position, excluding vacancies.
    pub(crate) fn entries_before(&self, position: usize) -> usize {
        self.entries[..position].iter().filter(|entry| entry.form != Form::Vacancy).count()
    }

    pub(crate) fn vacancies(&self) -> impl Iterator<Item = &EntryName> {
        self.entries.iter().filter(|entry| entry.form == Form::Vacancy)
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;
    use crate::layout::entry_name::entry_prefix;

    fn sorted(children: &[&str]) -> Vec<String> {
        let queue = Queue::of(children.iter().map(|child| (*child).to_owned()).collect(), Space::Locks);
        queue.entries.into_iter().map(|entry| entry.node).collect()
    }

    #[test]
    fn vacancy_or_upgrade_does_not_prove_that_an_entry_waits() {
        let blockers = |first: String, share| {
            let waiter = format!("{}0000000002", entry_prefix(Holder::fresh(), share, Form::Record));
            Queue::of(vec![first, waiter], Space::Locks).blockers(1).map(|blockers| blockers.len())
        };
        let writer = |form| format!("{}0000000001", entry_prefix(Holder::fresh(), Share::Write, form));
        assert_eq!(blockers(writer(Form::Record), Share::Read), Some(1));
        assert_eq!(blockers(writer(Form::Upgrade(1)), Share::Read), None);
        assert_eq!(blockers(writer(Form::Upgrade(1)), Share::Write), Some(1));
        let vacancy = EntryName::parse(writer(Form::Record), Space::Locks).unwrap().vacancy(Holder::fresh());
        assert_eq!(blockers(vacancy, Share::Lock), None);
    }

    fn permit(permits: u32) -> Share {
        Share::Permit(NonZeroU32::new(permits).unwrap())
    }

    /// A queue of these shares, in this order.
    fn queue(shares: &[Share]) -> Queue {
        let node = |(number, share): (usize, &Share)| {
            format!("{}{number:010}", entry_prefix(Holder::fresh(), *share, Form::Record))
        };
        Queue::of(shares.iter().enumerate().map(node).collect(), shares[0].space())
    }

    #[test]
    fn entries_are_ordered_by_sequence_number() {
        let [a, b, c] = ["_c_x-lock-0000000002", "lock-0000000010", "_c_a-lock-0000000003"];
        assert_eq!(sorted(&[b, a, "other", "lock-x", c]), [a, c, b]);
        assert!(sorted(&["other"]).is_empty());
    }

    #[test]
    fn overflowed_numbers_sort_last() {
        let [a, b, c] = ["_c_x-lock-2147483647", "_c_y-lock--2147483648", "_c_z-lock--2147483647"];
        for given in [[a, b, c], [c, b, a], [b, c, a]] {
            assert_eq!(sorted(&given), [a, b, c]);
        }
        let [a, b] = ["_c_x-lock--000000001", "_c_y-lock-0000000000"];
        assert_eq!(sorted(&[b, a]), [a, b]);
    }

    #[test]
    fn position_is_found_by_holder() {
        let holder = Holder::fresh();
        let node = |holder, number| format!("{}{number:010}", entry_prefix(holder, Share::Lock, Form::Record));
        let queue = Queue::of(vec![node(Holder::fresh(), 1), node(holder, 7)], Space::Locks);
        assert_eq!(queue.position(holder), Some(1));
        assert_eq!(queue.position(Holder::fresh()), None);
    }

    #[test]
    fn holders_never_exceed_the_smallest_limit() {
        use Share::{Lock, Read, Write};
        for (shares, held) in [
            (&[Lock, Read, Read][..], 1),
            (&[Read, Read, Write, Read], 2),
            (&[permit(3), permit(3), permit(3), permit(3)], 3),
            (&[permit(3), permit(1), permit(3)], 1),
            (&[permit(2), permit(9), permit(9)], 2),
            (&[permit(9), permit(9), permit(2), permit(9)], 2),
        ] {
            assert_eq!(queue(shares).holders().len(), held, "{shares:?}");
        }
        assert!(queue(&[Read, Read]).has_room(Read) && !queue(&[Read, Write]).has_room(Read));
        assert!(!queue(&[Read]).has_room(Write) && Queue::default().has_room(Write));
    }

    #[test]
    fn predecessor_depends_on_the_share() {
        use Share::{Read, Write};
        let queue = queue(&[Write, Read, Write, Read, Read, Write]);
        let awaited = (1..6).map(|position| queue.position_of(&queue.predecessor(position).unwrap().node));
        assert!(awaited.eq([0, 1, 2, 2, 4].map(Some)));
    }
}
