//! The read-only HTTP server of `leasehold serve`. The command scans the store, and all requests share the result.
//!
//! | file | contents |
//! |---|---|
//! | `scan` | [`Scan`]: what was read from the store |
//! | `queues`, `records` | which queues a scan reads; its jobs and abandonment marks |
//! | `name` | a name without its secrets, and searches in it |
//! | `monitor` | [`Monitor`]: the latest scan, and whether anybody wants another |
//! | `json`, `metrics` | a scan as JSON, and in Prometheus's text format |
//! | `access`, `token` | [`Access`]: the checks of the `Host` header and the token |
//! | `probe` | the requests that need no token, and answer only yes or no |
//! | `routes`, `listener` | from a request to a response; connections and their limits |
//! | `assets/` | the page |

mod access;
mod json;
mod listener;
mod metrics;
mod monitor;
mod name;
mod probe;
mod queues;
mod records;
mod routes;
mod scan;
mod token;

pub(crate) use self::access::Access;
pub(crate) use self::listener::listen;
pub(crate) use self::monitor::Monitor;
pub(crate) use self::queues::QueueReader;
pub(crate) use self::records::{Job, RecordReader};
pub(crate) use self::scan::{FirstSeen, HeldName, Scan};
