//! [`Terms`]: the options of one lock.

use std::time::Duration;

use lock_conformance::Random;
use lock_core::{Lock, Offer};

use crate::scenario::Scenario;

/// The default sets no option.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Terms {
    /// By how much the lock's TTL exceeds that of its handle.
    pub(crate) extra_ttl: Duration,
    pub(crate) lock_delay: Duration,
    pub(crate) hold_at_least: Option<Duration>,
    pub(crate) at_most: Option<Duration>,
    pub(crate) is_fixed: bool,
    pub(crate) detects_abandonment: bool,
}

/// Sets the options that all primitives have. They have the same methods, but no common trait.
macro_rules! apply_times {
    ($terms:expr, $primitive:expr, $ttl:expr) => {{
        let mut primitive = $primitive.ttl($ttl + $terms.extra_ttl).lock_delay($terms.lock_delay);
        if let Some(time) = $terms.hold_at_least {
            primitive = primitive.hold_at_least(time);
        }
        if let Some(limit) = $terms.at_most {
            primitive = primitive.at_most(limit);
        }
        primitive
    }};
}
pub(crate) use apply_times;

impl Terms {
    pub(crate) fn choose(scenario: &Scenario, random: &mut Random) -> Terms {
        let ttl = scenario.ttl;
        let has_exact_holds =
            scenario.real.is_none_or(|real| !real.limits.ends_with_process && !real.limits.stretches_hold);
        let mut terms = Terms {
            extra_ttl: random.one_of(&[Duration::ZERO, ttl / 4]),
            lock_delay: random.one_of(&[Duration::ZERO, ttl / 4]),
            is_fixed: random.one_in(4),
            detects_abandonment: scenario.has_run_records() && random.one_in(4),
            ..Terms::default()
        };
        if scenario.offers(Offer::Linger) && has_exact_holds && random.one_in(3) {
            terms.hold_at_least = Some(random.one_of(&[ttl / 2, ttl * 5 / 4]));
        }
        if random.one_in(3) {
            terms.at_most = Some(ttl / 10 + random.duration_below(ttl));
        }
        terms
    }

    /// Sets the options on a lock whose handle has this TTL.
    pub(crate) fn apply(self, lock: Lock, ttl: Duration) -> Lock {
        let mut lock = apply_times!(self, lock, ttl);
        if self.is_fixed {
            lock = lock.fixed();
        }
        if self.detects_abandonment {
            lock = lock.detect_abandonment();
        }
        lock
    }
}
