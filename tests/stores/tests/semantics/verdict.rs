//! [`Verdict`]: what a scenario has found.

/// The outcome of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No double hold.
    Safe,
    /// A double hold; the write of the earlier holder is refused by the fence.
    Fenced,
    /// A double hold; the write of the earlier holder is accepted.
    Broken,
    /// Refused, or reported lost.
    Refused,
    /// The unknown outcome is returned, and cleaned up.
    Unknown,
}

impl Verdict {
    pub(crate) fn letter(self) -> &'static str {
        match self {
            Verdict::Safe => "S",
            Verdict::Fenced => "F",
            Verdict::Broken => "**X**",
            Verdict::Refused => "R",
            Verdict::Unknown => "U",
        }
    }
}
