//! An application on rustls with its default provider, which enables no TLS feature of leasehold.

#[path = "../common/rustls_ping.rs"]
mod rustls_ping;

fn main() -> host::Result {
    host::run(async |address| rustls_ping::ping(&address, "AwsLcRs"))
}
