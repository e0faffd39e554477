//! [`Rule`]: how tokens are chosen.

/// How tokens are chosen: the correct rule, and plausible but incorrect ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Every grant that changes the holder increments the member's counter. The token is the
    /// greatest count of a granting majority. A member where this holder still has the lock, with a
    /// count that is not greater, raises it to the token and acknowledges. The token is given out
    /// after a majority acknowledged.
    Sound,
    /// The greatest count of a granting majority is issued immediately.
    NoSecondPhase,
    /// A member raises its counter without checking the holder.
    AnyHolderIsRaised,
    /// A member also acknowledges if its count is greater than the token.
    GreaterCountsAcknowledge,
    /// Only the lease's token is raised, and not the counter.
    LeaseIsRaisedAlone,
    /// The counter is kept with the lease, and ends with it.
    CounterEndsWithTheLease,
    /// A single acknowledgement is enough.
    OneAcknowledges,
}

impl Rule {
    /// The incorrect rules.
    pub const WRONG: [Rule; 6] = [
        Rule::NoSecondPhase,
        Rule::AnyHolderIsRaised,
        Rule::GreaterCountsAcknowledge,
        Rule::LeaseIsRaisedAlone,
        Rule::CounterEndsWithTheLease,
        Rule::OneAcknowledges,
    ];
}
