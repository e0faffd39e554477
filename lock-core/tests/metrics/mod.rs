//! Metrics of leases, as Prometheus reads them.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod cost;
mod counts;
mod held;
mod page;
mod scraped;
mod waiters;

use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
