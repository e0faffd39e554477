//! The allocations of an uncontended lock. `benches/cycle` counts its instructions.

use lock_core::*;
use tokio::runtime::Runtime;

/// An acquire and a release in the memory store: the claim, its session, and two boxes for each of the two calls.
const MAX_ALLOCATIONS: u64 = 6;

/// Acquires and releases one lock in the memory store, again and again.
struct Cycles {
    runtime: Runtime,
    lock: Lock,
}

impl Cycles {
    fn new() -> Cycles {
        // Until there is a subscriber, `tracing` gives each span to a logger, if any crate of the workspace has
        // turned that on.
        let _ = tracing::subscriber::set_global_default(tracing::subscriber::NoSubscriber::default());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let cycles = Cycles { runtime, lock: Locks::new(MemoryStore::new()).lock("a") };
        // Exclude one-time initialization from the cost.
        cycles.run(100);
        cycles
    }

    fn run(&self, count: u64) {
        self.runtime.block_on(async {
            for _ in 0..count {
                self.lock.acquire().await.expect("it is free").release().await.expect("it was held");
            }
        });
    }
}

#[test]
fn uncontended_lock_needs_six_allocations() {
    const COUNT: u64 = 1_000;
    let cycles = Cycles::new();
    let allocations = allocation_counter::measure(|| cycles.run(COUNT)).count_total / COUNT;
    assert!(
        allocations <= MAX_ALLOCATIONS,
        "an acquire and a release make {allocations} allocations; {MAX_ALLOCATIONS} are accepted"
    );
}
