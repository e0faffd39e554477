//! `leasehold serve` on real stores: its routes, its load on the store, and its page in a browser.

mod access;
mod alerts;
mod browser;
mod first_connection;
mod fixture;
mod health;
mod http;
mod load;
mod page;
mod page_banners;
mod page_input;
mod page_text;
mod page_updates;
mod probes;
mod prometheus;
mod routes;
