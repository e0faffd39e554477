//! [`Verb`]: the kind of a store call.

/// The kind of a store call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Request,
    Renew,
    Release,
    Convert,
    Publish,
    Inspect,
    List,
    Break,
    NewRealm,
    Runs,
    Diagnose,
}

impl Verb {
    /// Number of verbs.
    #[cfg(feature = "metrics")]
    pub(super) const COUNT: usize = Verb::Diagnose as usize + 1;

    /// The verb in the text of an error.
    pub(crate) fn doing(self) -> &'static str {
        match self {
            Verb::Request => "acquiring a lock",
            Verb::Renew => "renewing",
            Verb::Release => "releasing",
            Verb::Convert => "converting a lease",
            Verb::Publish => "publishing a value",
            Verb::Inspect => "inspecting",
            Verb::List => "listing",
            Verb::Break => "breaking",
            Verb::NewRealm => "starting a new realm",
            Verb::Runs => "accessing run records",
            Verb::Diagnose => "diagnosing",
        }
    }

    /// The verb as a label.
    #[cfg(feature = "metrics")]
    pub(super) fn label(self) -> &'static str {
        match self {
            Verb::Request => "request",
            Verb::Renew => "renew",
            Verb::Release => "release",
            Verb::Convert => "convert",
            Verb::Publish => "publish",
            Verb::Inspect => "inspect",
            Verb::List => "list",
            Verb::Break => "break",
            Verb::NewRealm => "new_realm",
            Verb::Runs => "runs",
            Verb::Diagnose => "diagnose",
        }
    }
}
