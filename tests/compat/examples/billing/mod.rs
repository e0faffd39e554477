//! Three replicas of a billing service, with account locks on etcd, data in PostgreSQL and a rate limit on Redis.
//!
//! Run with `cargo run --example billing --features etcd,postgres,redis,sqlx-pool`. It needs Linux, and starts temporary
//! servers, which must be installed. `replica.rs` is the service. `rehearsal.rs` starts it while Redis is down, pauses a
//! holder beyond its TTL, and checks the books.

#[cfg(target_os = "linux")]
mod rehearsal;
mod replica;

use std::env;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub(crate) fn main() -> Result {
    if let Ok(name) = env::var("BILLING_REPLICA") {
        return replica::run(&name);
    }
    #[cfg(target_os = "linux")]
    return rehearsal::run();
    #[cfg(not(target_os = "linux"))]
    Err("this example starts its servers only on Linux".into())
}
