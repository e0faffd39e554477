//! [`State`]: the cluster, the client, and the writes in flight between them.

use super::cluster::{Cluster, Key, LeaseId, MAX_LEASES, Origin, TTL, Term};

/// A state of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub(super) cluster: Cluster,
    /// The lease on which the client writes.
    pub(super) current: Lease,
    /// The ticks until the client's deadline for the session. A deadline that has passed is final.
    pub(super) valid_for: u8,
    pub(super) claim: Claim,
    pub(super) renewals: [Option<Renewal>; 2],
    /// For each lease, whether a request to create the key on it was sent.
    pub(super) sent_requests: [bool; MAX_LEASES],
    /// For each lease, whether a move to it may have been sent.
    pub(super) sent_moves: [bool; MAX_LEASES],
    pub(super) sent_upgrade: Option<Upgrade>,
}

/// What the client knows of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Lease {
    pub(super) id: LeaseId,
    /// The term in which its renewals count.
    pub(super) term: Term,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Upgrade {
    /// Stands for the mod revision that the upgrade compares, which a move changes.
    pub(super) from: LeaseId,
    pub(super) to: LeaseId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Claim {
    Requesting,
    /// A reply that shows its key at the head of the queue is on its way.
    Admitted,
    /// It has stored its token, but has no guard yet.
    Checking(Check),
    Holding,
    Released,
}

/// The next step in making sure that the key is on the wanted lease or a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Check {
    Read { wanted: LeaseId },
    Move { wanted: LeaseId, is_upgraded: bool },
    Passed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Renewal {
    /// The ticks that are left of the TTL since it began.
    pub(super) valid_for: u8,
    /// Whether it has listed the claims before this one was granted. Only an incorrect rule lists them that early.
    pub(super) misses_claim: bool,
    pub(super) fallback: Fallback,
    pub(super) step: Step,
}

/// What a renewal does instead of a move that it cannot make. Both can apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Fallback {
    /// It renews the current lease in any term.
    pub(super) keeps_lease: bool,
    /// It has renewed the earlier leases too, so the key may stay on them.
    pub(super) renews_earlier: bool,
}

/// The next step of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Step {
    /// The client receives the first read, and decides whether it needs a new lease.
    CompareTerms {
        read: Term,
    },
    /// etcd grants the new lease.
    Grant(Lease),
    /// The client receives that reply.
    Replace(Lease),
    KeepAlive(Lease),
    /// etcd answers the second read, which must not show a later term than the lease's.
    ConfirmTerm(Lease),
    /// The client lists the granted claims, whose keys must be on this lease or a later one.
    ListClaims(LeaseId),
    Check(Check),
}

impl State {
    /// A session that has just been opened.
    pub(super) fn opened() -> State {
        let mut cluster = Cluster::default();
        cluster.grant(0);
        State {
            cluster,
            current: Lease { id: 0, term: 0 },
            valid_for: TTL,
            claim: Claim::Requesting,
            renewals: [None; 2],
            sent_requests: [false; MAX_LEASES],
            sent_moves: [false; MAX_LEASES],
            sent_upgrade: None,
        }
    }

    /// A session whose claim was granted at once, and has no request in flight.
    pub(super) fn holding() -> State {
        let mut state = State::opened();
        state.cluster.key = Some(Key { lease: 0, origin: Origin::Granted });
        state.claim = Claim::Holding;
        state
    }

    pub(super) fn has_moved(&self) -> bool {
        self.current.id > 0
    }

    pub(super) fn has_token(&self) -> bool {
        matches!(self.claim, Claim::Checking(_) | Claim::Holding)
    }

    pub(super) fn has_valid_guard(&self) -> bool {
        self.claim == Claim::Holding && self.valid_for > 0
    }

    /// True if the key has kept all others out since the grant.
    pub(super) fn has_granted_key(&self) -> bool {
        self.cluster.key.is_some_and(|key| key.origin != Origin::Requested)
    }

    pub(super) fn tick(&mut self) {
        self.cluster.tick();
        self.valid_for = self.valid_for.saturating_sub(1);
        for renewal in self.renewals.iter_mut().flatten() {
            renewal.valid_for = renewal.valid_for.saturating_sub(1);
        }
    }
}
