//! An application on rustls with ring.

#[path = "../common/rustls_ping.rs"]
mod rustls_ping;

fn main() -> host::Result {
    host::run(async |address| rustls_ping::ping(&address, "Ring"))
}
