//! [`LockOptions`]: how a name is acquired and held.

use std::fmt;
use std::time::Duration;

use super::held_lease::HeldLease;
use super::settings::Defaults;
use super::step::Step;
use crate::client::engine::{AcquireRequest, OnWait, WaitLimit};
use crate::contract::StoreCall;
use crate::support::observe::ClassMeter;
use crate::types::{Error, Holder, LockName, Moment, Offer, Offers, Result, Share};

/// How a name is acquired and held: what the methods of a [`description`](super::description) set.
#[derive(Clone)]
#[allow(unreachable_pub, reason = "it appears in public bounds only with the `blocking` feature")]
pub struct LockOptions {
    pub(crate) ttl: Duration,
    pub(crate) wait: Option<Duration>,
    /// True while `wait` is the handle's default, rather than set on this description.
    pub(crate) wait_is_default: bool,
    /// True if a wait without a limit outlasts any outage.
    pub(super) is_standby: bool,
    /// False for a lease that the library takes for itself.
    pub(super) is_metered: bool,
    pub(super) fixed: bool,
    pub(crate) hold_at_least: Option<Duration>,
    pub(crate) at_most: Option<Duration>,
    pub(crate) lock_delay: Duration,
    pub(super) holder: Option<Holder>,
    pub(crate) on_wait: Option<OnWait>,
    pub(crate) class: &'static str,
    /// Set by [`detect_abandonment`](crate::Lock::detect_abandonment), and called after the grant.
    pub(crate) write_mark: Option<WriteMark>,
}

/// Writes a lease's abandonment mark, given the wait limit and the start of its acquire.
/// Dropping the call undoes that, and releases the lease.
pub(crate) type WriteMark = fn(HeldLease, WaitLimit, Moment) -> StoreCall<HeldLease>;

impl LockOptions {
    /// The shortest TTL. With less, the margin and one round trip leave no validity.
    pub(super) const MIN_TTL: Duration = Duration::from_millis(10);
    pub(super) const MAX_TTL: Duration = Duration::from_hours(30 * 24);

    pub(super) fn new(defaults: Defaults) -> LockOptions {
        LockOptions {
            ttl: defaults.ttl,
            wait: defaults.wait,
            wait_is_default: true,
            is_standby: false,
            is_metered: true,
            fixed: false,
            hold_at_least: None,
            at_most: None,
            lock_delay: Duration::ZERO,
            holder: None,
            on_wait: None,
            class: "default",
            write_mark: None,
        }
    }

    /// Removes the handle's default wait limit, which must not end a standby. An explicit limit stays.
    pub(crate) fn ignore_default_wait(&mut self) {
        if self.wait_is_default {
            self.wait = None;
        }
    }

    /// The store features that these options need.
    pub(super) fn needs(&self) -> Offers {
        if self.hold_at_least.is_some() { Offer::Linger.into() } else { Offers::NONE }
    }

    /// The request for this share of a name; `margin` is the safety margin for the TTL.
    pub(super) fn request(
        &self,
        name: LockName,
        share: Share,
        wait_limit: WaitLimit,
        step: Step,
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
            wait_limit,
            call_limit: self.wait.unwrap_or_default(),
            awaits: step.awaited_releases(),
            is_standby: self.is_standby,
            warns_of_nesting: step.warns_of_nesting(),
            caller: None,
            on_wait: self.on_wait.clone(),
            meter: ClassMeter::none(),
        })
    }

    pub(crate) fn check_ttl(ttl: Duration) -> Result<()> {
        if (Self::MIN_TTL..=Self::MAX_TTL).contains(&ttl) {
            return Ok(());
        }
        Err(Error::invalid_config(format!("the TTL {ttl:?} is out of range: expected 10 ms to 30 days")))
    }

    pub(crate) fn check_margin(margin: Duration, ttl: Duration) -> Result<()> {
        if margin < ttl {
            return Ok(());
        }
        Err(Error::invalid_config(format!(
            "the margin {margin:?} leaves no validity within the TTL {ttl:?}; use a smaller margin or a longer TTL"
        )))
    }

    fn check(&self, margin: Duration) -> Result<()> {
        let refused = |text| Err(Error::invalid_config(text));
        Self::check_ttl(self.ttl)?;
        Self::check_margin(margin, self.ttl)?;
        for (what, time) in [("lock-delay", Some(self.lock_delay)), ("minimum hold time", self.hold_at_least)] {
            if let Some(time) = time
                && time > Self::MAX_TTL
            {
                return refused(format!("the {what} {time:?} is too long: the limit is 30 days"));
            }
        }
        if let Some(limit) = self.at_most
            && limit.is_zero()
        {
            return refused(format!("the maximum hold time {limit:?} is invalid: it must be greater than zero"));
        }
        Ok(())
    }
}

impl fmt::Debug for LockOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockOptions")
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

/// A description, which has [`LockOptions`].
#[allow(unreachable_pub, reason = "it appears in public bounds only with the `blocking` feature")]
pub trait HasOptions {
    fn options_mut(&mut self) -> &mut LockOptions;
}

/// Declares the methods that set the [`LockOptions`] of a description.
macro_rules! option_methods {
    () => {
        /// Sets how long the store keeps the lease without a renewal, from 10 ms to 30 days. Others wait up
        /// to this long if this process dies. The default comes from [`Locks`](crate::Locks), and is
        /// normally 30 seconds.
        #[must_use]
        pub fn ttl(mut self, ttl: std::time::Duration) -> Self {
            crate::client::locks::options::HasOptions::options_mut(&mut self).ttl = ttl;
            self
        }

        /// Sets the wait limit of a whole call. Zero makes a single attempt, like a try. The default comes from
        /// [`Locks`](crate::Locks), and is normally no limit. An [`Election`](crate::Election) ignores that default.
        ///
        /// After the limit, a call waits for no holder, but it still takes what is free. It returns within one call
        /// timeout of the limit, or of the store's last answer if that is later. On a healthy store, the excess
        /// is a few round trips. A step without any time left first awaits this handle's pending release of its
        /// name, which can take another call timeout.
        ///
        /// For a hard limit, also put a longer timeout around the call. These cases add time:
        ///
        /// - Requests can queue in the process. In a burst of `acquire_many` on a distant SQL server or etcd, that can add
        ///   seconds. On PostgreSQL and MySQL, raise `connections`.
        /// - A try can wait behind its own burst for up to half of its TTL.
        /// - A job must also record its start, which can wait behind the process's other jobs.
        /// - `acquire_many` and `all` release the leases that they do not return. If such a release is lost, they wait up
        ///   to a quarter of a call timeout.
        /// - If the store stalls just as the limit is reached, the call can take twice that long. Its last request can
        ///   block the lock for one more call timeout.
        /// - `any_of` tries each name that may be free, one at a time, even past the limit.
        #[must_use]
        pub fn wait(mut self, limit: std::time::Duration) -> Self {
            let options = crate::client::locks::options::HasOptions::options_mut(&mut self);
            options.wait = Some(limit);
            options.wait_is_default = false;
            self
        }

        /// Keeps the lock unavailable for at least this long after it is granted, even if it is released
        /// sooner, so that a job started on several hosts at about the same time runs once. The store
        /// enforces this, so the process may exit. If the holder dies without releasing, the lock is free
        /// after the TTL.
        ///
        /// On etcd and Consul, a server's restart can stretch a minimum hold. Consul also refuses one above its longest
        /// TTL. To run work once per period, use a [scheduled job](crate::Job), which needs no hold.
        ///
        /// The store must support [`Linger`](crate::Offer::Linger).
        #[must_use]
        pub fn hold_at_least(mut self, time: std::time::Duration) -> Self {
            crate::client::locks::options::HasOptions::options_mut(&mut self).hold_at_least = Some(time);
            self
        }

        /// Sets the maximum hold time. This long after the grant, the lock is released and the guard reports
        /// it as lost. A longer minimum hold time still keeps the lock unavailable.
        #[must_use]
        pub fn at_most(mut self, limit: std::time::Duration) -> Self {
            crate::client::locks::options::HasOptions::options_mut(&mut self).at_most = Some(limit);
            self
        }

        /// Keeps the lock unavailable for this long after a lease ends *without* a release. This gives a
        /// paused or partitioned holder time to notice, and its last writes time to arrive. A release frees
        /// the lock immediately. The delay also follows a lease that reaches its maximum hold time or is not
        /// renewed, until its guard is dropped. By default there is no delay.
        ///
        /// Cancellation, a panic and a runtime's end all release the lock, so no delay follows them, even if the work's
        /// requests are still on their way.
        ///
        /// The lease in the store is extended by the delay, while the guard is valid only for the TTL.
        /// Both must fit the store's [limit](crate::LeaseLimits::longest_ttl), so leasehold shortens the TTL. For example,
        /// ZooKeeper allows 40 s for both by default, so a delay of 25 s leaves a TTL of 15 s. The delay must leave room
        /// for the store's shortest TTL, or for half of its longest if that is less. ZooKeeper needs 8 s, so it refuses a
        /// delay above 32 s. Use a shorter delay, or raise the maximum.
        #[must_use]
        pub fn lock_delay(mut self, delay: std::time::Duration) -> Self {
            crate::client::locks::options::HasOptions::options_mut(&mut self).lock_delay = delay;
            self
        }

        /// Sets the class label for metrics and traces, such as `"invoice"` for all invoice locks. The
        /// default is `"default"`, or `"election"` for an [`Election`](crate::Election). It must be a static
        /// string because each class creates its own time series.
        ///
        /// ```
        /// # use lock_core as leasehold;
        /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
        /// # let number = 42;
        /// let lock = locks.lock(format!("invoice/{number}")).class("invoice");
        /// ```
        #[must_use]
        pub fn class(mut self, class: &'static str) -> Self {
            crate::client::locks::options::HasOptions::options_mut(&mut self).class = class;
            self
        }

        /// Sets a callback that a waiting acquire calls each time it learns the current holder and, if
        /// known, the number of waiters ahead. It runs on the acquiring task and must not block.
        #[must_use]
        pub fn on_wait(mut self, callback: impl Fn(&crate::HeldBy) + Send + Sync + 'static) -> Self {
            crate::client::locks::options::HasOptions::options_mut(&mut self).on_wait =
                Some(std::sync::Arc::new(callback));
            self
        }
    };
}

pub(crate) use option_methods;
