//! [`Request`]: asks for a name, or a share of it.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, HeldBy, Lease, Retention};

use crate::error::OpError;
use crate::key::Key;
use crate::op::Op;
use crate::row::{Mark, Row, deadline_after, elapsed};
use crate::tables::Tables;

/// Requests a name, or a share of it.
pub(crate) struct Request {
    pub(crate) key: Key,
    pub(crate) claim: Claim,
    /// The name was held at the last request of this claim: reading is enough if it still is.
    pub(crate) was_held: bool,
}

/// What the tables say to a claim.
enum Standing {
    /// It can be granted.
    Free,
    /// It has its lease already, with this token.
    Granted(i64),
    /// Others are in the way.
    Blocked(HeldBy),
}

impl Request {
    pub(crate) fn new(claim: &Claim, was_held: bool) -> Request {
        Request { key: Key::of(claim), claim: claim.clone(), was_held }
    }

    fn standing(&self, tables: &mut Tables<'_>, row: Option<&Row>) -> Result<Standing, OpError> {
        let holder = self.claim.holder();
        let Some(row) = row else { return Ok(Standing::Free) };
        if let Some(held) = &row.held {
            return Ok(match held.holder == holder {
                true => Standing::Granted(held.token),
                false => Standing::Blocked(tables.held_by(held)),
            });
        }
        if !row.is_shared {
            return Ok(Standing::Free);
        }
        if let Some(own) = tables.find_sharer(&self.key, holder)? {
            // The share of a holder that had downgraded admits more holders than it now asks for.
            return Ok(match own.share.limit() <= self.claim.share().limit() {
                true => Standing::Granted(own.token),
                false => Standing::Blocked(tables.held_by(&own)),
            });
        }
        if let Some(sharer) = tables.sharer_in_the_way(&self.key, &self.claim)? {
            return Ok(Standing::Blocked(tables.held_by(&sharer)));
        }
        let mark = row.mark_of_another(holder).filter(|_| !self.claim.share().is_exclusive());
        Ok(mark.map_or(Standing::Free, |mark| Standing::Blocked(mark.held_by(tables.now()))))
    }

    /// Time after which a claim with a mark asks again without a hint.
    fn marked_interval(&self) -> Duration {
        self.claim.ttl() / 3
    }

    /// True if the claim keeps later sharers out: it is exclusive and waits, and sharers are in its
    /// way, or were at an earlier request.
    fn needs_mark(&self, row: Option<&Row>, by: &HeldBy) -> bool {
        let has_own = row.and_then(|row| row.mark).is_some_and(|mark| mark.holder == self.claim.holder());
        self.claim.queues() && self.claim.share().is_exclusive() && (has_own || !by.share.is_exclusive())
    }

    /// The mark to write, if one is due. It lasts until the claim has asked again, and as long once
    /// more. A fresh one is not written again: each write wakes all waiters, and two of them would
    /// wake each other for ever.
    fn mark_due(&self, row: Option<&Row>, by: &HeldBy, now: i64) -> Option<Mark> {
        let (holder, interval) = (self.claim.holder(), self.marked_interval());
        let is_kept = |mark: Mark| mark.holder != holder || elapsed(now, mark.until) > interval * 3 / 2;
        let is_due = self.needs_mark(row, by) && !row.and_then(|row| row.mark).is_some_and(is_kept);
        is_due.then(|| Mark { holder, until: deadline_after(now, interval * 2) })
    }

    fn held(&self, tables: &mut Tables<'_>, row: Option<&Row>, by: HeldBy) -> Result<Attempt, OpError> {
        let mut retry_after = by.remaining.unwrap_or_default();
        if self.needs_mark(row, &by) {
            retry_after = retry_after.min(self.marked_interval());
        }
        Ok(Attempt::Held(Contention::new(by, retry_after).with_version(tables.version()?)))
    }
}

impl Op for Request {
    type Outcome = Attempt;

    fn read_only(&mut self, tables: &mut Tables<'_>) -> Result<Option<Attempt>, OpError> {
        let row = tables.find(&self.key)?;
        match self.standing(tables, row.as_ref())? {
            Standing::Blocked(by) if self.mark_due(row.as_ref(), &by, tables.now()).is_none() => {
                self.held(tables, row.as_ref(), by).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn may_read_only(&self) -> bool {
        self.was_held
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Attempt, OpError> {
        let (key, holder, ttl) = (&self.key, self.claim.holder(), self.claim.ttl());
        let row = tables.find(key)?;
        let token = match self.standing(tables, row.as_ref())? {
            Standing::Blocked(by) => {
                if let Some(mark) = self.mark_due(row.as_ref(), &by, tables.now()) {
                    tables.set_mark(key, Some(mark))?;
                }
                return self.held(tables, row.as_ref(), by);
            }
            Standing::Granted(token) => {
                if !tables.extend(key, holder, ttl)? {
                    tables.extend_sharer(key, holder, ttl)?;
                }
                token
            }
            Standing::Free if self.claim.share().is_exclusive() => tables.grant(key, row.as_ref(), &self.claim)?,
            Standing::Free => tables.grant_share(key, row.as_ref(), &self.claim)?,
        };
        Ok(Attempt::Granted(Lease::new(ttl, Some(tables.token(token)), Retention::Complete)))
    }
}
