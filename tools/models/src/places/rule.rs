//! [`Rule`]: how seats are assigned.

/// How seats are assigned: the correct rule, and plausible but incorrect ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A majority of all members decides who founds the quorum, and a majority of the founders decides who joins. Each
    /// decision has two phases, and the first finds any earlier decision. A seat belongs to a data identity and is
    /// never reassigned.
    Sound,
    /// Any majority decides who joins, even if it includes newcomers.
    NewcomersDecide,
    /// A single founder can admit a member.
    OneDecides,
    /// A join is written to a majority of the founders without the first phase.
    JoinsUnasked,
    /// A member that lost its data gets its old seat back.
    PlacesAreGivenAgain,
    /// The formation is written to a majority without the first phase.
    FormsUnasked,
    /// An accepted formation is ignored, since it may not have been decided.
    FormsAnew,
}

impl Rule {
    /// The incorrect rules for joining.
    pub const WRONG_OF_JOINING: [Rule; 4] =
        [Rule::NewcomersDecide, Rule::OneDecides, Rule::JoinsUnasked, Rule::PlacesAreGivenAgain];
    /// The incorrect rules for formation.
    pub const WRONG_OF_FORMING: [Rule; 2] = [Rule::FormsUnasked, Rule::FormsAnew];
}
