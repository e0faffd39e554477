//! [`QueuePosition`]: a claim's position in the queue, and the admission rule.
//!
//! Each share has a *limit* on the holders of its name: one for a lock, the number of permits for a semaphore, and
//! practically none for a reader. The queue *admits* a claim if the holders and the entries ahead are together fewer
//! than the smallest limit among them and the claim. So it never takes what an earlier waiter needs.

use std::time::Duration;

use lock_core::{HeldBy, Share};

use crate::client::Response;
use crate::layout::record::Description;
use crate::layout::statements::MAX_AHEAD;
use crate::protocol::dialect::{Dialect, Obstacle};

/// From this many entries ahead, a waiter refreshes its entry less often, and disconnects sooner from a crowded server.
const FAR_AHEAD: u64 = 4;

/// The holders of a name, and the entries ahead of one claim.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueuePosition {
    /// The lease that ends first, if the holders keep the claim out. Otherwise the first waiter.
    pub(crate) by: HeldBy,
    pub(crate) holders: u64,
    pub(crate) is_evicted: bool,
    /// The reply left out the shares, and the name may have some.
    pub(crate) may_be_shared: bool,
    /// The holders are in the shares table.
    is_share: bool,
    /// The reply left out the holder, but the name is held exclusively.
    is_taken: bool,
    /// The number of live entries ahead, up to [`MAX_AHEAD`].
    pub(crate) ahead: u64,
    pub(crate) predecessor: Option<String>,
    /// When a blocking lease or entry expires, unless it is extended.
    pub(crate) changes_in: Option<Duration>,
    /// The claim is one of the holders, as after a lost reply.
    is_holder: bool,
    /// The smallest limit among the holders, if there are any.
    least_held: Option<u64>,
    /// The smallest limit among the entries ahead, if there are any.
    least_ahead: Option<u64>,
}

impl QueuePosition {
    /// Decodes the reply to `look` or `enter`.
    pub(crate) fn read<D: Dialect>(dialect: &D, reply: &D::Reply, share: Share) -> Option<QueuePosition> {
        let number = |column| reply.rows().find_map(|row| reply.number(row, column)).map(|n| n.max(0).unsigned_abs());
        let holders = number("holders").unwrap_or(0);
        let ahead = number("ahead")?;
        let least_held = number("least_held");
        let holders_leave_room = holders < smaller_limit(share.limit().into(), least_held);
        let by = if ahead > 0 && holders_leave_room {
            reply.rows().find_map(|row| read_waiter(reply, row)).unwrap_or(unknown_waiter())
        } else if let Some(row) = reply.rows().find(|row| reply.number(row, "holders").is_some()) {
            dialect.held_by(reply, row)?
        } else {
            HeldBy::default()
        };
        Some(QueuePosition {
            holders,
            is_evicted: number("evicted") == Some(1),
            may_be_shared: number("may_be_shared") == Some(1),
            is_taken: number("is_taken") == Some(1),
            is_share: number("is_share") == Some(1),
            ahead,
            predecessor: reply.rows().find_map(|row| reply.text(row, "predecessor")).map(str::to_owned),
            changes_in: number("lapses_in").map(Duration::from_micros).into_iter().chain(by.remaining).min(),
            is_holder: number("own") == Some(1),
            least_held,
            least_ahead: number("least_ahead"),
            by,
        })
    }

    /// Returns true if the queue lets the claim be granted now.
    pub(crate) fn admits(&self, share: Share) -> bool {
        if self.is_holder {
            return true;
        }
        if self.is_taken {
            return false;
        }
        if self.ahead >= MAX_AHEAD {
            // The entries that were not read may have any limit.
            return false;
        }
        self.releases_needed(share) == 0
    }

    /// The number of holders, present or ahead in the queue, that must leave before the claim fits.
    fn releases_needed(&self, share: Share) -> u64 {
        let limit = smaller_limit(share.limit().into(), self.least_held);
        let limit = smaller_limit(limit, self.least_ahead);
        (self.holders + self.ahead + 1).saturating_sub(limit)
    }

    /// How far the claim is from its turn: zero at the front, and otherwise the releases that it still needs, from one
    /// up to the number of entries ahead.
    ///
    /// For example, 30 of 32 permits are free, and 30 waiters are about to take them. The next one has the rank 1.
    pub(crate) fn rank(&self, share: Share) -> u32 {
        if self.is_at_front(share) {
            return 0;
        }
        // The entries that were not read may have any limit.
        let rank = if self.ahead < MAX_AHEAD { self.releases_needed(share).clamp(1, self.ahead) } else { self.ahead };
        u32::try_from(rank).unwrap_or(u32::MAX)
    }

    /// Returns true if the name has shares, and the entries ahead alone would not keep the claim out.
    pub(crate) fn waits_only_for_shares(&self, share: Share) -> bool {
        let limit = smaller_limit(share.limit().into(), self.least_ahead);
        self.is_share && self.ahead < limit.min(MAX_AHEAD)
    }

    /// Returns true if at least two others must be served before the claim.
    pub(crate) fn is_distant(&self, share: Share) -> bool {
        self.ahead > 1 && !self.is_at_front(share)
    }

    /// Returns true if the claim is distant, with at least [`FAR_AHEAD`] entries ahead.
    pub(crate) fn is_far(&self, share: Share) -> bool {
        self.ahead >= FAR_AHEAD && !self.is_at_front(share)
    }

    pub(crate) fn obstacle(&self) -> Obstacle {
        if self.is_share { Obstacle::Shares } else { Obstacle::Lease }
    }

    /// Returns true if only holders can block the claim: it is first, or a reader behind readers.
    pub(crate) fn is_at_front(&self, share: Share) -> bool {
        if self.ahead == 0 {
            return true;
        }
        let are_all_readers = share == Share::Read && self.least_ahead == Some(share.limit().into());
        are_all_readers && self.ahead < MAX_AHEAD
    }
}

fn smaller_limit(limit: u64, other: Option<u64>) -> u64 {
    other.map_or(limit, |other| limit.min(other))
}

/// Describes an unidentified waiter, such as the writer that left a mark.
pub fn unknown_waiter() -> HeldBy {
    let mut by = HeldBy::default();
    by.waiting = true;
    by
}

/// Decodes a queue entry.
pub(crate) fn read_waiter<R: Response>(reply: &R, row: &R::Row) -> Option<HeldBy> {
    let mut by = unknown_waiter();
    by.holder = Some(reply.text(row, "waiter")?.parse().ok()?);
    by.held_for = reply.number(row, "waited").map(|micros| Duration::from_micros(micros.max(0).unsigned_abs()));
    let description = reply.text(row, "waiter_info").and_then(|info| serde_json::from_str::<Description>(info).ok());
    if let Some(description) = description {
        by.share = description.share;
        by.info = Some(description.info);
    }
    Some(by)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smallest_limit_decides_admission() {
        let readers = Some(u64::from(u32::MAX));
        let two = Share::Permit(2.try_into().unwrap());
        for (holders, least_held, ahead, least_ahead, share, is_admitted, is_at_front) in [
            (0, None, 0, None, Share::Lock, true, true),
            (0, None, 1, Some(1), Share::Lock, false, false),
            (1, Some(1), 3, readers, Share::Read, false, true),
            (5, readers, 3, readers, Share::Read, true, true),
            (5, readers, 3, Some(1), Share::Read, false, false),
            (0, None, MAX_AHEAD, readers, Share::Read, false, false),
            (0, None, 1, Some(2), two, true, false),
            (1, Some(2), 1, Some(2), two, false, false),
        ] {
            let position = QueuePosition { holders, least_held, ahead, least_ahead, ..QueuePosition::default() };
            let found = (position.admits(share), position.is_at_front(share));
            assert_eq!(found, (is_admitted, is_at_front), "{share:?}: {position:?}");
        }
    }

    #[test]
    fn rank_counts_the_releases_that_a_waiter_still_needs() {
        let permit = Share::Permit(32.try_into().unwrap());
        for (holders, ahead, least_ahead, share, rank) in [
            (32, 0, 32, permit, 0),
            (32, 20, 32, permit, 20),
            (2, 30, 32, permit, 1),
            (2, 40, 32, permit, 11),
            (2, 30, 4, permit, 29),
            (0, 5, 1, Share::Lock, 5),
            (1, 5, 1, Share::Lock, 5),
            (9, 5, 1, Share::Write, 5),
            (0, 5, 1, Share::Read, 5),
            (0, MAX_AHEAD, u32::MAX.into(), Share::Read, 128),
        ] {
            let position = QueuePosition { holders, ahead, least_ahead: Some(least_ahead), ..QueuePosition::default() };
            assert_eq!(position.rank(share), rank, "{share:?}: {position:?}");
        }
    }
}
