//! [`Draft`]: a record while steps change it.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use lock_core::{Claim, Error, ErrorKind, Fault, FencingToken, HeldBy, Holder, HolderInfo, Lease, Result, Retention};

use super::expiry::Times;
use super::queue::QueueView;
use crate::backend::Occupancy;
use crate::layout::record::{Entry, Kind, Record};

/// The room for entries, or for tickets. With escaped run records, a record then stays below 256 KiB.
pub(super) const MAX_ENTRY_BYTES: usize = 120 * 1024;
/// The size of the fixed fields of an entry or a ticket in JSON, rounded up.
const ENTRY_OVERHEAD: usize = 320;

/// What a waiter's step does on a record that other processes keep changing. Holders and tries always race.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Tactic {
    /// It makes its change, so the transaction competes for the next write.
    Race,
    /// It changes nothing and reports contention, because its request has taken long enough. The waiter sends another
    /// request after `pause`, which is zero if no backoff is left.
    Yield { pause: Duration },
}

/// A record without the entries that have ended.
pub(crate) struct Draft<'a> {
    pub(crate) record: Record,
    /// The queue beside a holders' record. It is empty unless the step's access reads it, and is never written.
    pub(crate) queue: QueueView,
    pub(crate) times: Times<'a>,
    pub(crate) token_floor: u64,
    /// How long this process has seen no grant.
    pub(crate) quiet_for: Duration,
    /// The transaction has lost a race, or is waiting for a writer with priority.
    pub(crate) is_contended: bool,
    pub(crate) tactic: Tactic,
    /// An earlier write of the transaction may have been applied, and the record no longer shows whether it was.
    pub(crate) may_be_applied: bool,
    /// Makes the transaction write an existing record even if nothing has changed.
    pub(crate) must_write: bool,
    /// The write is retried sooner than others after a conflict. It is a holder's or the first waiter's, answers a
    /// call, or withdraws or evicts a ticket.
    pub(crate) is_urgent: bool,
    /// The shortest remaining validity of the leases that the write grants or renews. Its pauses use that up.
    pub(crate) validity_left: Option<Duration>,
}

impl Draft<'_> {
    /// The entries that count against the limits of shares.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &Entry> {
        self.record.holders()
    }

    /// Notes that the write grants or renews a lease that is valid for this much longer.
    pub(crate) fn note_validity(&mut self, time_left: Duration) {
        self.validity_left = match self.validity_left {
            Some(of_others) => Some(of_others.min(time_left)),
            None => Some(time_left),
        };
    }

    /// Describes the waiter at this position of the queue.
    pub(crate) fn waiter_at(&self, position: usize) -> HeldBy {
        self.queue.describe(&self.record, &self.times, position)
    }

    /// Returns the holder's lease. If it has one, the write becomes urgent.
    pub(crate) fn lease_of(&mut self, holder: Holder) -> Option<&mut Entry> {
        let lease = self.record.entries.iter_mut().find(|entry| entry.kind == Kind::Lease && entry.holder == holder)?;
        self.is_urgent = true;
        Some(lease)
    }

    /// Returns the claim's lease, unless its holder has acquired the name again since.
    pub(crate) fn own_lease(&mut self, claim: &Claim) -> Option<&mut Entry> {
        let lease = self.lease_of(claim.holder())?;
        let is_newer = claim.token().is_some() && lease.token > claim.token();
        if is_newer { None } else { Some(lease) }
    }

    /// Returns a new lease for the claim, without a token.
    pub(crate) fn new_lease(&self, claim: &Claim) -> Entry {
        Entry {
            kind: Kind::Lease,
            holder: claim.holder(),
            info: claim.info().clone(),
            share: claim.share(),
            token: None,
            granted_at: self.times.date,
            term: self.times.term(claim.ttl()),
            value: None,
        }
    }

    /// Issues a token number. The backend's floor keeps it rising after the record was deleted.
    pub(crate) fn next_token(&mut self) -> Result<u64> {
        let last = self.record.counter.max(self.token_floor);
        let Some(next) = last.checked_add(1) else {
            return Err(Error::refused(ErrorKind::Protocol, "the fencing token counter is exhausted"));
        };
        self.record.counter = next;
        Ok(next)
    }

    fn entry_bytes(&self) -> usize {
        let mut bytes = 0;
        for entry in &self.record.entries {
            bytes += bytes_with(&entry.info);
            if let Some(value) = &entry.value {
                bytes += value.len();
            }
        }
        bytes
    }

    /// Checks that the record has room for one more entry with this encoded value.
    pub(crate) fn check_room(&self, value: Option<&str>) -> Result<()> {
        let value_bytes = value.unwrap_or_default().len();
        if self.entry_bytes() + value_bytes <= MAX_ENTRY_BYTES {
            return Ok(());
        }
        Err(Error::invalid_config(format!(
            "the holders and values of \"{}\" exceed this store's limit of 120 KiB; use fewer holders or smaller values",
            self.record.name
        )))
    }

    pub(crate) fn token(&self, number: u64) -> FencingToken {
        FencingToken::new(self.record.realm.clone(), number)
    }

    pub(crate) fn lease(&self, claim: &Claim, token: Option<u64>) -> Lease {
        let is_durable = self.times.config.survived_faults().contains(Fault::PowerLoss.into());
        let retention = if is_durable { Retention::Complete } else { Retention::Since(Duration::ZERO) };
        Lease::new(claim.ttl(), token.map(|number| self.token(number)), retention)
    }

    pub(crate) fn held_by(&self, entry: &Entry) -> HeldBy {
        let mut by = HeldBy::default();
        // Another client's lease has only a placeholder for its holder.
        if entry.kind != Kind::Rival {
            by.holder = Some(entry.holder);
        }
        by.info = Some(entry.info.clone());
        by.share = entry.share;
        by.value = entry.value.as_ref().and_then(|value| BASE64_STANDARD.decode(value).ok());
        by.token = entry.token.map(|number| self.token(number));
        if let Some(granted_at) = entry.granted_at
            && let Some(now) = self.times.date
        {
            by.held_for = Some(Duration::from_millis(now.saturating_sub(granted_at)));
        }
        if entry.term.ends_at.is_some() {
            by.remaining = Some(self.times.remaining(&entry.term));
        }
        by.vacant = entry.kind == Kind::Vacant;
        by
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        let remaining = self.holders().map(|entry| self.times.until_proof(&entry.term)).max().unwrap_or_default();
        match self.holders().next() {
            None => Occupancy::Free,
            Some(entry) if entry.kind == Kind::Rival => Occupancy::Rival,
            Some(entry) => Occupancy::Held { holder: entry.holder, remaining },
        }
    }
}

/// The size of an entry or a ticket with this description.
pub(super) fn bytes_with(info: &HolderInfo) -> usize {
    ENTRY_OVERHEAD + info.host.len() + info.text.len()
}

pub(crate) fn encode_value(value: &[u8]) -> String {
    BASE64_STANDARD.encode(value)
}

/// Turns a lease into an entry that only blocks the name.
pub(crate) fn vacate(entry: &mut Entry) {
    entry.kind = Kind::Vacant;
    entry.holder = Holder::fresh();
    entry.value = None;
}
