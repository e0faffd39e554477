//! The overhead of metrics.

use lock_core::{Locks, MemoryStore};
use metrics_exporter_prometheus::PrometheusBuilder;

/// Allocations of an acquire and a release.
fn allocations() -> u64 {
    const COUNT: u64 = 1_000;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let locks = Locks::new(MemoryStore::new());
    let cycles = |count| {
        runtime.block_on(async {
            for _ in 0..count {
                locks.lock("a").class("cost").acquire().await.unwrap().release().await.unwrap();
            }
        });
    };
    // Exclude one-time initialization for the process and the class.
    cycles(100);
    allocation_counter::measure(|| cycles(COUNT)).count_total / COUNT
}

#[test]
fn metrics_add_no_allocations() {
    let recorder = PrometheusBuilder::new().build_recorder();
    assert_eq!(metrics::with_local_recorder(&recorder, allocations), allocations());
    assert!(recorder.handle().render().contains("class=\"cost\""), "no metrics were recorded");
}
