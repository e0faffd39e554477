//! [`Meter`]: metrics of the locks of one store, through the `metrics` facade.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use metrics::{Counter, Gauge, Histogram, LabelSet, Unit, counter, gauge, histogram, labels};

use super::Verb;
use crate::types::sync::locked;
use crate::types::{Clock, LossReason, Moment, Result};

/// The lock metrics of one store. Clones share them.
///
/// The handles for the store and each class are created once, so an event costs one atomic addition and no
/// allocation.
///
/// A handle belongs to the recorder that has made it, and until a recorder is installed, the facade's placeholder makes
/// handles that do nothing. The facade does not say which is which. So each recorder gets its own handles, and one that
/// is installed late counts the events from then on.
#[derive(Clone)]
pub(crate) struct Meter(Arc<Inner>);

struct Inner {
    labels: LabelSet,
    first: OnceLock<Box<Handles>>,
}

/// The handles that one recorder has made. They form a list that only grows, so that reading it takes no lock.
struct Handles {
    recorder_address: usize,
    store: Arc<StoreMetrics>,
    /// There are few classes, so a linear search beats hashing.
    classes: Mutex<Vec<(&'static str, ClassMeter)>>,
    next: OnceLock<Box<Handles>>,
}

/// Outcomes of a call to a store, as labels.
const OUTCOMES: [&str; 3] = ["ok", "error", "no_answer"];

struct StoreMetrics {
    labels: LabelSet,
    /// One for each outcome of each verb, made at its first call.
    calls: [OnceLock<Histogram>; OUTCOMES.len() * Verb::COUNT],
    retries: Counter,
    outages: Counter,
    breaks: Counter,
}

const LOSS_REASONS: [(LossReason, &str); 3] =
    [(LossReason::Expired, "expired"), (LossReason::NotHeld, "not_held"), (LossReason::SessionEnded, "session_ended")];

struct ClassMetrics {
    store: Arc<StoreMetrics>,
    held: Gauge,
    waiters: Gauge,
    acquisitions: Counter,
    contentions: Counter,
    losses: [(LossReason, Counter); 3],
    wait: Histogram,
    hold: Histogram,
    remaining: Histogram,
}

impl Meter {
    /// Metrics of the locks of a store of this kind.
    pub(crate) fn new(store_kind: &str) -> Meter {
        let labels = labels!("store" => store_kind.to_owned());
        Meter(Arc::new(Inner { labels, first: OnceLock::new() }))
    }

    /// Metrics of the locks of this class.
    pub(crate) fn class(&self, class: &'static str) -> ClassMeter {
        let handles = self.handles();
        let mut classes = locked(&handles.classes);
        if let Some((_, known)) = classes.iter().find(|(known, _)| *known == class) {
            return known.clone();
        }
        let made = ClassMeter(Some(Arc::new(ClassMetrics::new(&handles.store, class))));
        classes.push((class, made.clone()));
        made
    }

    /// Measures a call to the store that begins now.
    pub(crate) fn call(&self, verb: Verb) -> CallTimer<'_> {
        CallTimer::start(Some(&self.handles().store), verb)
    }

    pub(super) fn count_retry(&self) {
        self.handles().store.retries.increment(1);
    }

    pub(super) fn count_outage(&self) {
        self.handles().store.outages.increment(1);
    }

    pub(super) fn count_break(&self) {
        self.handles().store.breaks.increment(1);
    }

    /// The handles of the current recorder.
    fn handles(&self) -> &Handles {
        let recorder_address = metrics::with_recorder(|recorder| std::ptr::from_ref(recorder).addr());
        let mut slot = &self.0.first;
        loop {
            let handles = slot.get_or_init(|| Box::new(Handles::new(recorder_address, &self.0.labels)));
            if handles.recorder_address == recorder_address {
                return handles;
            }
            slot = &handles.next;
        }
    }
}

impl Handles {
    fn new(recorder_address: usize, labels: &LabelSet) -> Handles {
        let store = Arc::new(StoreMetrics::new(labels));
        Handles { recorder_address, store, classes: Mutex::default(), next: OnceLock::new() }
    }
}

impl StoreMetrics {
    fn new(labels: &LabelSet) -> StoreMetrics {
        StoreMetrics {
            labels: labels.clone(),
            calls: std::array::from_fn(|_| OnceLock::new()),
            retries: counter!(
                description: "Requests retried because the store did not respond",
                unit: Unit::Count,
                "leasehold_retries_total", labels
            ),
            outages: counter!(
                description: "Outages during which the store did not respond",
                unit: Unit::Count,
                "leasehold_outages_total", labels
            ),
            breaks: counter!(
                description: "Locks broken by this process",
                unit: Unit::Count,
                "leasehold_breaks_total", labels
            ),
        }
    }
}

impl ClassMetrics {
    fn new(store: &Arc<StoreMetrics>, class: &'static str) -> ClassMetrics {
        let labels = &labels!(&store.labels, "class" => class);
        ClassMetrics {
            store: store.clone(),
            held: gauge!(
                description: "Leases that this process holds",
                unit: Unit::Count,
                "leasehold_leases_held", labels
            ),
            waiters: gauge!(
                description: "Acquisitions waiting for another holder or for the store",
                unit: Unit::Count,
                "leasehold_waiters", labels
            ),
            acquisitions: counter!(
                description: "Acquisitions that got a lease",
                unit: Unit::Count,
                "leasehold_acquisitions_total", labels
            ),
            contentions: counter!(
                description: "Acquisitions that ended without a lease because another holder had it",
                unit: Unit::Count,
                "leasehold_contentions_total", labels
            ),
            losses: LOSS_REASONS.map(|(reason, text)| (reason, losses(labels, text))),
            wait: histogram!(
                description: "Time taken to acquire a lease",
                unit: Unit::Seconds,
                "leasehold_wait_seconds", labels
            ),
            hold: histogram!(
                description: "Time from the grant of a lease to its release or loss",
                unit: Unit::Seconds,
                "leasehold_hold_seconds", labels
            ),
            remaining: histogram!(
                description: "Remaining validity of a lease at its release",
                unit: Unit::Seconds,
                "leasehold_remaining_validity_seconds", labels
            ),
        }
    }
}

fn losses(labels: &LabelSet, reason: &'static str) -> Counter {
    counter!(
        description: "Leases that were lost while they were held",
        unit: Unit::Count,
        "leasehold_losses_total", labels, "reason" => reason
    )
}

/// Counts tokens that a fence refused.
pub(super) fn count_fence_refusals(count: u64) {
    let refusals = counter!(
        description: "Tokens rejected by the fences of this process",
        unit: Unit::Count,
        "leasehold_fence_refusals_total"
    );
    refusals.increment(count);
}

/// Measures one call to the store. A call that is dropped is not measured.
pub(crate) struct CallTimer<'m> {
    call: Option<(&'m StoreMetrics, Instant)>,
    verb: Verb,
}

impl<'m> CallTimer<'m> {
    fn start(store: Option<&'m Arc<StoreMetrics>>, verb: Verb) -> CallTimer<'m> {
        CallTimer { call: store.map(|store| (&**store, Instant::now())), verb }
    }

    /// Notes the answer; `None` if none came in time.
    pub(crate) fn ended<T>(self, answer: Option<&Result<T>>) {
        let Some((store, began)) = self.call else { return };
        let outcome = match answer {
            Some(Ok(_)) => 0,
            Some(Err(_)) => 1,
            None => 2,
        };
        let calls = store.calls[OUTCOMES.len() * self.verb as usize + outcome].get_or_init(|| {
            histogram!(
                description: "Duration of calls to the store",
                unit: Unit::Seconds,
                "leasehold_store_call_seconds",
                &store.labels, "verb" => self.verb.label(), "outcome" => OUTCOMES[outcome]
            )
        });
        calls.record(began.elapsed());
    }
}

/// Metrics of the locks of one class, or none for a request that is only a step of another.
#[derive(Clone)]
pub(crate) struct ClassMeter(Option<Arc<ClassMetrics>>);

impl ClassMeter {
    /// Measures nothing.
    pub(crate) fn none() -> ClassMeter {
        ClassMeter(None)
    }

    /// Counts a waiter until the result is dropped.
    pub(crate) fn waiter(&self) -> Waiter {
        if let Some(class) = &self.0 {
            class.waiters.increment(1.0);
        }
        Waiter(self.clone())
    }
}

impl PartialEq for ClassMeter {
    fn eq(&self, other: &ClassMeter) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

/// One waiter in the gauge.
pub(crate) struct Waiter(ClassMeter);

impl Drop for Waiter {
    fn drop(&mut self) {
        if let Some(class) = &self.0.0 {
            class.waiters.decrement(1.0);
        }
    }
}

/// The metrics of one lease or pending acquisition.
pub(crate) struct LeaseMeter {
    class: ClassMeter,
    /// Moment of the grant, while the lease is held; otherwise zero.
    held_since: AtomicU64,
}

impl LeaseMeter {
    pub(crate) fn new(class: ClassMeter) -> LeaseMeter {
        LeaseMeter { class, held_since: AtomicU64::new(0) }
    }

    /// Measures a call to the store for this lease that begins now.
    pub(crate) fn call(&self, verb: Verb) -> CallTimer<'_> {
        CallTimer::start(self.class.0.as_ref().map(|class| &class.store), verb)
    }

    pub(super) fn begin(&self, now: Moment, waited: Duration) {
        let Some(class) = &self.class.0 else { return };
        class.acquisitions.increment(1);
        class.wait.record(waited);
        class.held.increment(1.0);
        self.held_since.store(now.as_nanos(), Ordering::Release);
    }

    pub(super) fn count_contention(&self) {
        if let Some(class) = &self.class.0 {
            class.contentions.increment(1);
        }
    }

    /// Records a release at `now`, with the remaining validity.
    pub(super) fn end_released(&self, now: Moment, remaining: impl FnOnce() -> Duration) {
        if let Some(class) = self.end(now) {
            class.remaining.record(remaining());
        }
    }

    /// Records the loss of the lease.
    pub(super) fn end_lost(&self, why: LossReason) {
        let Some(class) = self.end(Clock::system().now()) else { return };
        if let Some((_, losses)) = class.losses.iter().find(|(reason, _)| *reason == why) {
            losses.increment(1);
        }
    }

    /// Records that the lease has reached its maximum hold time.
    pub(super) fn end_limited(&self) {
        self.end(Clock::system().now());
    }

    /// Records the end of the lease. Returns `None` if it was not held, or had already ended.
    fn end(&self, now: Moment) -> Option<&ClassMetrics> {
        let class = self.class.0.as_deref()?;
        let since = self.held_since.swap(0, Ordering::AcqRel);
        if since == 0 {
            return None;
        }
        class.held.decrement(1.0);
        class.hold.record(now.since(Moment::from_nanos(since)));
        Some(class)
    }
}
