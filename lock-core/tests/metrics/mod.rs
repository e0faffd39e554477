//! Metrics of leases, as Prometheus reads them.

mod cost;
mod counts;
mod held;
mod page;
mod recorders;
mod scraped;
mod waiters;

use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
