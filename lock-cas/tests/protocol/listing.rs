//! The cost of a listing.

use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::{Claim, LockStore};

use crate::memory::Memory;
use crate::protocol::LONG;

#[tokio::test(start_paused = true)]
async fn listing_reads_each_record_at_most_once() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let short = Duration::from_secs(5);
    for (text, ttl) in [("held", LONG), ("held/1", LONG), ("expired", short), ("expired/1", short)] {
        grant(&store, &Claim::new(name(text), ttl)).await;
    }
    tokio::time::sleep(2 * short).await;
    for (lists_bodies, reads) in [(false, 4), (true, 0)] {
        let observer = memory.open().await.unwrap();
        memory.state().lists_bodies = lists_bodies;
        memory.state().reads = 0;
        let listing = observer.list_all(LONG).await.unwrap();
        let held: Vec<_> = listing.locks.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(held, ["held", "held/1"]);
        assert_eq!(memory.state().reads, reads);
    }
}
