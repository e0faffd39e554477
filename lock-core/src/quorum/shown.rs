//! Combines the holders that the members report.

use std::time::Duration;

use super::rules::Rules;
use crate::types::{HeldBy, Holder};

impl Rules {
    /// The holders that at least `least` members report, most widely reported first.
    pub(super) fn shown(&self, members: impl IntoIterator<Item = HeldBy>, least: usize) -> Vec<HeldBy> {
        let mut groups: Vec<(Option<Holder>, Vec<HeldBy>)> = Vec::new();
        for by in members {
            // Each member blocks a vacant name with a different placeholder holder.
            let holder = by.holder.filter(|_| !by.vacant);
            match groups.iter_mut().find(|(other, group)| *other == holder && group[0].vacant == by.vacant) {
                Some((_, group)) => group.push(by),
                None => groups.push((holder, vec![by])),
            }
        }
        groups.retain(|(_, group)| group.len() >= least);
        groups.sort_by_key(|(_, group)| std::cmp::Reverse(group.len()));
        groups.into_iter().map(|(_, group)| self.combined(group)).collect()
    }

    fn combined(&self, group: Vec<HeldBy>) -> HeldBy {
        let mut by = group[0].clone();
        by.remaining = self.of_majority(group.iter().filter_map(|by| by.remaining).collect());
        by.held_for = self.of_majority(group.iter().filter_map(|by| by.held_for).collect());
        let numbers: Vec<_> = group.iter().filter_map(|by| self.number(by.token.as_ref()?)).collect();
        let of_most = |number: &&u64| numbers.iter().filter(|other| other == number).count() >= self.majority;
        by.token = numbers.iter().find(of_most).filter(|_| self.has_tokens).map(|number| self.token(*number));
        by.ahead = None;
        by
    }

    /// The longest duration reached by a majority of the members, or by all of `times` if there are fewer.
    fn of_majority(&self, mut times: Vec<Duration>) -> Option<Duration> {
        times.sort_unstable_by(|a, b| b.cmp(a));
        times.get(self.majority.min(times.len()).saturating_sub(1)).copied()
    }
}
