//! The blocking API: each thread computes for longer than the TTL and keeps its lease.
//!
//! Run with `cargo run --example threads --features blocking`. To exclude threads on other machines too, pass
//! a URL, such as `redis://localhost` with `--features blocking,redis`.

use std::thread;
use std::time::{Duration, Instant};

use leasehold::locking::Validity;
use leasehold::{Result, blocking};

const TTL: Duration = Duration::from_secs(2);

/// Computes for longer than the TTL, and checks the lease between steps.
fn compute(lease: &Validity) -> Result<u64> {
    let (started, mut sum) = (Instant::now(), 0_u64);
    while started.elapsed() < 2 * TTL {
        lease.check()?; // fails if the store was unavailable for too long
        sum = (0..100_000).fold(sum, |sum, next| sum.rotate_left(5) ^ next);
    }
    Ok(sum)
}

pub(crate) fn main() -> Result<()> {
    let locks = blocking::connect(std::env::args().nth(1).unwrap_or("memory:".to_owned()))?;
    let worked = thread::scope(|scope| {
        let workers = ["Ada", "Ben"].map(|name| {
            let lock = locks.lock("computer").ttl(TTL);
            scope.spawn(move || {
                let guard = lock.acquire()?; // blocks until the lock is acquired
                let sum = guard.while_held(compute)??;
                println!("{name} held the lock for two TTLs, and computed {sum}.");
                guard.release() // Ok: it was held until now
            })
        });
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    });
    locks.shutdown(Duration::from_secs(10))?;
    worked
}
