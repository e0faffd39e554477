//! [`CasConfig`]: the properties of a backend.

use std::time::Duration;

use lock_core::{Error, Fact, Faults, PollInterval, Result, StoreUrl, StoreUrlExt as _};

/// The properties of a [`Backend`](crate::Backend), and the store's timeouts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CasConfig {
    /// The kind of server, such as `s3`. It begins the realm.
    pub kind: &'static str,
    /// What is known about the server's durability. The store survives exactly the faults that these facts
    /// [protect](Fact::protects), unless one of them does not hold. By default there are none.
    pub facts: Vec<Fact>,
    /// Whether [`open`](crate::CasStore::open) and the diagnosis test that the server honours conditional writes.
    /// It is true by default. Turn it off only if the vendor documents them.
    pub probes_writes: bool,
    /// Whether observers and the first two waiters use [`Backend::changed`](crate::Backend::changed) instead of
    /// polling. It is false by default.
    pub is_notified: bool,
    /// How often observers poll. The default is from 250 ms to 5 s. The first waiter starts at its round trip or a
    /// fifth of the lower bound, whichever is less, and polls at least once a second to keep its turn.
    pub poll_interval: PollInterval,
    /// The time limit of one call, including its retries. The default is 5 s.
    pub response_timeout: Duration,
    /// The resolution of [`Stamp::date`](crate::Stamp::date). The default is 1 s, as in HTTP.
    pub clock_resolution: Duration,
    /// How far the clocks of the server's front ends may differ. The default is 1 s.
    pub clock_skew: Duration,
    /// New names delete the records of names that have been unused for this long, in the background. That needs
    /// [`Backend::delete`](crate::Backend::delete). The default is zero, which turns it off.
    pub prune_after: Duration,
    /// How many records a handle reads and writes at once. Renewals have as many again, so that a burst cannot delay
    /// them. Raise it if the backend combines concurrent calls. The default is 32.
    pub concurrency: usize,
    /// How many names are pruned at once in the background, with up to two calls each. Lower it if locks would wait
    /// for a connection behind those calls. The default is 16.
    pub pruning_concurrency: usize,
}

impl CasConfig {
    /// The usual [`prune_after`](CasConfig::prune_after) of a backend that can delete: seven days.
    pub const DEFAULT_PRUNE_AFTER: Duration = Duration::from_hours(7 * 24);

    /// Creates the default configuration for this kind of server.
    pub fn new(kind: &'static str) -> CasConfig {
        CasConfig {
            kind,
            facts: Vec::new(),
            probes_writes: true,
            is_notified: false,
            poll_interval: PollInterval::new(Duration::from_millis(250), Duration::from_secs(5)),
            response_timeout: Duration::from_secs(5),
            clock_resolution: Duration::from_secs(1),
            clock_skew: Duration::from_secs(1),
            prune_after: Duration::ZERO,
            concurrency: 32,
            pruning_concurrency: 16,
        }
    }

    /// Returns the URL's parameter `prune_after`, or [`DEFAULT_PRUNE_AFTER`](CasConfig::DEFAULT_PRUNE_AFTER).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if it is not a duration, or is too short.
    pub fn prune_after_of(url: &StoreUrl) -> Result<Duration> {
        let prune_after = url.duration("prune_after")?.unwrap_or(CasConfig::DEFAULT_PRUNE_AFTER);
        CasConfig::check_prune_after(prune_after)?;
        Ok(prune_after)
    }

    /// Checks a value for [`prune_after`](CasConfig::prune_after).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if it is between zero and one second.
    pub fn check_prune_after(prune_after: Duration) -> Result<()> {
        if prune_after.is_zero() || prune_after >= Duration::from_secs(1) {
            return Ok(());
        }
        let text = format!("prune_after={prune_after:?} is too short; use 1s or more, or 0s to disable pruning");
        Err(Error::invalid_config(text))
    }

    pub(crate) fn survived_faults(&self) -> Faults {
        let protected = |holds: bool| {
            self.facts.iter().filter(|fact| fact.holds() == holds).fold(Faults::NONE, |all, fact| all | fact.records)
        };
        protected(true) - protected(false)
    }
}
