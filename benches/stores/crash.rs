//! How long a waiter needs to take over from a holder that is killed.

use std::time::{Duration, Instant};

use crate::contender::Reason;
use crate::field::Field;
use crate::store::LEASEHOLD;
use crate::turns::{Outcome, Turn};

/// When each holder is killed, in TTLs after its grant. They are spread over the interval between two renewals.
const KILLED_AT: [f64; 3] = [0.4, 0.5, 0.6];

pub(crate) fn run(field: &mut Field) -> Outcome {
    (LEASEHOLD, take_over(field))
}

/// Runs one takeover per entry of `KILLED_AT`, concurrently on separate names.
fn take_over(field: &mut Field) -> Result<Vec<Turn>, Reason> {
    let ttl = field.deployment.ttl;
    let mut pairs = Vec::new();
    for (number, killed_at) in KILLED_AT.into_iter().enumerate() {
        let command = format!("hold 1 crash-{number}");
        let (mut holder, mut waiter) = (field.start(LEASEHOLD, ttl)?, field.start(LEASEHOLD, ttl)?);
        holder.tell(&command)?;
        let due = holder.answer("held", Duration::ZERO)?.at + ttl.mul_f64(killed_at);
        waiter.tell(&command)?;
        pairs.push((due, holder, waiter));
    }
    let mut waiters = Vec::new();
    for (due, holder, waiter) in pairs {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        waiters.push((holder.kill(), waiter));
    }
    let turns = waiters.iter_mut().map(|(killed, waiter)| {
        let waited = waiter.answer("held", ttl * 3)?.at.checked_duration_since(*killed);
        Ok(Turn::from([("ttls", waited.ok_or("the holder lost its lock before it was killed")?.div_duration_f64(ttl))]))
    });
    turns.collect()
}
