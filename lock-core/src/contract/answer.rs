//! Store responses: [`Attempt`], [`Lease`], [`Contention`] and the outcomes of other operations.

use std::time::Duration;

use super::poll_interval::PollInterval;
use super::session::Session;
use crate::types::{FencingToken, HeldBy, LockName, Realm};

/// The record that a store keeps for a [`Quorum`](crate::Quorum), with the realm of its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The realm of the store's data.
    pub realm: Realm,
    /// The text; `None` if nothing is stored yet.
    pub text: Option<String>,
}

/// The outcome of raising a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaiseOutcome {
    /// The lease now has this token, and every later lease on the name gets a greater one.
    Raised,
    /// Nothing changed: this holder does not have the lock, or its token is greater.
    Refused,
}

/// A store's answer to a request.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "boxing a variant would break every store")]
pub enum Attempt {
    /// The claim was granted.
    Granted(Lease),
    /// Another holder has the lock.
    Held(Contention),
}

/// A store's grant of a claim.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Lease {
    /// How long the store keeps the lease without a renewal, measured from this request.
    pub ttl: Duration,
    /// The fencing token, if the store issues tokens.
    pub token: Option<FencingToken>,
    /// The session that owns the lease, or `None` if the lease has an individual TTL.
    pub session: Option<Session>,
    /// The store's retention, read atomically with the grant.
    pub retention: Retention,
}

impl Lease {
    /// Creates a lease with an individual TTL.
    pub fn new(ttl: Duration, token: Option<FencingToken>, retention: Retention) -> Lease {
        Lease { ttl, token, session: None, retention }
    }

    /// Creates a lease that belongs to a session.
    pub fn on_session(session: Session, token: Option<FencingToken>, retention: Retention) -> Lease {
        Lease { ttl: session.ttl(), token, session: Some(session), retention }
    }
}

/// How far back a store remembers its grants. This decides whether it may vote in a
/// [`Quorum`](crate::Quorum): a server that lost its leases could grant a lock that is still held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// Nothing was forgotten: every write survives a crash or power loss.
    Complete,
    /// Grants older than this may have been forgotten. For a server that does not persist every write, this
    /// is its uptime. Zero means that it may forget at any time.
    Since(Duration),
}

/// The response when another holder has the lock, with the details that a waiter needs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Contention {
    /// The current holder, or the [waiter](HeldBy::waiting) that goes first if the holders leave room for the claim.
    pub by: HeldBy,
    /// When to retry if no notification arrives, because the current lease may have ended by then.
    pub retry_after: Duration,
    /// A store-defined version of the observed state, so that `wait` does not miss later changes.
    pub version: u64,
    /// The session that owns the waiter's queue entry.
    pub session: Option<Session>,
    /// The bounds of the [`PollInterval`], if the store's [`wait`](crate::LockStore::wait) polls. A process
    /// that has held the lock for a while yields it to others for this long instead of `retry_after`.
    pub poll_interval: Option<PollInterval>,
    /// True if the claim has a queue entry that no session owns. See
    /// [`with_leased_entry`](Contention::with_leased_entry).
    pub has_leased_entry: bool,
}

impl Contention {
    /// How long a [leased queue entry](Contention::with_leased_entry) lasts after a request. It bounds the delay
    /// that a dead or paused waiter causes.
    pub const ENTRY_TTL: Duration = Duration::from_secs(2);

    /// Selects the names that have long queue entries in this workspace's tests. It has no effect elsewhere.
    #[doc(hidden)]
    pub const LONG_ENTRY_MARKER: &str = "leasehold-test-long-entries";

    /// The TTL of this name's queue entries: [`ENTRY_TTL`](Contention::ENTRY_TTL), except in tests.
    #[doc(hidden)]
    pub fn entry_ttl(name: &LockName) -> Duration {
        match Contention::long_entry_ttl() {
            Some(ttl) if name.as_str().contains(Contention::LONG_ENTRY_MARKER) => ttl,
            _ => Contention::ENTRY_TTL,
        }
    }

    /// The entry TTL that this workspace's tests have set for marked names, so that a test of the queue's order does
    /// not race the expiry of its entries. It is a variable because all processes of a test must agree on it.
    #[doc(hidden)]
    #[cfg(feature = "test-util")]
    pub fn long_entry_ttl() -> Option<Duration> {
        static TTL: std::sync::LazyLock<Option<Duration>> = std::sync::LazyLock::new(|| {
            let seconds = std::env::var("LEASEHOLD_TEST_LONG_ENTRY_SECONDS").ok()?;
            seconds.parse().ok().map(Duration::from_secs)
        });
        *TTL
    }

    /// Without `test-util`, nothing changes the entry TTL.
    #[doc(hidden)]
    #[cfg(not(feature = "test-util"))]
    pub fn long_entry_ttl() -> Option<Duration> {
        None
    }

    /// The lock is held by `by`; retry after `retry_after` at the latest.
    pub fn new(by: HeldBy, retry_after: Duration) -> Contention {
        Contention { by, retry_after, version: 0, session: None, poll_interval: None, has_leased_entry: false }
    }

    /// Reports that the claim has a queue entry that lapses [`ENTRY_TTL`](Contention::ENTRY_TTL) after this
    /// request, whatever the claim's TTL.
    ///
    /// The core repeats the request after half that time at the latest, which must extend the entry and keep
    /// its position. To bound these requests, a [`Locks`](crate::Locks) keeps at most 64 entries per name in the
    /// store. Its other waiters queue behind them in the process.
    ///
    /// A store whose entry lasts longer sets [`retry_after`](Contention::retry_after) afterwards.
    #[must_use]
    pub fn with_leased_entry(mut self) -> Contention {
        self.retry_after = self.retry_after.min(Contention::ENTRY_TTL / 2);
        self.has_leased_entry = true;
        self
    }

    /// Sets the version of the observed state.
    #[must_use]
    pub fn with_version(mut self, version: u64) -> Contention {
        self.version = version;
        self
    }

    /// Sets the interval at which waiters poll for a release.
    #[must_use]
    pub fn polled_every(mut self, interval: PollInterval) -> Contention {
        self.poll_interval = Some(interval);
        self
    }

    /// Sets the session that owns the waiter's queue entry.
    #[must_use]
    pub fn on_session(mut self, session: Session) -> Contention {
        self.session = Some(session);
        self
    }
}

/// Outcome of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseOutcome {
    /// The claim was held until now.
    Held,
    /// The claim was not held. Its entry in the queue, if it had one, is removed.
    NotHeld,
}

/// When a broken lock becomes free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakMode {
    /// The holder loses its lease and one token is consumed. The lock stays blocked until the old lease
    /// would have ended, so an evicted holder that has not yet noticed never overlaps with a new one.
    Revoke,
    /// The lock is free immediately. Until the old lease would have ended, only a fence can stop the evicted
    /// holder.
    Now,
}

/// Outcome of breaking a lock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Eviction {
    /// The holder that was evicted.
    pub evicted: HeldBy,
    /// The token that was consumed. Raising a fence to it rejects the evicted holder.
    pub token: Option<FencingToken>,
    /// How long the name stays blocked.
    pub free_in: Duration,
}

impl Eviction {
    /// Creates an eviction of this holder.
    pub fn new(evicted: HeldBy, token: Option<FencingToken>, free_in: Duration) -> Eviction {
        Eviction { evicted, token, free_in }
    }
}
