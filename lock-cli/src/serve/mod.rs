//! The read-only HTTP server of `leasehold serve`. The command scans the store, and all requests share the result.
//!
//! | file | contents |
//! |---|---|
//! | `scan` | [`Scan`]: what was read from the store |
//! | `monitor` | [`Monitor`]: the latest scan, and whether anybody wants another |
//! | `json`, `metrics` | a scan as JSON, and in Prometheus's text format |
//! | `access` | [`Access`]: the checks of the `Host` header and the token |
//! | `routes`, `listener` | from a request to a response; connections and their limits |
//! | `assets/` | the page |

mod access;
mod json;
mod listener;
mod metrics;
mod monitor;
mod routes;
mod scan;

pub(crate) use self::access::Access;
pub(crate) use self::listener::listen;
pub(crate) use self::monitor::Monitor;
pub(crate) use self::scan::{FirstSeen, HeldName, Job, Scan};
