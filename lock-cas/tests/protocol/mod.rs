//! The queue, the error policy, expiry and the server probes, on an in-memory backend.

mod delays;
mod diagnosis;
mod distance;
mod errors;
mod expiry;
mod following;
mod forgetting;
mod handover;
mod listing;
mod overload;
mod probe;
mod pruner;
mod pruning;
mod queue;
mod refusals;
mod semaphores;
mod stored_date;
mod stored_records;

use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::Random;
use lock_conformance::steps::name;
use lock_core::{Attempt, Claim, Clock, Contention, LockStore};

use crate::memory::Memory;

const LONG: Duration = Duration::from_secs(600);

/// Runs a test in paused time, with the same jitter in every run.
fn seeded<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    Random::new(0).supply(|| runtime.block_on(test))
}

/// Opens a store with the default settings, at this distance from the server.
async fn open_at(memory: &Memory, round_trip: Duration, is_notified: bool) -> CasStore<Memory> {
    let mut config = CasConfig::new("test");
    config.is_notified = is_notified;
    CasStore::open(memory.at_distance(round_trip), config, &Clock::system()).await.unwrap()
}

fn claim() -> Claim {
    Claim::new(name("job"), LONG)
}

async fn refusal(store: &dyn LockStore, claim: &Claim) -> Contention {
    match store.request(claim).await.unwrap() {
        Attempt::Held(held) => held,
        Attempt::Granted(lease) => panic!("expected a refusal, and got {lease:?}"),
    }
}
