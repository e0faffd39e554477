//! [`Request`]: a description of any acquiring call of the public API.

use lock_conformance::Random;
use lock_core::{Offer, Share};

use crate::app::Patience;
use crate::rules::Demand;
use crate::scenario::{Scenario, permit_of};
use crate::terms::Terms;

/// The names of a set, in the order in which it takes them.
pub(super) const NAMES: [&str; 3] = ["alpha", "beta", "gamma"];
pub(super) const NAME: &str = NAMES[0];
/// The size of the smallest semaphore.
const SEMAPHORE_SIZE: u32 = 4;

/// What a call acquires. Sets and jobs use this many of the [`NAMES`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Primitive {
    Lock,
    Read,
    Write,
    Permit,
    Permits { count: u32, size: u32 },
    All(usize),
    Any(usize),
    Leader,
    Job(usize),
}

impl Primitive {
    /// Several permits of the semaphore that [`Primitive::Permit`] uses.
    pub(super) const fn permits(count: u32) -> Primitive {
        Primitive::Permits { count, size: SEMAPHORE_SIZE }
    }

    /// One of each kind that the store offers.
    pub(super) fn offered(scenario: &Scenario, random: &mut Random) -> Vec<Primitive> {
        let names = random.one_of(&[2, 3]);
        let mut offered =
            vec![Primitive::Lock, Primitive::Read, Primitive::Write, Primitive::All(names), Primitive::Any(names)];
        if scenario.offers(Offer::Permits) {
            let size = scenario.semaphore_size.max(SEMAPHORE_SIZE);
            offered.extend([
                Primitive::Permit,
                Primitive::Permits { count: 2, size },
                Primitive::Permits { count: 3, size },
            ]);
        }
        if scenario.offers(Offer::Publish) {
            offered.push(Primitive::Leader);
        }
        if scenario.has_run_records() {
            offered.push(Primitive::Job(random.one_of(&[1, 2])));
        }
        offered
    }

    pub(super) fn names(self) -> &'static [&'static str] {
        match self {
            Primitive::All(count) | Primitive::Any(count) | Primitive::Job(count) => &NAMES[..count],
            _ => &NAMES[..1],
        }
    }

    pub(super) fn share(self) -> Share {
        match self {
            Primitive::Read => Share::Read,
            Primitive::Write => Share::Write,
            Primitive::Permit => permit_of(SEMAPHORE_SIZE),
            Primitive::Permits { size, .. } => permit_of(size),
            _ => Share::Lock,
        }
    }

    /// The share that conflicts with every holder of one of its names.
    pub(super) fn exclusive_share(self) -> Share {
        if self.is_semaphore() { permit_of(1) } else { Share::Lock }
    }

    pub(super) fn is_semaphore(self) -> bool {
        matches!(self, Primitive::Permit | Primitive::Permits { .. })
    }

    pub(super) fn demand(self) -> Demand {
        match self {
            Primitive::Permits { count, .. } => Demand::Permits(count),
            Primitive::All(_) => Demand::All,
            Primitive::Any(_) => Demand::Any,
            Primitive::Job(_) => Demand::Job,
            _ => Demand::One,
        }
    }

    /// The number of names or permits among which it chooses.
    pub(super) fn capacity(self) -> usize {
        if self.is_semaphore() { self.share().limit() as usize } else { self.names().len() }
    }

    /// The number of them that it needs.
    pub(super) fn leases(self) -> usize {
        match self {
            Primitive::Permits { count, .. } => count as usize,
            Primitive::All(count) | Primitive::Job(count) => count,
            _ => 1,
        }
    }
}

/// The method that is called, by its name on `Lock`. A primitive that lacks it uses the most similar one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Method {
    Acquire,
    Run,
    RunOwned,
    RunToCompletion,
    TryAcquire,
    RunOrSkip,
}

impl Method {
    pub(super) const WAITING: &[Method] =
        &[Method::Acquire, Method::Acquire, Method::Run, Method::RunOwned, Method::RunToCompletion];
    pub(super) const TRIES: &[Method] = &[Method::TryAcquire, Method::RunOrSkip];

    pub(super) fn is_try(self) -> bool {
        Method::TRIES.contains(&self)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) primitive: Primitive,
    pub(super) method: Method,
    /// It is never a timeout. A workload cancels the call instead.
    pub(super) patience: Patience,
    pub(super) terms: Terms,
}

impl Request {
    /// A patient `acquire` without options.
    pub(super) fn of(primitive: Primitive) -> Request {
        Request { primitive, method: Method::Acquire, patience: Patience::Unlimited, terms: Terms::default() }
    }

    /// Sets those of the options that its primitive has.
    pub(super) fn with_terms(self, mut terms: Terms) -> Request {
        if !matches!(self.primitive, Primitive::Lock | Primitive::All(_) | Primitive::Any(_)) {
            terms.is_fixed = false;
            terms.detects_abandonment = false;
        }
        Request { terms, ..self }
    }

    /// True for the forms of `lead`, which campaign again after a loss and outlast any outage.
    pub(super) fn is_standby(self) -> bool {
        self.primitive == Primitive::Leader && self.method != Method::Acquire && !self.method.is_try()
    }

    pub(super) fn writes_record(self) -> bool {
        self.terms.detects_abandonment || matches!(self.primitive, Primitive::Job(_))
    }
}
