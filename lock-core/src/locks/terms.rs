//! [`Terms`]: how a name is acquired and held.

use std::fmt;
use std::time::Duration;

use super::settings::Defaults;
use crate::engine::{AcquireRequest, OnWait, Patience};
use crate::observe::ClassMeter;
use crate::words::{Error, Holder, LockName, Offer, Offers, Result, Share};

/// How a name is acquired and held: what the methods of a [`description`](super::description) set.
#[derive(Clone)]
#[allow(unreachable_pub, reason = "it is in a bound of the descriptions for threads, which are a feature")]
pub struct Terms {
    pub(crate) ttl: Duration,
    pub(crate) wait: Option<Duration>,
    pub(super) fixed: bool,
    pub(crate) hold_at_least: Option<Duration>,
    pub(crate) at_most: Option<Duration>,
    pub(crate) lock_delay: Duration,
    pub(super) holder: Option<Holder>,
    pub(crate) on_wait: Option<OnWait>,
    pub(crate) class: &'static str,
}

impl Terms {
    /// Shortest TTL: below, the margin and one round trip leave no validity.
    pub(super) const MIN_TTL: Duration = Duration::from_millis(10);
    pub(super) const MAX_TTL: Duration = Duration::from_secs(30 * 86_400);

    pub(super) fn new(defaults: Defaults) -> Terms {
        Terms {
            ttl: defaults.ttl,
            wait: defaults.wait,
            fixed: false,
            hold_at_least: None,
            at_most: None,
            lock_delay: Duration::ZERO,
            holder: None,
            on_wait: None,
            class: "default",
        }
    }

    /// What a store must offer for them.
    pub(super) fn needs(&self) -> Offers {
        if self.hold_at_least.is_some() { Offer::Linger.into() } else { Offers::NONE }
    }

    pub(super) fn patience(&self) -> Patience {
        self.wait.map_or(Patience::Unlimited, Patience::For)
    }

    /// The request for this share of a name; `margin` is that of the TTL.
    pub(super) fn request(
        &self,
        name: LockName,
        share: Share,
        patience: Patience,
        margin: Duration,
    ) -> Result<AcquireRequest> {
        self.check(margin)?;
        Ok(AcquireRequest {
            name,
            share,
            holder: self.holder,
            value: None,
            ttl: self.ttl,
            lock_delay: self.lock_delay,
            fixed: self.fixed,
            patience,
            on_wait: self.on_wait.clone(),
            meter: ClassMeter::none(),
        })
    }

    fn check(&self, margin: Duration) -> Result<()> {
        let refused = |text| Err(Error::invalid_config(text));
        if !(Self::MIN_TTL..=Self::MAX_TTL).contains(&self.ttl) {
            return refused(format!("the TTL {:?} is out of range: expected 10 ms to 30 days", self.ttl));
        }
        if margin >= self.ttl {
            return refused(format!(
                "the margin {margin:?} leaves no validity within the TTL {:?}; use a smaller margin",
                self.ttl
            ));
        }
        for (what, time) in [("lock-delay", Some(self.lock_delay)), ("minimum hold time", self.hold_at_least)] {
            if let Some(time) = time.filter(|time| *time > Self::MAX_TTL) {
                return refused(format!("the {what} {time:?} is too long: the limit is 30 days"));
            }
        }
        if let Some(limit) = self.at_most.filter(|limit| limit.is_zero() || Some(*limit) < self.hold_at_least) {
            let text = "it must be greater than zero and not less than the minimum hold time";
            return refused(format!("the maximum hold time {limit:?} is invalid: {text}"));
        }
        Ok(())
    }
}

impl fmt::Debug for Terms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Terms")
            .field("ttl", &self.ttl)
            .field("wait", &self.wait)
            .field("fixed", &self.fixed)
            .field("hold_at_least", &self.hold_at_least)
            .field("at_most", &self.at_most)
            .field("lock_delay", &self.lock_delay)
            .field("class", &self.class)
            .finish_non_exhaustive()
    }
}

/// A description, which has [`Terms`].
#[allow(unreachable_pub, reason = "it is in a bound of the descriptions for threads, which are a feature")]
pub trait HasTerms {
    fn terms_mut(&mut self) -> &mut Terms;
}

/// Declares the methods that set the [`Terms`] of a description.
macro_rules! terms_methods {
    () => {
        /// Sets the time for which the store keeps the lease if it is not renewed, from 10 ms to 30
        /// days; by default 30 seconds, or the TTL of these [`Locks`](crate::Locks). Others wait
        /// this long after this process has died.
        #[must_use]
        pub fn ttl(mut self, ttl: std::time::Duration) -> Self {
            crate::locks::terms::HasTerms::terms_mut(&mut self).ttl = ttl;
            self
        }

        /// Limits the time for which an acquire waits; by default there is no limit. Zero makes one
        /// request.
        #[must_use]
        pub fn wait(mut self, limit: std::time::Duration) -> Self {
            crate::locks::terms::HasTerms::terms_mut(&mut self).wait = Some(limit);
            self
        }

        /// Keeps the name blocked for this long from its grant on, even if the lease is released
        /// before: nobody gets it until then. So a job that several hosts start at about the same
        /// time runs once. The store keeps the name blocked; the process may end. If the holder dies
        /// before it releases the lease, the name is free after the TTL.
        ///
        /// The store must offer [`Linger`](crate::Offer::Linger).
        #[must_use]
        pub fn hold_at_least(mut self, time: std::time::Duration) -> Self {
            crate::locks::terms::HasTerms::terms_mut(&mut self).hold_at_least = Some(time);
            self
        }

        /// Gives the lease back this long after its grant at the latest, although it is renewed:
        /// its guard is lost then.
        #[must_use]
        pub fn at_most(mut self, limit: std::time::Duration) -> Self {
            crate::locks::terms::HasTerms::terms_mut(&mut self).at_most = Some(limit);
            self
        }

        /// Keeps the name blocked for this long after the end of a lease that was *not* released:
        /// time for a holder that was paused or cut off to notice, and for its last writes to
        /// arrive. A release frees the name at once. By default there is no delay.
        ///
        /// The store is asked for a lease that is longer by the delay, and the holder believes for
        /// the TTL.
        #[must_use]
        pub fn lock_delay(mut self, delay: std::time::Duration) -> Self {
            crate::locks::terms::HasTerms::terms_mut(&mut self).lock_delay = delay;
            self
        }

        /// Sets the class in metrics and traces, such as `"invoice"` for the locks of all invoices; by
        /// default `"default"`, or `"election"` for an [`Election`](crate::Election). It is a literal,
        /// since each class has time series of its own: the name of a lock would make some per invoice.
        ///
        /// ```
        /// # let locks = lock_core::Locks::new(lock_core::MemoryStore::new());
        /// # let number = 42;
        /// let lock = locks.lock(format!("invoice/{number}")).class("invoice");
        /// ```
        #[must_use]
        pub fn class(mut self, class: &'static str) -> Self {
            crate::locks::terms::HasTerms::terms_mut(&mut self).class = class;
            self
        }

        /// Sets a callback for waiting acquires: it gets the current holder, and the number of those
        /// ahead where that is known, each time that the acquire learns them. It runs on the
        /// acquiring task and must not block.
        #[must_use]
        pub fn on_wait(mut self, callback: impl Fn(&crate::HeldBy) + Send + Sync + 'static) -> Self {
            crate::locks::terms::HasTerms::terms_mut(&mut self).on_wait = Some(std::sync::Arc::new(callback));
            self
        }
    };
}

pub(crate) use terms_methods;
