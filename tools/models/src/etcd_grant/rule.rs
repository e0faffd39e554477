//! [`Rule`]: when a waiter takes itself to be the holder.

/// When a waiter takes itself to be the holder: the correct rule, and plausible but incorrect ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A serializable read can grant, and is repeated linearizably if it refuses. Validity counts from the session's
    /// last renewal. The key is read again if a renewal is in flight, or has seen a later revision than the grant.
    Sound,
    /// The predecessor's deletion is the grant.
    TrustsWatch,
    /// A serializable read can also refuse.
    TrustsRefusal,
    /// Validity counts from the moment that the read was sent.
    ValidFromRead,
    /// Only renewals that have finished are compared with the grant.
    IgnoresRenewalInFlight,
    /// Only a renewal in flight makes the waiter read again.
    IgnoresFinishedRenewal,
    /// Every read is linearizable, and its grant is never read again.
    TrustsLinearizableRead,
}

impl Rule {
    /// The rules under which two guards can be valid at once.
    pub const UNSAFE: [Rule; 5] = [
        Rule::TrustsWatch,
        Rule::ValidFromRead,
        Rule::IgnoresRenewalInFlight,
        Rule::IgnoresFinishedRenewal,
        Rule::TrustsLinearizableRead,
    ];
}
