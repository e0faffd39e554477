//! The lists from which scenarios are generated. The first item of each list is its default.

use std::fmt;
use std::time::Duration;

/// Declares an enum with a constant `ALL`, so that a new variant cannot be left out of the scenarios.
macro_rules! list {
    (enum $name:ident { $($(#[doc = $doc:literal])* $(#[cfg($cfg:meta)])? $variant:ident,)* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum $name { $($(#[doc = $doc])* $(#[cfg($cfg)])? $variant,)* }

        impl $name {
            const ALL: &[$name] = &[$($(#[cfg($cfg)])? $name::$variant,)*];
        }
    };
}

list! {
    enum StoreKind {
        Test,
        /// `lock-cas` with notifications.
        Cas,
        CasPolled,
    }
}

list! {
    enum Health {
        Healthy,
        /// Round trips vary, and take up to ten times as long.
        Slow,
        /// Nothing is answered during the first minute.
        Silent,
        /// Nothing is answered for a few seconds after the first grant.
        Stalling,
        /// Every call fails for a few seconds after the first grant.
        Refusing,
        /// The first request after the first grant is applied, but never answered.
        LostReply,
    }
}

list! {
    enum Primitive {
        Lock,
        ReadWrite,
        Permits,
        /// Callers alternate between two permits and one.
        ManyPermits,
        /// Every caller takes one of eight permits.
        EightPermits,
        /// Every caller takes two of eight permits.
        OnlyMany,
        /// Callers alternate between eight and three of 100 permits.
        HundredPermits,
        AllOf,
        AnyOf,
        Leader,
    }
}

list! {
    enum Caller {
        Wait,
        Patient,
        Try,
        /// Uses `run` or `lead` with `wait`, instead of a guard.
        Run,
        /// Has an outer timeout around the acquire.
        Timeout,
        /// Is dropped at a random moment, which may be during its work or release.
        Aborted,
        /// Is not polled for two minutes while it waits. Its neighbours use `wait`.
        Unpolled,
        /// Like `Wait`, with a TTL that no neighbour has.
        OwnTtlWait,
        /// Like `Timeout`, with a TTL that no neighbour has.
        OwnTtlTimeout,
        /// Several of the kinds above, side by side.
        Mixed,
        /// Is a process that awaits `run` and `shutdown`, and then exits.
        Exiting,
        /// Uses `run` in a service that shuts down just after the last arrival.
        Draining,
    }
}

list! {
    enum Load {
        /// Callers arrive about as fast as they can be served.
        Contended,
        Alone,
        /// All callers arrive at once.
        Burst,
        /// Callers arrive while another process holds everything for longer than its TTL.
        Blocked,
        /// Callers arrive several times as fast as they can be served.
        Overloaded,
        /// Workers call again and again, and are too many to be served within their limit.
        Workers,
        /// Like `Workers`, for minutes, with work that varies and takes many round trips.
        LongWorkers,
        /// Like `LongWorkers`, with work of equal length, so that several release at about the same time.
        EqualWorkers,
        /// Again and again, as many callers as fit arrive about a round trip apart, and have no time to wait.
        Fitting,
        /// More callers than fit arrive at once. Then one arrives in each round trip, which leaves most permits free.
        BurstThenSteady,
    }
}

impl Primitive {
    /// True for the semaphores with eight permits and equal callers.
    fn is_pool(self) -> bool {
        matches!(self, Primitive::EightPermits | Primitive::OnlyMany)
    }

    pub(super) fn is_semaphore(self) -> bool {
        matches!(self, Primitive::Permits | Primitive::ManyPermits | Primitive::HundredPermits) || self.is_pool()
    }
}

impl Load {
    pub(super) fn has_workers(self) -> bool {
        matches!(self, Load::Workers | Load::LongWorkers | Load::EqualWorkers)
    }
}

/// The times and sizes of a workload, which depend on the store's speed.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    pub(super) round_trip: Duration,
    pub(super) work: Duration,
    /// Roughly the time from one grant of a busy lock to the next.
    pub(super) turn: Duration,
    /// The limit of callers that have one.
    pub(super) limit: Duration,
    /// The mean time between arrivals under overload.
    pub(super) overload_gap: Duration,
}

impl StoreKind {
    fn pace(self) -> Pace {
        let ms = Duration::from_millis;
        if self == StoreKind::Test {
            Pace { round_trip: ms(10), work: ms(20), turn: ms(35), limit: ms(250), overload_gap: ms(6) }
        } else {
            Pace { round_trip: ms(40), work: ms(50), turn: ms(200), limit: ms(1000), overload_gap: ms(100) }
        }
    }

    /// Conditional writes conflict only between handles, so many handles are the default for `lock-cas`.
    fn handle_counts(self) -> [usize; 2] {
        if self == StoreKind::Test { [1, 3] } else { [12, 1] }
    }

    /// In how many lists a scenario may depart from the default. A call to `lock-cas` costs much more CPU time.
    fn max_departures(self) -> usize {
        match self {
            StoreKind::Test => 3,
            StoreKind::Cas => 2,
            StoreKind::CasPolled => 1,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Scenario {
    pub(super) store: StoreKind,
    pub(super) health: Health,
    pub(super) primitive: Primitive,
    pub(super) caller: Caller,
    pub(super) load: Load,
    pub(super) handles: usize,
}

impl Scenario {
    pub(super) fn pace(&self) -> Pace {
        let pace = self.store.pace();
        let work = Duration::from_secs(1);
        match self.load {
            Load::LongWorkers => Pace { work, turn: work, limit: work * 5, ..pace },
            Load::EqualWorkers => Pace { work, turn: work / 3, limit: work * 2, ..pace },
            Load::Fitting => Pace { work, limit: Duration::from_millis(1), ..pace },
            Load::BurstThenSteady => Pace { work: pace.round_trip * 5, limit: pace.round_trip * 150, ..pace },
            _ => pace,
        }
    }

    /// True if the store answers every call.
    pub(super) fn is_faultless(&self) -> bool {
        matches!(self.health, Health::Healthy | Health::Slow)
    }

    fn is_selected(&self) -> bool {
        // The large semaphore is expensive, so it runs only with the load that needs it.
        if self.primitive == Primitive::HundredPermits {
            let is_plain = self.store == StoreKind::Test && self.health == Health::Healthy;
            return is_plain && self.load == Load::BurstThenSteady && matches!(self.caller, Caller::Wait | Caller::Try);
        }
        if self.load == Load::BurstThenSteady {
            return false;
        }
        let is_near_default = self.departures() <= self.store.max_departures();
        let has_pool_load = matches!(self.load, Load::EqualWorkers | Load::Fitting);
        // Pools and their loads exist for the rules of semaphores, which assume a working store.
        if self.primitive.is_pool() {
            self.is_faultless() && self.caller == Caller::Wait && (has_pool_load || is_near_default)
        } else {
            is_near_default && !has_pool_load
        }
    }

    fn departures(&self) -> usize {
        usize::from(self.health != Health::ALL[0])
            + usize::from(self.primitive != Primitive::ALL[0])
            + usize::from(self.caller != Caller::ALL[0])
            + usize::from(self.load != Load::ALL[0])
            // This load counts twice, because it is expensive.
            + usize::from(self.load == Load::LongWorkers)
            + usize::from(self.handles != self.store.handle_counts()[0])
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scenario { store, health, primitive, caller, load, handles } = self;
        write!(f, "{store:?}/{health:?}/{primitive:?}/{caller:?}/{load:?}/{handles}")
    }
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let mut scenarios = Vec::new();
    for &store in StoreKind::ALL {
        for &health in Health::ALL {
            for &primitive in Primitive::ALL {
                for &caller in Caller::ALL {
                    for &load in Load::ALL {
                        for handles in store.handle_counts() {
                            scenarios.push(Scenario { store, health, primitive, caller, load, handles });
                        }
                    }
                }
            }
        }
    }
    scenarios.retain(Scenario::is_selected);
    scenarios
}
