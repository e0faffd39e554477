//! Tracing events and spans for leases, and metrics if that feature is enabled.
//!
//! Lock names appear in events and spans but never in metrics, where their cardinality would be unbounded.
//! Metrics are labelled by class instead.
//!
//! | file | contents |
//! |---|---|
//! | `meter`, `unmetered` | metrics; the same without the feature |
//! | `outage`, `burst` | rate limits for events that affect many leases at once |
//! | `in_span` | polling a future inside a span |
//! | `verb` | the kind of a store call |

mod burst;
mod in_span;
#[cfg_attr(not(feature = "metrics"), path = "observe/unmetered.rs")]
mod meter;
mod outage;
mod verb;

use std::fmt;
use std::time::Duration;

use tracing::Span;
use tracing::field::{debug, display};

use self::burst::Burst;
pub(crate) use self::in_span::in_span;
pub(crate) use self::meter::{ClassMeter, LeaseMeter, Meter, Waiter};
pub(crate) use self::outage::Outage;
pub(crate) use self::verb::Verb;
use crate::types::{Error, ErrorKind, FencingToken, HeldBy, Holder, LockName, LossReason, Moment, Realm};

/// The `tracing` name of each warning that a protection is weaker than the user asked for. The `leasehold` command
/// shows these on a terminal. Unlike a target or a field, a name changes neither log filters nor log lines.
pub const WEAKENED_EVENT: &str = "weakened protection";

/// The lease or pending acquisition that an event concerns.
#[derive(Clone, Copy)]
pub(crate) struct Observed<'a> {
    pub(crate) name: &'a LockName,
    pub(crate) holder: Holder,
    pub(crate) meter: &'a LeaseMeter,
}

/// The kind of the store that has this realm, such as `redis`.
pub(crate) fn store_kind(realm: &Realm) -> &str {
    realm.as_str().split_once(':').map_or("other", |(kind, _)| kind)
}

pub(crate) fn acquired(Observed { name, holder, meter }: Observed<'_>, now: Moment, waited: Duration) {
    tracing::debug!(%name, %holder, ?waited, "acquired");
    meter.begin(now, waited);
}

pub(crate) fn waiting(Observed { name, holder, .. }: Observed<'_>, by: &HeldBy) {
    tracing::debug!(%name, %holder, %by, "waiting");
}

pub(crate) fn nested_acquire(name: &LockName) {
    const TEXT: &str = "waiting for a lock that this task already holds; locks are not reentrant by default, so pass \
                        the guard to the inner code, release it first, or hold a lock with run() and re-enter it with \
                        reentrant()";
    tracing::warn!(%name, "{TEXT}");
}

pub(crate) fn waiting_for_spawner(name: &LockName) {
    const TEXT: &str = "waiting for a lock that the caller of this work holds; the work has its own task, as with \
                        run_to_completion, and another task cannot re-enter a lock, so pass the guard to the work";
    tracing::warn!(%name, "{TEXT}");
}

pub(crate) fn turn_not_begun(name: &LockName) {
    const TEXT: &str = "waiting behind a re-entry that is no longer polled; drop that future, or collect a buffered \
                        stream of re-entries before re-entering again";
    tracing::warn!(%name, "{TEXT}");
}

pub(crate) fn contended(Observed { name, holder, meter }: Observed<'_>) {
    tracing::debug!(%name, %holder, "contended");
    meter.count_contention();
}

pub(crate) fn ttl_lowered(Observed { name, .. }: Observed<'_>, requested: Duration, granted: Duration) {
    tracing::warn!(name: WEAKENED_EVENT, %name, ?requested, ?granted, "the store lowers the TTL");
}

pub(crate) fn hold_may_stretch(name: &LockName) {
    const TEXT: &str = "this store can keep a lock for longer than hold_at_least; for a scheduled job use once_per";
    tracing::warn!(target: "lock_core::stretched_hold", %name, "{TEXT}");
}

pub(crate) fn renewed(held: usize, not_held: usize) {
    tracing::trace!(held, not_held, "renewed");
}

pub(crate) fn lost(Observed { name, holder, meter }: Observed<'_>, reason: LossReason) {
    static LOST: Burst = Burst::new("more leases were lost");
    if LOST.admits() {
        tracing::warn!(%name, %holder, %reason, "lost");
    } else {
        tracing::debug!(%name, %holder, %reason, "lost");
    }
    meter.end_lost(reason);
}

/// A lease has reached its maximum hold time, which does not count as a loss.
pub(crate) fn limit_reached(lease: Observed<'_>) {
    lease.meter.end_limited();
}

/// A guard was released or dropped; `lost` is the reason if its lease was over before.
pub(crate) fn guard_released(
    lease: Observed<'_>,
    now: Moment,
    lost: Option<LossReason>,
    remaining: impl FnOnce() -> Duration,
) {
    match lost {
        None => lease.meter.end_released(now, remaining),
        Some(why) => lease.meter.end_lost(why),
    }
}

/// The store has answered a release.
pub(crate) fn released(Observed { name, holder, .. }: Observed<'_>) {
    tracing::debug!(%name, %holder, "released");
}

pub(crate) fn gave_up_withdrawing(Observed { name, holder, .. }: Observed<'_>, error: &Error) {
    static GIVEN_UP: Burst = Burst::new("more releases failed");
    const TEXT: &str = "release failed; the lease will expire";
    if GIVEN_UP.admits() {
        tracing::warn!(%name, %holder, %error, "{TEXT}");
    } else {
        tracing::debug!(%name, %holder, %error, "{TEXT}");
    }
}

/// An operator has ended the lease of another holder.
pub(crate) fn broken(meter: &Meter, name: &LockName, seen: &HeldBy) {
    tracing::info!(%name, by = %seen, "broken");
    meter.count_break();
}

/// Registers the refusal counter at zero, so that the first refusal shows as an increase.
pub(crate) fn fence_made() {
    meter::count_fence_refusals(0);
}

/// A fence rejected a token. There is no name if the resource stores the token itself.
pub(crate) fn not_admitted(name: Option<&LockName>, error: &Error) {
    if error.kind() == ErrorKind::Fenced {
        tracing::debug!(name = name.map(display), %error, "refused by a fence");
        meter::count_fence_refusals(1);
    }
}

/// Counts and logs the result of a fence in a database, as for the fences of this crate.
pub fn note_fence_result(name: &LockName, result: &Result<(), Error>) {
    match result {
        Ok(()) => fence_made(),
        Err(error) => not_admitted(Some(name), error),
    }
}

/// Records an operation's failure on its span, following the OpenTelemetry conventions.
pub(crate) fn note_failure(span: &Span, why: Option<impl fmt::Debug>) {
    if let Some(why) = why
        && !span.is_disabled()
    {
        span.record("error.type", debug(why)).record("otel.status_code", "ERROR");
    }
}

/// Records the holder and token on an acquisition's span.
pub(crate) fn note_grant(span: &Span, holder: Holder, token: Option<&FencingToken>) {
    if !span.is_disabled() {
        span.record("leasehold.holder", display(holder));
        if let Some(token) = token {
            span.record("leasehold.token", token.number());
        }
    }
}
