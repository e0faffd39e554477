//! [`Requirement`]: a precondition of a case; [`Capabilities`]: the facts that decide it.

use lock_core::{Expiry, Fault, Faults, Guarantees, Offer, WaitStyle};

use crate::queue_traits::QueueTraits;

/// A precondition of a case: a promise of the store, or an ability of its deployments.
#[derive(Clone, Copy)]
pub(crate) enum Requirement {
    /// Leases carry fencing tokens.
    Tokens,
    /// Leases end by time.
    TimedExpiry,
    /// Every lease has its own TTL.
    TtlPerLease,
    /// Sessions carry the renewed leases.
    Sessions,
    /// The store has a queue.
    Queue,
    /// No session owns the entries of its queue: they have short leases, or are tickets.
    LeasedEntries,
    /// Its refusals say when a waiter is the obstacle. Such a store must also evict waiters.
    DescribesWaiters,
    /// The store has no queue.
    NoQueue,
    /// The order of tokens survives this fault, and the deployment can inflict it.
    TokensSurvive(Fault),
    /// The records survive this fault, and the deployment can inflict it.
    RecordsSurvive(Fault),
    /// The deployment can end sessions.
    EndsSessions,
    /// The store has a token raiser.
    TokenRaiser,
    /// Its releases can pass the lock to a waiter.
    LeasePasser,
    /// The store keeps a record for a quorum.
    RecordStore,
    /// The store keeps run records.
    RunStore,
    /// The store has this offer.
    Offers(Offer),
}

/// Facts about the store and its deployments, read once before the cases run.
#[derive(Clone, Copy)]
pub(crate) struct Capabilities {
    pub(crate) guarantees: Guarantees,
    pub(crate) faults: Faults,
    pub(crate) ends_sessions: bool,
    pub(crate) has_token_raiser: bool,
    pub(crate) has_lease_passer: bool,
    pub(crate) has_record_store: bool,
    pub(crate) has_run_store: bool,
    pub(crate) queue: QueueTraits,
    /// The cases run on tokio's paused clock.
    pub(crate) is_time_paused: bool,
}

impl Requirement {
    /// Why the store does not meet this requirement; `None` if it does.
    pub(crate) fn unmet(self, capabilities: &Capabilities) -> Option<String> {
        let guarantees = &capabilities.guarantees;
        let survives = |what: &str, survived: Faults, fault: Fault| {
            if !survived.contains(fault.into()) {
                Some(format!("{what} do not survive: {fault}"))
            } else {
                (!capabilities.faults.contains(fault.into())).then(|| format!("the deployment cannot inflict: {fault}"))
            }
        };
        let lacks = |has: bool, why: &str| (!has).then(|| why.to_owned());
        match self {
            Requirement::Tokens => lacks(guarantees.tokens_survive.is_some(), "no tokens"),
            Requirement::TimedExpiry => {
                lacks(guarantees.expiry != Some(Expiry::Connection), "leases do not end by time")
            }
            Requirement::TtlPerLease => lacks(matches!(guarantees.expiry, Some(Expiry::Ttl(_))), "no TTL per lease"),
            Requirement::Sessions => lacks(matches!(guarantees.expiry, Some(Expiry::Session(_))), "no sessions"),
            Requirement::Queue => lacks(guarantees.waiting == WaitStyle::Queued, "no queue"),
            Requirement::LeasedEntries => lacks(capabilities.queue.has_leased_entries, "no leased queue entries"),
            Requirement::DescribesWaiters => lacks(capabilities.queue.describes_waiters, "refusals name no waiter"),
            Requirement::NoQueue => lacks(guarantees.waiting != WaitStyle::Queued, "has a queue"),
            Requirement::TokensSurvive(fault) => match guarantees.tokens_survive {
                None => Some("no tokens".to_owned()),
                Some(survived) => survives("tokens", survived, fault),
            },
            Requirement::RecordsSurvive(fault) => survives("records", guarantees.records_survive, fault),
            Requirement::TokenRaiser => lacks(capabilities.has_token_raiser, "no token raiser"),
            Requirement::LeasePasser => lacks(capabilities.has_lease_passer, "passes no leases"),
            Requirement::RecordStore => lacks(capabilities.has_record_store, "no quorum record"),
            Requirement::RunStore => lacks(capabilities.has_run_store, "keeps no run records"),
            Requirement::Offers(offer) => {
                (!guarantees.offers.contains(offer.into())).then(|| format!("does not offer: {offer}"))
            }
            Requirement::EndsSessions => lacks(capabilities.ends_sessions, "the deployment cannot end sessions"),
        }
    }
}
