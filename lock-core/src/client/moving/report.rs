//! [`CarryOverReport`]: what a carry-over has copied, and what keeps a store from being dropped.

use super::sides::Side;
use crate::contract::Finding;
use crate::types::{HeldBy, Holder, LockName, Moment, Result, Shortfall, Space};

/// The result of [`Locks::carry_over`](crate::Locks::carry_over).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CarryOverReport {
    /// The number of names that were compared. A name with both records and holders counts twice, and a job with
    /// over 1,000 IDs once more for each record of its older ones.
    pub names: usize,
    /// How many of them were copied.
    pub copied: usize,
    /// The names that are not safe in the other store yet, each with what to wait for.
    pub pending: Vec<(LockName, String)>,
    /// The names that cannot be copied, each with the reason. Waiting does not help.
    pub lost: Vec<(LockName, String)>,
    /// What the store that stays lacks, compared with the one that is dropped. Only the application knows whether it
    /// needs these, so they do not make the report incomplete.
    pub shortfalls: Vec<Shortfall>,
    /// The number of names outside the prefix, which were not compared.
    pub skipped: usize,
    /// The queued waiters of the compared names, in the store that is dropped. A waiter does not show whether it uses
    /// both stores, so these do not make the report incomplete.
    pub waiters: Vec<(LockName, HeldBy)>,
    /// The number of names that are done.
    pub(super) visited: usize,
    /// The leases that must be seen to be renewed before the report is final.
    pub(super) unverified: Vec<Unverified>,
}

/// The result for one name.
pub(super) enum Outcome {
    /// The store that stays already had everything.
    Same,
    Copied,
    /// It is not safe yet, for this reason.
    Pending(String),
    /// It cannot be copied, for this reason.
    Lost(String),
    /// It is safe if these leases are being renewed.
    Unverified(Vec<Unverified>),
}

/// A lease in both stores, which may end earlier in the one that stays. That is safe if its holder renews it.
#[derive(Clone, Debug)]
pub(super) struct Unverified {
    pub(super) name: LockName,
    pub(super) space: Space,
    pub(super) holder: Option<Holder>,
    /// The store in which to look for a renewal: the one that stays, if it reports remaining times.
    pub(super) watched: Side,
    /// The reason to report if it is not renewed.
    pub(super) why: String,
    /// The latest time at which it ends in the watched store, unless it is renewed.
    pub(super) end: Moment,
}

impl CarryOverReport {
    /// True if the store can be dropped without losing a record, a mark, a minimum hold or a lease of the compared names.
    pub fn is_complete(&self) -> bool {
        self.pending.is_empty() && self.lost.is_empty()
    }

    pub(super) fn new(names: usize, shortfalls: Vec<Shortfall>) -> CarryOverReport {
        CarryOverReport {
            names,
            copied: 0,
            pending: Vec::new(),
            lost: Vec::new(),
            shortfalls,
            skipped: 0,
            waiters: Vec::new(),
            visited: 0,
            unverified: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, name: &LockName, outcome: Outcome) {
        self.visited += 1;
        match outcome {
            Outcome::Same => {}
            Outcome::Copied => self.copied += 1,
            Outcome::Pending(why) => self.pending.push((name.clone(), why)),
            Outcome::Lost(why) => self.lost.push((name.clone(), why)),
            Outcome::Unverified(leases) => self.unverified.extend(leases),
        }
    }
}

/// The finding `carry-over`, from the reports of both directions: whether a process could now drop either store.
pub fn carry_over_finding(reports: Result<[CarryOverReport; 2]>) -> Finding {
    const CODE: &str = "carry-over";
    let [forward, back] = match reports {
        Ok(reports) => reports,
        Err(error) => return Finding::warning(CODE, format!("unknown: {error}; run `leasehold move`")),
    };
    // Only the first name is shown, so the losses come first.
    let open: Vec<_> = forward.lost.iter().chain(&back.lost).chain(&forward.pending).chain(&back.pending).collect();
    let Some((name, why)) = open.first() else {
        return Finding::info(CODE, "both stores have the same leases, minimum holds and run records");
    };
    let count = open.len();
    Finding::warning(
        CODE,
        format!("\"{name}\": {why} (names in all: {count}); run `leasehold move` before you drop a store"),
    )
}
