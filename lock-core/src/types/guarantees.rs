//! [`Guarantees`]: the promises of a store as configured, as a value that code and configuration
//! can compare.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::duration_text::format_duration;
use super::fault::{Fault, Faults};
use super::lease_limits::LeaseLimits;
use super::lease_needs::LeaseNeeds;
use super::offer::{Offer, Offers};

/// How a lease that is not renewed ends, and whose clock decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Expiry {
    /// Each lease has its own TTL.
    Ttl(ClockKind),
    /// Leases belong to a session and end with it.
    Session(ClockKind),
    /// A lease belongs to a connection, and ends when the store sees that connection close.
    Connection,
}

/// The clock that decides that a lease has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ClockKind {
    /// A clock that never steps; it may stop while the machine is suspended.
    Monotonic,
    /// A clock that never steps and counts suspended time.
    BootTime,
    /// The time of day, which can be set.
    Wall,
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, clock) = match self {
            Expiry::Ttl(clock) => ("TTL", clock),
            Expiry::Session(clock) => ("session", clock),
            Expiry::Connection => return f.pad("connection"),
        };
        f.pad(&format!("{what}, {clock} clock"))
    }
}

impl fmt::Display for ClockKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            ClockKind::Monotonic => "monotonic",
            ClockKind::BootTime => "boot-time",
            ClockKind::Wall => "wall",
        })
    }
}

/// How waiters learn that a lock may be free. The order is from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum WaitStyle {
    /// Waiters poll the store. Waiters of one process are served in order.
    Polled,
    /// The store notifies them. Waiters of one process are served in order.
    Notified,
    /// They wait in the store's own queue: first come, first served, across processes.
    Queued,
}

impl fmt::Display for WaitStyle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            WaitStyle::Polled => "polled",
            WaitStyle::Notified => "notified",
            WaitStyle::Queued => "queued",
        })
    }
}

/// The guarantees of a store as it is configured.
///
/// On every store, lease validity depends on time. Stores differ in the faults that their lock records and
/// tokens survive. One set of guarantees is "at least" another if it contains it; see
/// [`shortfalls`](Guarantees::shortfalls).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Guarantees {
    /// Faults that the record of a held lock survives. A fault that is missing here can lead to two
    /// holders.
    pub records_survive: Faults,
    /// Faults that the order of fencing tokens survives; `None` if leases carry no tokens. A fault
    /// that is missing here can make a fence admit an old holder, or refuse a new one.
    pub tokens_survive: Option<Faults>,
    /// How a lease ends; `None` requires nothing.
    pub expiry: Option<Expiry>,
    /// How waiters learn that a lock may be free.
    pub waiting: WaitStyle,
    /// Features that the store supports beyond exclusive locks.
    #[serde(default)]
    pub offers: Offers,
    /// True if the store keeps the run records that a [`Job`](crate::Job) needs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_records: bool,
    /// The lease times that the store can keep. They are checked for each request. To require a time at connect,
    /// use [`leases`](Guarantees::leases).
    #[serde(default, skip_serializing_if = "LeaseLimits::is_none")]
    pub limits: LeaseLimits,
    /// True if an upgrade is refused while another claim waits in the store's queue.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upgrade_yields: bool,
    /// True if [`HeldBy`](crate::HeldBy) always has `held_for` and `remaining` for a holder of this library.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holder_times: bool,
    /// True if only numbers are accepted as lock names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub numeric_names: bool,
    /// Requirements on leases. It is used only in a requirement; a store leaves it unset.
    #[serde(default, skip_serializing_if = "LeaseNeeds::is_none")]
    pub leases: LeaseNeeds,
}

impl Guarantees {
    /// Only mutual exclusion in the absence of faults.
    pub const NONE: Guarantees = Guarantees {
        records_survive: Faults::NONE,
        tokens_survive: None,
        expiry: None,
        waiting: WaitStyle::Polled,
        offers: Offers::NONE,
        run_records: false,
        limits: LeaseLimits::NONE,
        upgrade_yields: false,
        holder_times: false,
        numeric_names: false,
        leases: LeaseNeeds::NONE,
    };

    /// What a correctness lock requires: tokens that survive a crash, a power loss and a failover. A store
    /// without failover meets the last condition trivially; one with asynchronous or unknown failover does
    /// not.
    pub const FOR_CORRECTNESS: Guarantees =
        Guarantees::NONE.tokens_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]));

    /// Returns the guarantees of a consensus store with this many voters, session-based leases and a wait
    /// queue, such as etcd or ZooKeeper. With three or more voters it survives the loss of a minority. Its
    /// tokens are positions in the queue, so an upgrade cannot overtake a waiter.
    pub fn of_consensus(voters: usize) -> Guarantees {
        let mut records = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]);
        if voters >= 3 {
            records = records | Fault::MinorityLoss.into();
        }
        let tokens = records | Faults::of(&[Fault::ClockStep, Fault::Pause]);
        Guarantees::NONE
            .records_survive(records)
            .tokens_survive(tokens)
            .expiry(Expiry::Session(ClockKind::Monotonic))
            .waiting(WaitStyle::Queued)
            .upgrade_yields(true)
    }

    /// Sets the faults that lock records survive.
    #[must_use]
    pub const fn records_survive(mut self, faults: Faults) -> Self {
        self.records_survive = faults;
        self
    }

    /// Sets the faults that the order of fencing tokens survives.
    #[must_use]
    pub const fn tokens_survive(mut self, faults: Faults) -> Self {
        self.tokens_survive = Some(faults);
        self
    }

    /// Sets how leases end.
    #[must_use]
    pub const fn expiry(mut self, expiry: Expiry) -> Self {
        self.expiry = Some(expiry);
        self
    }

    /// Sets how waiters are woken.
    #[must_use]
    pub const fn waiting(mut self, waiting: WaitStyle) -> Self {
        self.waiting = waiting;
        self
    }

    /// Sets the supported features.
    #[must_use]
    pub const fn offers(mut self, offers: Offers) -> Self {
        self.offers = offers;
        self
    }

    /// Sets whether run records are kept.
    #[must_use]
    pub const fn run_records(mut self, are_kept: bool) -> Self {
        self.run_records = are_kept;
        self
    }

    /// Sets the limits on lease times.
    #[must_use]
    pub const fn limits(mut self, limits: LeaseLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Sets whether an upgrade is refused while another claim waits.
    #[must_use]
    pub const fn upgrade_yields(mut self, yields: bool) -> Self {
        self.upgrade_yields = yields;
        self
    }

    /// Sets whether the times of a holder are always reported.
    #[must_use]
    pub const fn holder_times(mut self, are_reported: bool) -> Self {
        self.holder_times = are_reported;
        self
    }

    /// Sets whether only numbers are accepted as lock names.
    #[must_use]
    pub const fn numeric_names(mut self, are_required: bool) -> Self {
        self.numeric_names = are_required;
        self
    }

    /// Sets the requirements on leases.
    #[must_use]
    pub const fn leases(mut self, needs: LeaseNeeds) -> Self {
        self.leases = needs;
        self
    }

    /// Returns the requirements in `least` that these guarantees do not meet.
    pub fn shortfalls(&self, least: &Guarantees) -> Vec<Shortfall> {
        let mut missing = Vec::new();
        let records = least.records_survive - self.records_survive;
        if !records.is_empty() {
            missing.push(Shortfall::Records(records));
        }
        match (least.tokens_survive, self.tokens_survive) {
            (None, _) => {}
            (Some(_), None) => missing.push(Shortfall::NoTokens),
            (Some(asked), Some(kept)) if !kept.contains(asked) => missing.push(Shortfall::Tokens(asked - kept)),
            (Some(_), Some(_)) => {}
        }
        if least.expiry.is_some() && least.expiry != self.expiry {
            missing.extend(least.expiry.map(Shortfall::Expiry));
        }
        if self.waiting < least.waiting {
            missing.push(Shortfall::Waiting(least.waiting));
        }
        let needs = &least.leases;
        let implied = |is_needed: bool, offer: Offer| if is_needed { offer.into() } else { Offers::NONE };
        let linger = implied(needs.longest_hold.is_some() || needs.exact_hold, Offer::Linger);
        let offers = (least.offers | linger | implied(needs.upgrade_before_waiters, Offer::Upgrade)) - self.offers;
        if !offers.is_empty() {
            missing.push(Shortfall::Offers(offers));
        }
        if least.run_records && !self.run_records {
            missing.push(Shortfall::RunRecords);
        }
        missing.extend(self.lease_shortfalls(needs));
        missing
    }

    fn lease_shortfalls(&self, needs: &LeaseNeeds) -> impl Iterator<Item = Shortfall> {
        let limits = &self.limits;
        let below = |limit: Option<Duration>, needed: Option<Duration>| limit.filter(|limit| needed > Some(*limit));
        let raised = limits.shortest_ttl.filter(|limit| needs.shortest_ttl.is_some_and(|needed| needed < *limit));
        let ends_with_process = limits.ends_with_process || self.expiry == Some(Expiry::Connection);
        let upgrade_yields = self.upgrade_yields && self.offers.contains(Offer::Upgrade.into());
        [
            raised.map(Shortfall::ShortestTtl),
            below(limits.longest_ttl, needs.longest_ttl).map(Shortfall::LongestTtl),
            below(limits.longest_hold, needs.longest_hold).map(Shortfall::LongestHold),
            (needs.exact_hold && limits.stretches_hold).then_some(Shortfall::StretchesHold),
            (needs.outlives_process && ends_with_process).then_some(Shortfall::EndsWithProcess),
            (needs.individual_ttl && !matches!(self.expiry, Some(Expiry::Ttl(_)))).then_some(Shortfall::IndividualTtl),
            (needs.upgrade_before_waiters && upgrade_yields).then_some(Shortfall::UpgradeYields),
            (needs.holder_times && !self.holder_times).then_some(Shortfall::HolderTimes),
            (needs.any_name && self.numeric_names).then_some(Shortfall::NumericNames),
        ]
        .into_iter()
        .flatten()
    }
}

/// One requirement that a store does not meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shortfall {
    /// The record of a held lock does not survive these faults.
    Records(Faults),
    /// Its leases carry no fencing token.
    NoTokens,
    /// The order of its tokens does not survive these faults.
    Tokens(Faults),
    /// A lease does not end in this way.
    Expiry(Expiry),
    /// Waiters are not served in this way.
    Waiting(WaitStyle),
    /// The store does not support these features.
    Offers(Offers),
    /// The store keeps no run records.
    RunRecords,
    /// The store raises shorter TTLs to this one.
    ShortestTtl(Duration),
    /// The store keeps no TTL above this one.
    LongestTtl(Duration),
    /// The store keeps no minimum hold above this one.
    LongestHold(Duration),
    /// A minimum hold can last longer than asked.
    StretchesHold,
    /// A lease ends when its process exits.
    EndsWithProcess,
    /// Leases have no TTL of their own.
    IndividualTtl,
    /// An upgrade is refused while another claim waits.
    UpgradeYields,
    /// The times of a holder are not always reported.
    HolderTimes,
    /// Only numbers are accepted as lock names.
    NumericNames,
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Shortfall::Records(faults) => write!(f, "its record of who holds a lock does not survive: {faults}"),
            Shortfall::NoTokens => f.write_str("it gives no fencing tokens"),
            Shortfall::Tokens(faults) => write!(f, "its fencing tokens do not survive: {faults}"),
            Shortfall::Expiry(expiry) => write!(f, "its leases do not end by {expiry}"),
            Shortfall::Waiting(waiting) => write!(f, "its waiters are not {waiting}"),
            Shortfall::Offers(offers) => write!(f, "it does not offer: {offers}"),
            Shortfall::RunRecords => f.write_str("it keeps no run records, which a job needs to run once per period"),
            Shortfall::ShortestTtl(ttl) => write!(f, "its shortest TTL is {}", format_duration(*ttl)),
            Shortfall::LongestTtl(ttl) => write!(f, "its longest TTL is {}", format_duration(*ttl)),
            Shortfall::LongestHold(hold) => write!(f, "its longest minimum hold is {}", format_duration(*hold)),
            Shortfall::StretchesHold => f.write_str("a minimum hold can last longer than asked"),
            Shortfall::EndsWithProcess => f.write_str("its leases end when their process exits"),
            Shortfall::IndividualTtl => f.write_str(
                "its leases belong to a session or connection, so no other process can extend or resume one",
            ),
            Shortfall::UpgradeYields => f.write_str("it refuses an upgrade while a writer waits"),
            Shortfall::HolderTimes => f.write_str("it does not always report a holder's age and remaining time"),
            Shortfall::NumericNames => f.write_str("it accepts only numbers as lock names"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CRASH: Faults = Faults::of(&[Fault::Crash]);

    #[test]
    fn at_least_means_contains() {
        let store = Guarantees::NONE.tokens_survive(CRASH | Fault::PowerLoss.into()).waiting(WaitStyle::Notified);
        assert_eq!(store.shortfalls(&Guarantees::NONE), []);
        assert_eq!(store.shortfalls(&Guarantees::NONE.tokens_survive(CRASH).waiting(WaitStyle::Polled)), []);
        assert_eq!(
            store.shortfalls(&Guarantees::FOR_CORRECTNESS.waiting(WaitStyle::Queued)),
            [Shortfall::Tokens(Fault::FailOver.into()), Shortfall::Waiting(WaitStyle::Queued)]
        );
    }

    #[test]
    fn volatile_tokens_differ_from_no_tokens() {
        let asked = Guarantees::NONE.tokens_survive(Faults::NONE);
        assert_eq!(asked.shortfalls(&asked), []);
        assert_eq!(Guarantees::NONE.shortfalls(&asked), [Shortfall::NoTokens]);
    }

    #[test]
    fn a_shortfall_names_the_missing_faults() {
        let words = Shortfall::Tokens(Faults::of(&[Fault::FailOver, Fault::Crash])).to_string();
        assert_eq!(words, "its fencing tokens do not survive: crash, fail-over");
    }

    #[test]
    fn an_offer_that_is_missing_is_named() {
        let asked = Guarantees::NONE.offers(Offers::of(&[Offer::Read, Offer::Permits]));
        assert_eq!(asked.shortfalls(&asked), []);
        let missing = Guarantees::NONE.offers(Offer::Read.into()).shortfalls(&asked);
        assert_eq!(missing, [Shortfall::Offers(Offer::Permits.into())]);
        assert_eq!(missing[0].to_string(), "it does not offer: permits");
    }

    #[test]
    fn faults_are_a_list_of_words_in_configuration() {
        let text = serde_json::to_string(&Faults::of(&[Fault::Crash, Fault::PowerLoss])).unwrap();
        assert_eq!(text, r#"["crash","power-loss"]"#);
        assert_eq!(serde_json::from_str::<Faults>(&text).unwrap(), CRASH | Fault::PowerLoss.into());
    }
}
