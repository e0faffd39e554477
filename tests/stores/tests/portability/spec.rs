//! What the documentation promises, without a store, a clock or any of the library's code.

use std::collections::BTreeMap;

/// How a name is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Exclusive,
    Read,
    /// One permit of this many. Semaphores have their own namespace.
    Permit(u32),
}

impl Mode {
    pub(crate) fn is_permit(self) -> bool {
        matches!(self, Mode::Permit(_))
    }

    fn limit(self) -> usize {
        match self {
            Mode::Exclusive => 1,
            Mode::Read => usize::MAX,
            Mode::Permit(permits) => permits as usize,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Lease {
    pub(crate) name: String,
    pub(crate) mode: Mode,
    /// `None` after a release that leaves the name blocked.
    pub(crate) holder: Option<u128>,
    pub(crate) value: Option<String>,
    /// It has a minimum hold time.
    pub(crate) lingers: bool,
    /// It is fixed, or has a maximum hold time.
    pub(crate) expires: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Spec {
    pub(crate) leases: Vec<Lease>,
    /// The token of the last exclusive lease of each name.
    tokens: BTreeMap<String, u64>,
    /// Whether the last run of each job and period succeeded.
    pub(crate) runs: BTreeMap<(String, &'static str), bool>,
}

impl Spec {
    pub(crate) fn on(&self, name: &str, is_permit: bool) -> impl Iterator<Item = &Lease> {
        self.leases.iter().filter(move |lease| lease.name == name && lease.mode.is_permit() == is_permit)
    }

    /// A name never has more holders than the smallest of their limits.
    pub(crate) fn admits(&self, name: &str, mode: Mode) -> bool {
        let others = || self.on(name, mode.is_permit());
        others().count() < others().map(|lease| lease.mode.limit()).fold(mode.limit(), usize::min)
    }

    /// Notes the token of an exclusive lease, and returns true if it is greater than all before it.
    pub(crate) fn token_rises(&mut self, name: &str, token: u64) -> bool {
        self.tokens.insert(name.to_owned(), token) < Some(token)
    }

    pub(crate) fn of(&mut self, holder: u128) -> &mut Lease {
        self.leases.iter_mut().find(|lease| lease.holder == Some(holder)).unwrap()
    }

    pub(crate) fn release(&mut self, holder: u128) {
        self.of(holder).holder = None;
        self.leases.retain(|lease| lease.holder.is_some() || lease.lingers);
    }

    /// More time passes than any hold or fixed TTL lasts. Only renewed leases remain.
    pub(crate) fn pass_time(&mut self) {
        self.leases.retain(|lease| lease.holder.is_some() && !lease.expires);
        self.leases.iter_mut().for_each(|lease| lease.lingers = false);
    }

    pub(crate) fn skips(&self, name: &str, period: &'static str, retries: bool) -> bool {
        self.runs.get(&(name.to_owned(), period)).is_some_and(|succeeded| *succeeded || !retries)
    }
}
