//! `leasehold serve` on real stores: its routes, its load on the store, and its page in a browser.

mod access;
mod browser;
mod fixture;
mod http;
mod load;
mod page;
mod prometheus;
mod routes;
