//! [`CasConfig`]: the properties of a backend.

use std::time::Duration;

use lock_core::{Fact, Faults, PollInterval};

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
}

impl CasConfig {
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
        }
    }

    pub(crate) fn survived_faults(&self) -> Faults {
        let protected = |holds: bool| {
            self.facts.iter().filter(|fact| fact.holds() == holds).fold(Faults::NONE, |all, fact| all | fact.records)
        };
        protected(true) - protected(false)
    }
}
