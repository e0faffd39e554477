//! `leasehold serve` on real stores: its routes, its load on the store, and its page in a browser.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail as tests do")]

mod access;
mod browser;
mod fixture;
mod http;
mod load;
mod page;
mod prometheus;
mod routes;
