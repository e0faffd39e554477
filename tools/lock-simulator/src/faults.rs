//! [`Fate`]: what happens to a call. [`SingleFault`]: the plan of a run that has exactly one fault. [`Symptom`]: what
//! happens to all calls of a process for a while.
//!
//! After a single fault, the rules of handover and order apply again after one call timeout or backoff, and a step. A
//! lease may stay until it expires on a minority of a quorum, or if a late request is granted after the lease of its
//! retry was released. `as_holder` is not used in such a run, because it may wait for an expiry.

use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::{Cause, SERVER_FULL};
use lock_core::{Error, ErrorKind};

/// What happens to one call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fate {
    Delivered,
    DelayedRequest(Duration),
    DelayedReply(Duration),
    LostRequest,
    LostReply,
    /// The caller gets an error that says that nothing was applied.
    Refused,
    /// The caller gets an error with an unknown effect, and the call arrives after this delay.
    FailedButApplied(Duration),
    /// The call is answered, and arrives again after this delay.
    Repeated(Duration),
    /// A proxy sends the call twice, and the caller gets the second reply.
    Resent,
}

impl Fate {
    pub(crate) fn choose_fault(max_delay: Duration, can_resend: bool, random: &mut Random) -> Fate {
        // Short delays reorder calls, and long ones outlast timeouts and leases.
        let scale = random.one_of(&[1, 1, 10]);
        let delay = random.duration_below(max_delay / scale);
        match random.below(10) {
            0..2 => Fate::DelayedRequest(delay),
            2..4 => Fate::DelayedReply(delay),
            4 => Fate::LostRequest,
            5 => Fate::LostReply,
            6 => Fate::Refused,
            7 => Fate::FailedButApplied(Duration::ZERO),
            8 => Fate::FailedButApplied(delay),
            _ if can_resend && random.one_in(2) => Fate::Resent,
            _ => Fate::Repeated(delay),
        }
    }
}

/// How a store fails for one process.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Symptom {
    Refused,
    /// Calls are applied, but fail.
    BrokenConnections,
    LostRequests,
    LostReplies,
    /// Calls are answered, and arrive again after this delay.
    LateCopies(Duration),
    /// The server refuses with a `Retry-After` of one second, which only `lock-cas` reads.
    Throttled,
    /// The server admits no more connections.
    Full,
    Denied,
    /// A store that has worked may report a refusal of access as the cause of an outage.
    DeniedAsOutage,
}

impl Symptom {
    pub(crate) const OUTAGES: &[Symptom] =
        &[Symptom::Refused, Symptom::BrokenConnections, Symptom::LostRequests, Symptom::LostReplies];

    pub(crate) fn choose(random: &mut Random) -> Symptom {
        if random.one_in(2) {
            return random.one_of(Symptom::OUTAGES);
        }
        random.one_of(&[Symptom::Throttled, Symptom::Full, Symptom::Denied, Symptom::Denied, Symptom::DeniedAsOutage])
    }

    pub(crate) fn is_silent(self) -> bool {
        matches!(self, Symptom::LostRequests | Symptom::LostReplies)
    }

    pub(crate) fn is_denial(self) -> bool {
        matches!(self, Symptom::Denied | Symptom::DeniedAsOutage)
    }

    pub(crate) fn fate(self) -> Fate {
        match self {
            Symptom::BrokenConnections => Fate::FailedButApplied(Duration::ZERO),
            Symptom::LostRequests => Fate::LostRequest,
            Symptom::LostReplies => Fate::LostReply,
            Symptom::LateCopies(delay) => Fate::Repeated(delay),
            Symptom::Refused | Symptom::Throttled | Symptom::Full | Symptom::Denied | Symptom::DeniedAsOutage => {
                Fate::Refused
            }
        }
    }

    /// The error of a call whose fate is [`Fate::Refused`].
    pub(crate) fn refusal(self) -> Error {
        match self {
            Symptom::Throttled => lock_cas::with_retry_after(Symptom::Refused.refusal(), Some("1")),
            Symptom::Full => Error::refused(ErrorKind::Unavailable, SERVER_FULL).with_cause(Cause::ServerFull),
            Symptom::Denied => Error::refused(ErrorKind::Denied, "the password is wrong"),
            Symptom::DeniedAsOutage => {
                Error::refused(ErrorKind::Unavailable, "the login failed").with_source(Symptom::Denied.refusal())
            }
            _ => Error::refused(ErrorKind::Unavailable, "the connection was refused"),
        }
    }
}

/// The only fault of a run. It must cost no lease, and nobody may have to wait for an expiry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SingleFault {
    /// The kinds of call that are counted, or none to count all. Requests would otherwise get most of the faults.
    verbs: &'static [&'static str],
    /// The number of counted calls before it.
    pub(crate) after_calls: u64,
    pub(crate) fate: Fate,
    /// For how long the process then cannot connect.
    pub(crate) reconnect_time: Duration,
}

impl SingleFault {
    pub(crate) fn choose(ttl: Duration, is_cas: bool, random: &mut Random) -> SingleFault {
        let (verbs, most_calls): (&[&str], u64) = match random.below(7) {
            0 => (&[], 24),
            _ if is_cas => (&["write"], 16),
            1 | 2 => (&["request"], 6),
            3 | 4 => (&["release"], 3),
            _ => (&["renew"], 2),
        };
        let delay = random.duration_below(ttl / 8);
        // A repeated call is left out: no client can undo a copy that it does not know of.
        let fate = random.one_of(&[
            Fate::DelayedRequest(delay),
            Fate::LostRequest,
            Fate::LostReply,
            Fate::LostReply,
            Fate::Refused,
            Fate::FailedButApplied(Duration::ZERO),
            Fate::FailedButApplied(delay),
        ]);
        let is_error = matches!(fate, Fate::Refused | Fate::FailedButApplied(_));
        let reconnect_time = if is_error && random.one_in(3) { delay } else { Duration::ZERO };
        SingleFault { verbs, after_calls: random.below(most_calls), fate, reconnect_time }
    }

    pub(crate) fn counts(&self, verb: &str) -> bool {
        self.verbs.is_empty() || self.verbs.contains(&verb)
    }

    /// True if it can only strike a lease that is held for long enough to be renewed.
    pub(crate) fn needs_long_hold(&self) -> bool {
        self.verbs == ["renew"]
    }

    /// The time until the client has noticed this fault, and has ended its backoff. A lost message is noticed after
    /// `timeout`.
    pub(crate) fn repair_time(&self, timeout: Duration) -> Duration {
        let length = match self.fate {
            Fate::LostRequest | Fate::LostReply => return timeout,
            Fate::DelayedRequest(delay) | Fate::FailedButApplied(delay) => delay.max(self.reconnect_time),
            _ => self.reconnect_time,
        };
        // Pauses double and have jitter, so the last one can be longer than the fault.
        3 * length
    }
}
