//! The fences for HTTP services and object stores.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[cfg(feature = "http")]
mod http;
#[cfg(feature = "http")]
mod layers;
#[cfg(feature = "object-store")]
mod object_store;
#[cfg(feature = "http")]
mod uploads;
