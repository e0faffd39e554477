//! The queue of a lock or semaphore: one ticket per waiter.
//!
//! The queue only decides who yields to whom. Exclusion never depends on it, so other clients may ignore it, and a
//! wrong clock costs only fairness. Tickets have no session, because Consul's timers take 20 seconds or more.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::kit::{HolderRecord, unix_seconds};
use lock_core::{Claim, HeldBy, Holder, Share, Space};
use serde::{Deserialize, Serialize};

use super::kv::{KvOp, Pair};
use super::offer::Offer;
use super::record::wall_clock;

/// A waiter rewrites a ticket of this age.
const REFRESH_AGE: Duration = Duration::from_secs(20);
/// A key of this age belongs to a waiter that is gone.
const EXPIRY_AGE: Duration = Duration::from_secs(60);
/// The most expired tickets that one grant removes.
const MAX_REMOVED: usize = 16;
/// The most unanswered tickets that one transaction removes.
const MAX_SWEPT: usize = 100;

#[derive(Clone, Serialize, Deserialize)]
struct Fields {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limit: Option<NonZeroU32>,
    /// When the ticket was written. Times are milliseconds since 1970, by the writer's clock.
    at: u64,
    /// The create index of the waiter's first ticket, if this is a later one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    place: Option<u64>,
    /// When another client asked whether this waiter is alive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    called: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    evicted: bool,
}

pub(crate) struct Ticket {
    pub(crate) key: String,
    /// The modify index.
    pub(crate) index: u64,
    pub(crate) position: Position,
    record: HolderRecord<Fields>,
}

/// What a waiter keeps of its first ticket, so that it can restore one that others have removed.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    place: u64,
    since: Option<u64>,
}

impl Position {
    /// The position of a ticket that was just created.
    pub(crate) fn of_new(pair: &Pair) -> Position {
        Position { place: pair.create_index, since: unix_seconds() }
    }
}

fn now() -> u64 {
    wall_clock().as_millis() as u64
}

/// A time in the future ages too, so that a fast clock cannot prolong anything.
fn age(time: u64) -> Duration {
    Duration::from_millis(time.abs_diff(now()))
}

/// True if nobody has written this key for a long time. Tickets and flags of every stored form have that time in `at`.
pub(crate) fn is_abandoned(pair: &Pair) -> bool {
    let value: serde_json::Value = serde_json::from_slice(&pair.value).unwrap_or_default();
    value["at"].as_u64().is_some_and(|at| age(at) > EXPIRY_AGE)
}

/// The key that exists while a lock has tickets, since a transaction cannot check that a prefix is empty.
pub(crate) fn flag_key(prefix: &str) -> String {
    format!("{prefix}flag")
}

pub(crate) fn ticket_key(prefix: &str, holder: Holder) -> String {
    format!("{prefix}{holder}")
}

impl Ticket {
    fn parse(pair: Pair) -> Option<Ticket> {
        let record = HolderRecord::<Fields>::decode(&pair.value)?;
        let position = Position { place: record.extra.place.unwrap_or(pair.create_index), since: record.since };
        Some(Ticket { key: pair.key, index: pair.modify_index, position, record })
    }

    pub(crate) fn holder(&self) -> Holder {
        self.record.holder
    }

    pub(crate) fn limit(&self) -> u32 {
        self.record.extra.limit.map_or(1, NonZeroU32::get)
    }

    pub(crate) fn is_evicted(&self) -> bool {
        self.record.extra.evicted
    }

    fn is_expired(&self) -> bool {
        age(self.record.extra.at) > EXPIRY_AGE
    }

    /// True if the waiter should rewrite the ticket to prove that it is alive.
    pub(crate) fn needs_rewrite(&self) -> bool {
        self.record.extra.called.is_some() || age(self.record.extra.at) > REFRESH_AGE
    }

    /// The time since it was called, by the wall clocks.
    pub(crate) fn called_for(&self) -> Option<Duration> {
        self.record.extra.called.map(age)
    }

    pub(crate) fn describe(&self) -> HeldBy {
        let mut by = HeldBy::holder(self.holder());
        by.share = self.record.extra.limit.map_or(Share::Lock, Share::Permit);
        by.info = Some(self.record.info.clone());
        by.held_for = self.record.held_for();
        by.waiting = true;
        by
    }

    /// Asks the waiter to show that it is alive.
    pub(crate) fn call(&self) -> KvOp {
        self.replace(Fields { called: Some(now()), ..self.record.extra.clone() })
    }

    /// Turns the ticket into the marker that tells its waiter of the eviction.
    pub(crate) fn evict(&self) -> KvOp {
        self.replace(Fields { evicted: true, at: now(), ..self.record.extra.clone() })
    }

    fn replace(&self, extra: Fields) -> KvOp {
        let mut record = self.record.clone();
        record.extra = extra;
        KvOp::set_if(&self.key, self.index, &record.encode(), 0)
    }
}

/// A snapshot of one queue.
#[derive(Default)]
pub(crate) struct Queue {
    prefix: String,
    /// In order, including expired and evicted ones.
    tickets: Vec<Ticket>,
    flag: Option<Pair>,
    /// Oldest first.
    pub(crate) offers: Vec<Offer>,
}

impl Queue {
    pub(crate) fn parse(prefix: String, mut pairs: Vec<Pair>) -> Queue {
        let flag_key = flag_key(&prefix);
        let flag = pairs.iter().position(|pair| pair.key == flag_key).map(|at| pairs.swap_remove(at));
        let mut offers: Vec<_> = pairs.iter().filter_map(|pair| Offer::parse(&prefix, pair)).collect();
        offers.sort_by_key(|offer| offer.pair.create_index);
        let mut tickets: Vec<_> = pairs.into_iter().filter_map(Ticket::parse).collect();
        tickets.sort_by_key(|ticket| ticket.position.place);
        Queue { prefix, tickets, flag, offers }
    }

    pub(crate) fn offer_of(&self, session: &str) -> Option<&Offer> {
        self.offers.iter().find(|offer| offer.session() == session)
    }

    /// The operations that take a claim with this session out of the queue when it is granted.
    pub(crate) fn grant(&self, holder: Holder, session: &str) -> Vec<KvOp> {
        let mut ops = self.removals(holder);
        ops.extend(self.offer_of(session).into_iter().flat_map(Offer::consume));
        ops
    }

    pub(crate) fn ticket_of(&self, holder: Holder) -> Option<&Ticket> {
        self.tickets.iter().find(|ticket| ticket.holder() == holder)
    }

    /// The live tickets, in order.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Ticket> {
        self.tickets.iter().filter(|ticket| !ticket.is_evicted() && !ticket.is_expired())
    }

    /// The live tickets before this position, or all of them for a new waiter.
    pub(crate) fn ahead_of(&self, position: Option<Position>) -> Vec<&Ticket> {
        let place = position.map_or(u64::MAX, |position| position.place);
        self.waiting().take_while(|ticket| ticket.position.place < place).collect()
    }

    /// The limits of the waiters before this position, followed by `own`.
    pub(crate) fn limits_up_to(&self, position: Option<Position>, own: u32) -> Vec<u32> {
        self.ahead_of(position).into_iter().map(Ticket::limit).chain([own]).collect()
    }

    /// Drops this holder's ticket from the snapshot.
    pub(crate) fn forget(&mut self, holder: Holder) {
        self.tickets.retain(|ticket| ticket.holder() != holder);
    }

    /// Creates or rewrites the claim's ticket, unless that has changed since the snapshot.
    pub(crate) fn write(&self, claim: &Claim, position: Option<Position>) -> Vec<KvOp> {
        let holder = claim.holder();
        let at = now();
        let limit = if let Share::Permit(permits) = claim.share() { Some(permits) } else { None };
        let fields = Fields { limit, at, place: position.map(|position| position.place), called: None, evicted: false };
        let record = HolderRecord::of(claim, position.map_or_else(unix_seconds, |position| position.since), fields);
        let index = self.ticket_of(holder).map_or(0, |own| own.index);
        let mut ops = vec![KvOp::set_if(&ticket_key(&self.prefix, holder), index, &record.encode(), 0)];
        if claim.share().space() == Space::Locks {
            // Consul keeps the index of a key whose value is unchanged, and the flag's removal depends on it.
            let value = format!(r#"{{"at":{at},"by":"{holder}"}}"#);
            ops.push(KvOp::set(&flag_key(&self.prefix), value.as_bytes(), 0));
        }
        ops
    }

    /// Removes the tickets of other holders that were not written after the `called` one. That ticket is removed last,
    /// so that the next sweep continues if there were too many.
    pub(crate) fn sweep(&self, called: &Ticket, own: Holder) -> Vec<KvOp> {
        let unanswered: Vec<_> = self.waiting().filter(|it| it.index <= called.index && it.holder() != own).collect();
        unanswered.iter().rev().take(MAX_SWEPT).map(|ticket| KvOp::delete_if(&ticket.key, ticket.index)).collect()
    }

    /// Removes this holder's ticket, some expired ones, and the flag if nothing else is left. It fails if the holder
    /// was evicted since the snapshot, or if the flag is needed again.
    pub(crate) fn removals(&self, holder: Holder) -> Vec<KvOp> {
        let expired = self.tickets.iter().filter(|ticket| ticket.is_expired() && ticket.holder() != holder);
        let removed = self.ticket_of(holder).into_iter().chain(expired.take(MAX_REMOVED));
        let mut ops: Vec<_> = removed.map(|ticket| KvOp::delete_if(&ticket.key, ticket.index)).collect();
        if ops.len() == self.tickets.len()
            && let Some(flag) = self.flag.as_ref()
        {
            ops.push(KvOp::delete_if(&flag.key, flag.modify_index));
        }
        ops
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tickets named by their create index, each with its modify index, its age in seconds and further fields.
    fn queue(tickets: &[(u64, u64, u64, &str)]) -> Queue {
        let pair = |&(create_index, modify_index, age, more): &(u64, u64, u64, &str)| {
            let at = now() - age * 1000;
            let value = format!(r#"{{"holder":"{create_index:032x}","host":"h","pid":7,"at":{at}{more}}}"#).into();
            Pair { key: create_index.to_string(), value, create_index, modify_index, ..Pair::default() }
        };
        let flag = Pair { key: "flag".to_owned(), modify_index: 1, ..Pair::default() };
        Queue::parse(String::new(), tickets.iter().map(pair).chain([flag]).collect())
    }

    fn keys(ops: Vec<KvOp>) -> Vec<String> {
        ops.into_iter().map(|op| op.key).collect()
    }

    #[test]
    fn restored_ticket_keeps_its_position_among_live_ones() {
        let evicted = r#","evicted":true"#;
        let queue = queue(&[(2, 2, 61, ""), (3, 3, 0, evicted), (5, 5, 0, ""), (9, 9, 0, r#","place":4"#)]);
        let ahead = |position| queue.ahead_of(position).iter().map(|it| it.key.clone()).collect::<Vec<_>>();
        assert_eq!(ahead(None), ["9", "5"]);
        assert_eq!(ahead(Some(Position { place: 5, since: None })), ["9"]);
    }

    #[test]
    fn sweep_spares_answered_and_evicted_tickets() {
        let queue =
            queue(&[(1, 7, 0, ""), (2, 8, 0, ""), (3, 3, 0, ""), (4, 4, 0, r#","evicted":true"#), (5, 5, 0, "")]);
        assert_eq!(keys(queue.sweep(&queue.tickets[0], Holder::from_u128(5))), ["3", "1"]);
    }

    #[test]
    fn flag_is_removed_with_the_last_ticket() {
        let own = Holder::from_u128(2);
        assert_eq!(keys(queue(&[(1, 1, 61, ""), (2, 2, 0, "")]).removals(own)), ["2", "1", "flag"]);
        assert_eq!(keys(queue(&[(2, 2, 0, ""), (3, 3, 0, "")]).removals(own)), ["2"]);
    }
}
