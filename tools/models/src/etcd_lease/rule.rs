//! [`Rule`]: how a holder keeps its lock through an election.

/// How a holder keeps its lock through an election: the correct rule, and ones that leave out a part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A renewal that reads a later term than its lease's replaces the lease. It counts only if a second read, after
    /// the keepalive, still shows the lease's term. Once a lease was replaced, every grant and renewal must see the
    /// granted key on the current lease, and moves it there if necessary. Giving up a lease rejects the grants in
    /// flight. A release revokes all the leases.
    Sound,
    /// The lease is never replaced, and a renewal counts in any later term.
    KeepsLease,
    /// The term in the keepalive's header replaces the second read.
    TrustsKeepAliveTerm,
    /// A lease's term is the one in the reply to its grant, instead of the greatest one seen before.
    TrustsGrantTerm,
    /// Of two concurrent renewals' leases, the one with the later term wins, even if its ID is lower.
    IgnoresLeaseOrder,
    /// A renewal that keeps its lease lets a concurrent one replace it with a lease that was granted before.
    AcceptsPendingGrant,
    /// A move takes the key from any lease of the session, instead of only from an earlier one.
    MovesBackward,
    /// An upgrade applies even if the key has moved since it was sent.
    UpgradesMovedKey,
    /// The old lease is revoked as soon as its listed keys have moved.
    RevokesAfterMove,
    /// A grant accepts its key on an earlier lease.
    GrantLeavesKey,
    /// A renewal accepts a key on an earlier lease, where the move's list has missed it.
    RenewalLeavesKey,
    /// A renewal checks only the keys that were granted when it began.
    ListsClaimsFirst,
    /// A key that was found on an earlier lease is moved, but not read again.
    TrustsMove,
    /// A key is recognised by its lease and value, although a late request may have created it again.
    IgnoresCreateRevision,
    /// A release revokes only the current lease.
    ReleasesCurrentLease,
    /// A lease that was given up can be replaced by one that was requested before that.
    GivesUpToPendingGrant,
}

impl Rule {
    /// The incomplete rules under which two guards can be valid at once, even with one renewal at a time.
    pub const UNSAFE: [Rule; 10] = [
        Rule::TrustsKeepAliveTerm,
        Rule::TrustsGrantTerm,
        Rule::MovesBackward,
        Rule::UpgradesMovedKey,
        Rule::RevokesAfterMove,
        Rule::GrantLeavesKey,
        Rule::RenewalLeavesKey,
        Rule::ListsClaimsFirst,
        Rule::TrustsMove,
        Rule::IgnoresCreateRevision,
    ];
}
