//! [`Settings`] of the locks of one store.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::client::engine::ErasedMove;
pub(crate) use crate::contract::DEFAULT_CALL_TIMEOUT;
use crate::types::{Clock, Guarantees};

/// 30 seconds, the value of Redisson's watchdog.
pub(crate) const DEFAULT_TTL: Duration = Duration::from_secs(30);

/// Settings of the locks of one store; [`Connect`](crate::Connect) and
/// [`LocksBuilder`](crate::LocksBuilder) set them.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) clock: Clock,
    /// If it is not set, the default, or longer if the timeouts in the store's URL require it.
    pub(crate) call_timeout: Option<Duration>,
    pub(crate) holder_text: String,
    /// True if the leases outlive this process. Its ID would make their holder look dead.
    pub(crate) omits_pid: bool,
    pub(crate) defaults: Defaults,
    /// Suggests other stores when a guarantee is missing.
    pub(crate) alternatives: Option<Alternatives>,
    /// The store again, if it is a move.
    pub(crate) moving: Option<ErasedMove>,
}

/// Lists the stores that provide the given guarantees, for an error message.
#[derive(Clone)]
pub(crate) struct Alternatives(pub(crate) Arc<dyn Fn(&Guarantees) -> String + Send + Sync>);

impl fmt::Debug for Alternatives {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Alternatives")
    }
}

/// The default settings of a lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Defaults {
    pub(crate) ttl: Duration,
    pub(crate) wait: Option<Duration>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            clock: Clock::system(),
            call_timeout: None,
            holder_text: String::new(),
            omits_pid: false,
            defaults: Defaults { ttl: DEFAULT_TTL, wait: None },
            alternatives: None,
            moving: None,
        }
    }
}

/// Declares the methods that set the [`Settings`] of a builder, in its field `settings`.
macro_rules! settings_methods {
    () => {
        /// Sets the timeout for one call to the store, including connecting. The default is 5 seconds, or
        /// longer if the timeouts in the store URL require it. It is enforced independently of the client
        /// library's timeouts. A release queued behind many others gets more time as long as the store keeps
        /// responding. Zero makes every call fail.
        ///
        /// Some stores, including etcd and Consul, limit each request of a listing or of a new realm with their own
        /// timeouts instead.
        pub fn call_timeout(mut self, limit: std::time::Duration) -> Self {
            self.settings.call_timeout = Some(limit);
            self
        }

        /// Sets a human-readable description of this process's holders. It is truncated to 256 bytes.
        pub fn holder_info(mut self, text: impl Into<String>) -> Self {
            self.settings.holder_text = text.into();
            self
        }

        /// Sets the lease clock and its margin. The default is [`Clock::system`](crate::Clock::system).
        pub fn clock(mut self, clock: crate::Clock) -> Self {
            self.settings.clock = clock;
            self
        }

        /// Sets the safety margin: how long before its expiry in the store a lease is treated as lost. The
        /// default is 1% of the TTL plus 2 ms.
        pub fn margin(mut self, margin: std::time::Duration) -> Self {
            self.settings.clock = self.settings.clock.with_margin(margin);
            self
        }

        /// Sets the default TTL for locks, which is otherwise 30 seconds.
        pub fn ttl(mut self, ttl: std::time::Duration) -> Self {
            self.settings.defaults.ttl = ttl;
            self
        }

        /// Sets the default wait limit for locks, which is otherwise unlimited. Elections ignore it.
        pub fn wait(mut self, limit: std::time::Duration) -> Self {
            self.settings.defaults.wait = Some(limit);
            self
        }
    };
}

pub(crate) use settings_methods;
