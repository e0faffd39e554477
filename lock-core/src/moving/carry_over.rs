//! [`Locks::carry_over`]: copies what only one store of a move has, and reports whether that store can be dropped.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::Moving;
use super::parts::{NEW, OLD};
use super::report::{CarryOverReport, Outcome};
use super::weaker;
use crate::locks::{Guard, Lock, Locks};
use crate::runtime;
use crate::types::{Effect, Error, ErrorKind, HeldBy, LockName, Offer, Result, Space};

const MAX_CONCURRENT_NAMES: usize = 16;
/// The time for one name, in call timeouts.
const CALLS_PER_NAME: u32 = 4;

/// The lock under which the holds of permits are copied. Two processes at once would each block a slot.
const PERMITS_LOCK: &str = "leasehold move";
const PERMITS_LOCK_TTL: Duration = Duration::from_secs(15);

/// The options of [`Locks::carry_over`].
#[derive(Clone, Default)]
pub struct CarryOver {
    prefix: String,
    is_back: bool,
    is_read_only: bool,
    on_progress: Option<Arc<dyn Fn(usize, usize) + Send + Sync>>,
}

impl CarryOver {
    /// Copies all names from the old store to the new one.
    pub fn new() -> CarryOver {
        CarryOver::default()
    }

    /// Covers only the names that start with this prefix.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> CarryOver {
        self.prefix = prefix.into();
        self
    }

    /// Copies from the new store to the old one, to undo a move.
    #[must_use]
    pub fn back(mut self) -> CarryOver {
        self.is_back = true;
        self
    }

    /// Only compares the stores. What would be copied is reported as pending.
    #[must_use]
    pub fn read_only(mut self) -> CarryOver {
        self.is_read_only = true;
        self
    }

    /// Calls `report` with the number of names that are done, and the number of all names.
    #[must_use]
    pub fn on_progress(mut self, report: impl Fn(usize, usize) + Send + Sync + 'static) -> CarryOver {
        self.on_progress = Some(Arc::new(report));
        self
    }
}

impl fmt::Debug for CarryOver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CarryOver")
            .field("prefix", &self.prefix)
            .field("is_back", &self.is_back)
            .field("is_read_only", &self.is_read_only)
            .finish_non_exhaustive()
    }
}

/// # Changing stores
impl<G: Guard> Locks<G> {
    /// Copies the run records, abandonment marks and minimum holds of the old store of a
    /// [move](crate::Connect::move_from) to the new one, and compares their leases.
    ///
    /// Call it when no process uses only the old store any more, and repeat it until the report
    /// [is complete](CarryOverReport::is_complete). Processes may then drop the old store. If the new store does not
    /// report how long a lease lasts, this waits up to 11 seconds to see that the lease is being renewed.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let registry = leasehold::Registry::new().with(leasehold::MemoryDriver);
    /// let both = registry.connect("memory:new").move_from("memory:old").await?;
    /// let report = both.carry_over(leasehold::CarryOver::new().prefix("billing/")).await?;
    /// assert!(report.is_complete());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`list`](Locks::list); [`InvalidConfig`](ErrorKind::InvalidConfig) if this handle has only one store.
    ///
    /// # Cancel safety
    ///
    /// What was copied stays, and another call copies the rest. A name whose hold was being copied may stay blocked
    /// in the new store for 30 seconds.
    pub async fn carry_over(&self, options: CarryOver) -> Result<CarryOverReport> {
        let Some(moving) = self.engine().store.as_any().and_then(|store| store.downcast_ref::<Moving>()) else {
            return Err(Error::invalid_config("there is no old store to carry over; set --move-from or move-from"));
        };
        let ttl = moving.guarantees.limits.longest_ttl.map_or(PERMITS_LOCK_TTL, |limit| limit.min(PERMITS_LOCK_TTL));
        let permits_lock = self.unfenced().lock(PERMITS_LOCK).ttl(ttl).wait(4 * ttl);
        let pass = Pass::new(moving, &options);
        runtime::on_any_runtime(Box::pin(pass.run(Some(permits_lock)))).await
    }
}

/// One pass over the names of the store that is to be dropped.
pub(super) struct Pass<'m> {
    pub(super) moving: &'m Moving,
    options: &'m CarryOver,
    /// The side that is to be dropped.
    pub(super) from: usize,
    /// The side that stays.
    pub(super) to: usize,
    pub(super) may_copy: bool,
}

/// What is compared under one name.
#[derive(Clone, Copy)]
enum Subject {
    Records,
    Holders(Space),
}

impl<'m> Pass<'m> {
    pub(super) fn new(moving: &'m Moving, options: &'m CarryOver) -> Pass<'m> {
        let (from, to) = if options.is_back { (NEW, OLD) } else { (OLD, NEW) };
        Pass { moving, options, from, to, may_copy: !options.is_read_only }
    }

    /// Without `permits_lock`, this is the quick pass of a diagnosis, which waits for nothing.
    pub(super) async fn run(&self, permits_lock: Option<Lock>) -> Result<CarryOverReport> {
        let source = &self.moving.stores[self.from];
        let mut listing = source.list_all(self.moving.call_timeout).await?;
        let is_covered = |name: &LockName| name.as_str().starts_with(&self.options.prefix);
        listing.locks.retain(|(name, _)| is_covered(name) && name.as_str() != PERMITS_LOCK);
        listing.permits.retain(|(name, _)| is_covered(name));
        let mut records = listing.records?;
        records.retain(is_covered);
        let has_permit_holds = listing.permits.iter().any(|(_, holders)| holders.iter().any(|by| by.vacant));

        let mut report = CarryOverReport::new(
            records.len() + listing.locks.len() + listing.permits.len(),
            weaker::losses(&source.guarantees(), &self.moving.stores[self.to].guarantees()),
        );
        self.visit_all(Subject::Records, records, self.may_copy, &mut report).await?;

        let can_hold = self.may_copy && self.moving.guarantees.offers.contains(Offer::Linger.into());
        self.visit_all(Subject::Holders(Space::Locks), names_of(listing.locks), can_hold, &mut report).await?;

        let can_hold_permits = can_hold && self.moving.guarantees.offers.contains(Offer::Permits.into());
        let guard = match &permits_lock {
            Some(lock) if can_hold_permits && has_permit_holds => Some(lock.acquire().await?),
            _ => None,
        };
        let permits = names_of(listing.permits);
        self.visit_all(Subject::Holders(Space::Permits), permits, guard.is_some(), &mut report).await?;
        if let Some(guard) = guard {
            guard.release().await?;
        }

        let unverified = std::mem::take(&mut report.unverified);
        if permits_lock.is_some() {
            report.pending.extend(self.await_renewals(unverified).await?);
        }
        Ok(report)
    }

    async fn visit_all(
        &self,
        subject: Subject,
        names: Vec<LockName>,
        may_copy: bool,
        report: &mut CarryOverReport,
    ) -> Result<()> {
        let pass = Pass { may_copy, ..*self };
        for names in names.chunks(MAX_CONCURRENT_NAMES) {
            let visits: Vec<_> = names.iter().map(|name| pass.visit(subject, name)).collect();
            for (name, outcome) in names.iter().zip(join_all(visits).await) {
                report.add(name, outcome?);
            }
            if let Some(on_progress) = &self.options.on_progress {
                on_progress(report.visited, report.names);
            }
        }
        Ok(())
    }

    async fn visit(&self, subject: Subject, name: &LockName) -> Result<Outcome> {
        let visit = async {
            match subject {
                Subject::Records => self.carry_records(name).await,
                Subject::Holders(space) => self.carry_holds(name, space).await,
            }
        };
        let limit = self.moving.call_timeout.saturating_mul(CALLS_PER_NAME);
        match tokio::time::timeout(limit, visit).await {
            // A damaged record, or a name that the other store refuses, spares the other names.
            Ok(Err(error)) if matches!(error.kind(), ErrorKind::Protocol | ErrorKind::InvalidConfig) => {
                Ok(Outcome::Lost(error.to_string()))
            }
            Ok(outcome) => outcome,
            Err(_) => Err(Error::no_answer(format_args!("carrying over \"{name}\""), limit, Effect::None)),
        }
    }
}

fn names_of(held: Vec<(LockName, Vec<HeldBy>)>) -> Vec<LockName> {
    held.into_iter().map(|(name, _)| name).collect()
}

impl Moving {
    /// Compares the stores in both directions.
    pub(super) async fn compare(&self) -> Result<[CarryOverReport; 2]> {
        let forward = CarryOver::new().read_only();
        let back = forward.clone().back();
        Ok([Pass::new(self, &forward).run(None).await?, Pass::new(self, &back).run(None).await?])
    }
}
