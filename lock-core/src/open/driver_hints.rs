//! [`DriverHints`]: what the core must know of a store before it is open.

/// What the core must know of a store before it is open. Start from the default, and set the fields that differ.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct DriverHints {
    /// The text before the colon in the store's realms, which also labels its metrics. `None` means the first scheme.
    pub realm_kind: Option<&'static str>,
    /// True if `open_existing` accepts a store that has never been used, and reports the realm `KIND:unused`, as
    /// `CasStore::open_lazy` does. A move then checks that realm, because an unused old store would exclude nobody.
    pub opens_lazily: bool,
    /// The parts of a URL that select a set of locks, as a message names them. The default is "address and prefix".
    pub selected_by: &'static str,
    /// True, the default, if a URL names its server by host and port. The error after a timeout says to check them.
    pub has_host_and_port: bool,
    /// The parameter that turns on verified TLS, such as `tls=true`. It is suggested for a scheme with an added `s`.
    pub tls_parameter: Option<&'static str>,
}

impl DriverHints {
    pub(super) const DEFAULT: DriverHints = DriverHints {
        realm_kind: None,
        opens_lazily: false,
        selected_by: "address and prefix",
        has_host_and_port: true,
        tls_parameter: None,
    };
}

impl Default for DriverHints {
    fn default() -> DriverHints {
        DriverHints::DEFAULT
    }
}
