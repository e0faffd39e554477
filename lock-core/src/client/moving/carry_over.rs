//! [`Locks::carry_over`]: copies what only one store of a move has, and reports whether that store can be dropped.
//!
//! A pass lists that store once, and visits its records, its locks and its permits. It then waits for the renewal of
//! the leases that it could not compare. It keeps no state, so a pass that is interrupted can simply be repeated.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Moving;
use super::report::{CarryOverReport, Outcome};
use super::sides::Side;
use super::weaker;
use crate::client::jobs::overflow_name::OverflowName;
use crate::client::locks::{Guard, Lock, Locks};
use crate::contract::listing::listing_step;
use crate::support::erased;
use crate::support::runtime;
use crate::types::{Effect, Error, ErrorExt as _, ErrorKind, HeldBy, LockName, Offer, Result, Space};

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
    on_wait: Option<Arc<dyn Fn(usize, Duration) + Send + Sync>>,
    is_brief: bool,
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

    /// Calls `report` every second while leases must be seen to be renewed, with their number and the longest time that
    /// this can still take.
    #[must_use]
    pub fn on_wait(mut self, report: impl Fn(usize, Duration) + Send + Sync + 'static) -> CarryOver {
        self.on_wait = Some(Arc::new(report));
        self
    }

    /// Waits for renewals only as long as the default TTL needs, for `leasehold doctor`.
    #[doc(hidden)]
    #[must_use]
    pub fn brief(mut self) -> CarryOver {
        self.is_brief = true;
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
    /// show that a lease lasts as long as in the old one, this waits to see it renewed: for half of its remaining time,
    /// or 11 seconds if that is longer.
    ///
    /// ```
    /// # mod leasehold { pub use lock_core::{self as connecting, *}; }
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let registry = leasehold::Registry::new().with(leasehold::MemoryDriver);
    /// let both = registry.connect("memory:new").move_from("memory:old").await?;
    /// let report = both.carry_over(leasehold::connecting::CarryOver::new().prefix("billing/")).await?;
    /// assert!(report.is_complete());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`InvalidConfig`](ErrorKind::InvalidConfig) if this handle has only one store.
    ///
    /// # Cancel safety
    ///
    /// What was copied stays, and another call copies the rest. A name whose hold was being copied may stay blocked
    /// in the new store for 30 seconds.
    pub async fn carry_over(&self, options: CarryOver) -> Result<CarryOverReport> {
        self.engine().connected().await?;
        let moving = self.moving().and_then(|store| store.downcast_ref::<Moving>());
        let Some(moving) = moving else {
            return Err(Error::invalid_config("there is no old store to carry over; set --move-from or move-from"));
        };
        let longest_ttl = moving.guarantees.limits.longest_ttl.unwrap_or(Duration::MAX);
        let ttl = PERMITS_LOCK_TTL.min(longest_ttl);
        let permits_lock = self.unfenced().lock(PERMITS_LOCK).ttl(ttl).wait(4 * ttl);
        let pass = Pass::new(moving, &options);
        runtime::on_any_runtime(Box::pin(pass.run(Mode::Full { permits_lock }))).await
    }
}

/// One pass over the names of the store that is to be dropped.
pub(super) struct Pass<'m> {
    pub(super) moving: &'m Moving,
    options: &'m CarryOver,
    /// The side that is to be dropped.
    pub(super) from: Side,
    /// The side that stays.
    pub(super) to: Side,
    pub(super) may_copy: bool,
}

/// What is compared under one name.
#[derive(Clone, Copy)]
enum Subject {
    Records,
    Holders(Space),
}

/// How thorough a pass is.
#[allow(clippy::large_enum_variant, reason = "a pass has only one")]
enum Mode {
    /// The pass of a diagnosis, which waits for nothing.
    Quick,
    Full {
        permits_lock: Lock,
    },
}

impl<'m> Pass<'m> {
    fn new(moving: &'m Moving, options: &'m CarryOver) -> Pass<'m> {
        let may_copy = !options.is_read_only;
        if options.is_back {
            Pass { moving, options, from: Side::New, to: Side::Old, may_copy }
        } else {
            Pass { moving, options, from: Side::Old, to: Side::New, may_copy }
        }
    }

    /// Returns the same pass, which only compares unless `is_possible`.
    fn copying_if(&self, is_possible: bool) -> Pass<'m> {
        Pass { may_copy: self.may_copy && is_possible, ..*self }
    }

    async fn run(&self, mode: Mode) -> Result<CarryOverReport> {
        let source = &self.moving.stores[self.from];
        let target = &self.moving.stores[self.to];
        let mut listing = source.list_all(self.moving.call_timeout).await?;
        let is_covered = |name: &LockName| name.as_str().starts_with(&self.options.prefix);
        let mut records = listing.records?;
        listing.locks.retain(|(name, _)| name.as_str() != PERMITS_LOCK);
        let listed_count = records.len() + listing.locks.len() + listing.permits.len();
        listing.locks.retain(|(name, _)| is_covered(name));
        listing.permits.retain(|(name, _)| is_covered(name));
        records.retain(|name| match OverflowName::parse(name) {
            Some(overflow) => overflow.is_covered_by(&self.options.prefix),
            None => is_covered(name),
        });
        let has_permit_holds = listing.permits.iter().any(|(_, holders)| holders.iter().any(|by| by.vacant));

        let name_count = records.len() + listing.locks.len() + listing.permits.len();
        let shortfalls = weaker::losses(&source.guarantees(), &target.guarantees());
        let mut report = CarryOverReport::new(name_count, shortfalls);
        report.skipped = listed_count - name_count;
        if matches!(mode, Mode::Full { .. }) {
            report.waiters = self.waiters(&listing.locks, Space::Locks).await;
            report.waiters.extend(self.waiters(&listing.permits, Space::Permits).await);
        }
        self.visit_all(Subject::Records, records, &mut report).await?;

        let offers = self.moving.guarantees.offers;
        let lock_pass = self.copying_if(offers.contains(Offer::Linger.into()));
        lock_pass.visit_all(Subject::Holders(Space::Locks), names_of(listing.locks), &mut report).await?;

        let copies_permits = lock_pass.may_copy && offers.contains(Offer::Permits.into()) && has_permit_holds;
        // Acquired before the comparison, so that it sees what another process has just copied.
        let guard = match &mode {
            Mode::Full { permits_lock } if copies_permits => Some(permits_lock.acquire().await?),
            _ => None,
        };
        let permit_pass = self.copying_if(guard.is_some());
        permit_pass.visit_all(Subject::Holders(Space::Permits), names_of(listing.permits), &mut report).await?;
        if let Some(guard) = guard {
            guard.release().await?;
        }

        let mut unverified = std::mem::take(&mut report.unverified);
        if matches!(mode, Mode::Full { .. }) {
            // A long wait cannot complete a report that has other objections.
            let is_brief = self.options.is_brief || !report.is_complete();
            unverified = self.await_renewals(unverified, is_brief).await?;
        } else {
            // Without waiting, report only the leases that are known to end earlier.
            unverified.retain(|lease| lease.watched == self.to);
        }
        report.pending.extend(unverified.into_iter().map(|lease| (lease.name, lease.why)));
        Ok(report)
    }

    pub(super) fn report_wait(&self, lease_count: usize, time_left: Duration) {
        if let Some(on_wait) = &self.options.on_wait {
            on_wait(lease_count, time_left);
        }
    }

    /// Lists the waiters for these names in the store that is dropped.
    async fn waiters(&self, held: &[(LockName, Vec<HeldBy>)], space: Space) -> Vec<(LockName, HeldBy)> {
        let source = &self.moving.stores[self.from];
        let mut waiters = Vec::new();
        for held in held.chunks(MAX_CONCURRENT_NAMES) {
            let reads: Vec<_> = held
                .iter()
                .map(|(name, _)| listing_step(self.moving.call_timeout, source.waiters(name, space)))
                .collect();
            for ((name, _), queue) in held.iter().zip(erased::join_all(reads).await) {
                // This user may not be allowed to read the queue.
                waiters.extend(queue.unwrap_or_default().into_iter().map(|waiter| (name.clone(), waiter)));
            }
        }
        waiters
    }

    async fn visit_all(&self, subject: Subject, names: Vec<LockName>, report: &mut CarryOverReport) -> Result<()> {
        for names in names.chunks(MAX_CONCURRENT_NAMES) {
            let visits: Vec<_> = names.iter().map(|name| self.visit(subject, name)).collect();
            let outcomes = erased::join_all(visits).await;
            for (name, outcome) in names.iter().zip(outcomes) {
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
        let Ok(visited) = tokio::time::timeout(limit, visit).await else {
            return Err(Error::no_answer(format_args!("carrying over \"{name}\""), limit, Effect::None));
        };
        match visited {
            // A damaged record, or a name that the other store refuses, spares the other names.
            Err(error) if matches!(error.kind(), ErrorKind::Protocol | ErrorKind::InvalidConfig) => {
                Ok(Outcome::Lost(error.to_string()))
            }
            visited => visited,
        }
    }
}

fn names_of(held: Vec<(LockName, Vec<HeldBy>)>) -> Vec<LockName> {
    held.into_iter().map(|(name, _)| name).collect()
}

impl Moving {
    /// Compares the stores in both directions.
    pub(super) async fn compare(&self) -> Result<[CarryOverReport; 2]> {
        let options = CarryOver::new().read_only();
        let forward = Pass::new(self, &options).run(Mode::Quick).await?;
        let options = options.back();
        let back = Pass::new(self, &options).run(Mode::Quick).await?;
        Ok([forward, back])
    }
}
