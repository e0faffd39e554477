//! [`Term`]: the stored form of a time limit.

use serde::{Deserialize, Serialize};

/// How long an entry, a call or a priority request lasts.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Term {
    /// A random value that each renewal replaces.
    pub(crate) beat: u64,
    pub(crate) ttl_ms: u64,
    /// An upper bound on its end, in milliseconds on the server's clock.
    pub(crate) ends_at: Option<u64>,
}
