//! The operations of holders on their leases: [`Renew`], [`Release`], [`RaiseToken`], [`Convert`]
//! and [`Publish`].

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::Priority;
use lock_core::{Claim, Holder, Lease, RaiseOutcome, ReleaseOutcome, RenewalOutcome, Retention, Share};

use crate::error::OpError;
use crate::key::Key;
use crate::op::Op;
use crate::row::deadline_after;
use crate::tables::Tables;

/// Renews many leases; the outcomes are in the same order.
pub(crate) struct Renew(pub(crate) Vec<Renewal>);

/// One lease to renew.
pub(crate) struct Renewal {
    key: Key,
    holder: Holder,
    ttl: Duration,
    may_be_shared: bool,
}

impl Renewal {
    pub(crate) fn of(claim: &Claim) -> Renewal {
        let may_be_shared = claim.may_be_shared();
        Renewal { key: Key::of(claim), holder: claim.holder(), ttl: claim.ttl(), may_be_shared }
    }
}

impl Op for Renew {
    type Outcome = Vec<RenewalOutcome>;

    fn may_read_only(&self) -> bool {
        false
    }

    /// A held lock must not wait for a crowd of requests.
    fn priority(&self) -> Priority {
        Priority::Urgent
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Vec<RenewalOutcome>, OpError> {
        self.0
            .iter()
            .map(|Renewal { key, holder, ttl, may_be_shared }| {
                let is_held =
                    *may_be_shared && tables.extend_sharer(key, *holder, *ttl)? || tables.extend(key, *holder, *ttl)?;
                Ok(if is_held { RenewalOutcome::HeldFor(*ttl) } else { RenewalOutcome::NotHeld })
            })
            .collect()
    }
}

/// Releases the lease of a holder, and removes its mark.
pub(crate) struct Release {
    pub(crate) key: Key,
    pub(crate) holder: Holder,
    /// The token of the lease, if it is known.
    pub(crate) token: Option<u64>,
    /// Time for which its place stays taken.
    pub(crate) linger: Duration,
}

impl Op for Release {
    type Outcome = ReleaseOutcome;

    fn may_read_only(&self) -> bool {
        false
    }

    /// All leases end with the boot in which they were granted, and the token that the name keeps was
    /// synced with the grant.
    fn may_be_lost_with_power(&self) -> bool {
        true
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<ReleaseOutcome, OpError> {
        let (key, holder) = (&self.key, self.holder);
        let until = (!self.linger.is_zero()).then(|| deadline_after(tables.now(), self.linger));
        let Some(row) = tables.find(key)? else { return Ok(ReleaseOutcome::NotHeld) };
        if row.is_released_by(holder, self.token) {
            match until {
                None => tables.free(key, row.token)?,
                Some(until) => tables.vacate(key, row.token, until)?,
            }
            return Ok(ReleaseOutcome::Held);
        }
        if !row.is_shared {
            return Ok(ReleaseOutcome::NotHeld);
        }
        let sharer = tables.find_sharer(key, holder)?.filter(|sharer| !sharer.is_newer_than(self.token));
        if row.mark.is_some_and(|mark| mark.holder == holder) {
            tables.set_mark(key, None)?;
        }
        let Some(sharer) = sharer else { return Ok(ReleaseOutcome::NotHeld) };
        match until {
            None => tables.remove_sharer(key, holder)?,
            Some(until) => tables.vacate_sharer(key, &sharer, sharer.token, until)?,
        }
        Ok(ReleaseOutcome::Held)
    }
}

/// Raises the token of a lease.
pub(crate) struct RaiseToken {
    pub(crate) key: Key,
    pub(crate) holder: Holder,
    pub(crate) number: i64,
}

impl Op for RaiseToken {
    type Outcome = RaiseOutcome;

    fn may_read_only(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<RaiseOutcome, OpError> {
        let (key, holder, number) = (&self.key, self.holder, self.number);
        let Some(row) = tables.find(key)? else { return Ok(RaiseOutcome::Refused) };
        if row.is_held_by(holder) {
            if row.token < number {
                tables.raise(key, number)?;
            }
            return Ok(if row.token <= number { RaiseOutcome::Raised } else { RaiseOutcome::Refused });
        }
        // The sharer's own token is compared, not the last one of the name, which others raise too.
        let sharer = if row.is_shared { tables.find_sharer(key, holder)? } else { None };
        if sharer.is_none_or(|sharer| sharer.token > number) {
            return Ok(RaiseOutcome::Refused);
        }
        tables.raise_sharer(key, &row, holder, number)?;
        Ok(RaiseOutcome::Raised)
    }
}

/// Makes a writer a reader, or a reader that is alone a writer.
pub(crate) struct Convert {
    pub(crate) key: Key,
    pub(crate) holder: Holder,
    /// The token under which the holder has the lease.
    pub(crate) token: i64,
    pub(crate) ttl: Duration,
    pub(crate) to: Share,
}

impl Op for Convert {
    type Outcome = Option<Lease>;

    fn may_read_only(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Option<Lease>, OpError> {
        let (key, holder, ttl) = (&self.key, self.holder, self.ttl);
        let Some(row) = tables.find(key)?.filter(|_| self.to.space() == key.space) else { return Ok(None) };
        let sharer = if row.is_shared { tables.find_sharer(key, holder)? } else { None };
        let token = match (row.is_held_by(holder), sharer) {
            (true, _) if self.to.is_exclusive() => {
                tables.extend(key, holder, ttl)?;
                row.token
            }
            // It comes late, after another conversion.
            (true, _) if row.token != self.token => return Ok(None),
            (true, _) => tables.downgrade(key, &row, ttl)?,
            (false, None) => return Ok(None),
            (false, Some(sharer)) if !self.to.is_exclusive() => {
                tables.extend_sharer(key, holder, ttl)?;
                sharer.token
            }
            (false, Some(sharer)) if sharer.token != self.token => return Ok(None),
            (false, Some(_)) if tables.first_sharer(key, holder)?.is_some() => return Ok(None),
            (false, Some(_)) => tables.upgrade(key, &row, holder, ttl)?,
        };
        Ok(Some(Lease::new(ttl, Some(tables.token(token)), Retention::Complete)))
    }
}

/// Replaces the value of a holder.
pub(crate) struct Publish {
    pub(crate) key: Key,
    pub(crate) holder: Holder,
    pub(crate) value: Arc<[u8]>,
}

impl Op for Publish {
    type Outcome = bool;

    fn may_read_only(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<bool, OpError> {
        let (key, holder, value) = (&self.key, self.holder, &*self.value);
        Ok(tables.publish(key, holder, value)? || tables.publish_of_sharer(key, holder, value)?)
    }
}
