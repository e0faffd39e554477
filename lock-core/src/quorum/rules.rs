//! [`Rules`]: which votes count, and how the holders that members report are combined.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::seat_map::Membership;
use crate::contract::{Lease, Retention};
use crate::types::{FencingToken, HeldBy, Holder, Realm};

/// The rules of one attempt: the number of members, and whose votes count.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) members: usize,
    pub(super) majority: usize,
    pub(super) has_tokens: bool,
    pub(super) longest_ttl: Duration,
    pub(super) membership: Arc<Membership>,
}

/// The members' reports of one holder.
struct Group {
    /// `None` if the name is vacant, or the holder is unknown.
    holder: Option<Holder>,
    is_vacant: bool,
    /// Never empty.
    reports: Vec<HeldBy>,
}

impl Rules {
    /// The smallest number of missing members that prevents a majority.
    pub(super) fn too_many(&self) -> usize {
        self.members - self.majority + 1
    }

    /// The quorum's token with this number.
    pub(super) fn token(&self, number: u64) -> FencingToken {
        FencingToken::new(self.membership.realm.clone(), number)
    }

    /// The number of a member's token, if the member has a seat in the quorum.
    pub(super) fn number(&self, token: &FencingToken) -> Option<u64> {
        let seat_map = self.membership.seat_map.as_ref()?;
        if seat_map.has(token.realm()) { Some(token.number()) } else { None }
    }

    /// The time until a member's lease counts as a vote (zero if it already does), or why it never will.
    ///
    /// The grant itself reports how far back its server remembers, because a separate query could be answered before a
    /// restart.
    pub(super) fn vote_in(&self, lease: &Lease) -> Result<Duration, &'static str> {
        // "An instance that restarted makes itself unavailable for a bit more than the maximum
        // TTL."
        let wait = match lease.retention {
            Retention::Complete => Duration::ZERO,
            Retention::Since(Duration::ZERO) => {
                return Err("it has just restarted, or may lose leases at any time");
            }
            Retention::Since(time) => self.longest_ttl.saturating_sub(time),
        };
        if lease.session.is_some() {
            return Err("its lease depends on a session");
        }
        if self.membership.seat_map.is_some() && lease.token.is_none() {
            return Err("it returned no token");
        }
        // A seat belongs to the data, which the token's realm identifies. A member that lost its data or was
        // replaced does not know the earlier tokens.
        if self.unseated_realm(lease).is_some() {
            return Err("it does not have the data of a registered member");
        }
        Ok(wait)
    }

    /// The realm of a lease whose member has no seat in the quorum.
    pub(super) fn unseated_realm<'l>(&self, lease: &'l Lease) -> Option<&'l Realm> {
        let seat_map = self.membership.seat_map.as_ref()?;
        let realm = lease.token.as_ref()?.realm();
        if seat_map.has(realm) { None } else { Some(realm) }
    }
}

impl Rules {
    /// The holders that at least `least` members report, most widely reported first.
    pub(super) fn shown(&self, members: impl IntoIterator<Item = HeldBy>, least: usize) -> Vec<HeldBy> {
        let mut groups: Vec<Group> = Vec::new();
        for by in members {
            // Each member blocks a vacant name with a different placeholder holder.
            let is_vacant = by.vacant;
            let holder = if is_vacant { None } else { by.holder };
            match groups.iter_mut().find(|group| group.holder == holder && group.is_vacant == is_vacant) {
                Some(group) => group.reports.push(by),
                None => groups.push(Group { holder, is_vacant, reports: vec![by] }),
            }
        }
        groups.retain(|group| group.reports.len() >= least);
        groups.sort_by_key(|group| Reverse(group.reports.len()));
        groups.into_iter().map(|group| self.combined(group.reports)).collect()
    }

    fn combined(&self, group: Vec<HeldBy>) -> HeldBy {
        let mut by = group[0].clone();
        by.remaining = self.of_majority(group.iter().filter_map(|by| by.remaining).collect());
        by.held_for = self.of_majority(group.iter().filter_map(|by| by.held_for).collect());
        let numbers: Vec<_> = group.iter().filter_map(|by| self.number(by.token.as_ref()?)).collect();
        by.token = self.token_of_majority(&numbers);
        by.ahead = None;
        by
    }

    /// The token whose number a majority of the members reports, if there is one.
    fn token_of_majority(&self, numbers: &[u64]) -> Option<FencingToken> {
        if !self.has_tokens {
            return None;
        }
        for number in numbers {
            let reports = numbers.iter().filter(|other| *other == number).count();
            if reports >= self.majority {
                return Some(self.token(*number));
            }
        }
        None
    }

    /// The longest duration reached by a majority of the members, or by all of `times` if there are fewer.
    fn of_majority(&self, mut times: Vec<Duration>) -> Option<Duration> {
        times.sort_by_key(|time| Reverse(*time));
        times.get(self.majority.min(times.len()).saturating_sub(1)).copied()
    }
}
