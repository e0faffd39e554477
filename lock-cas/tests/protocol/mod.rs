//! The queue, the error policy, expiry and the server probes, on an in-memory backend.

mod delays;
mod distance;
mod embedded;
mod errors;
mod expiry;
mod handover;
mod listing;
mod overload;
mod probe;
mod queue;
mod stored_date;

use std::time::Duration;

use lock_conformance::steps::name;
use lock_core::{Attempt, Claim, Contention, LockStore};

const LONG: Duration = Duration::from_secs(600);

fn claim() -> Claim {
    Claim::new(name("job"), LONG)
}

async fn refusal(store: &dyn LockStore, claim: &Claim) -> Contention {
    match store.request(claim).await.unwrap() {
        Attempt::Held(held) => held,
        Attempt::Granted(lease) => panic!("expected a refusal, and got {lease:?}"),
    }
}
