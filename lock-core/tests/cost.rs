//! The cost of an uncontended lock. The tests use counts instead of times, so that load does not affect them.

use std::process::Command;

use lock_core::*;
use tokio::runtime::Runtime;

/// An acquire and a release in the memory store: the claim, its session, and the two calls.
const MAX_ALLOCATIONS: u64 = 4;
/// The same in instructions of an unoptimised test build with all features, plus a tenth for other machines.
const MAX_INSTRUCTIONS: u64 = 48_000;

/// Set for the process whose instructions are counted: the number of cycles that it runs.
const CYCLES_VARIABLE: &str = "LEASEHOLD_TEST_CYCLES";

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
fn uncontended_lock_needs_four_allocations() {
    const COUNT: u64 = 1_000;
    let cycles = Cycles::new();
    let allocations = allocation_counter::measure(|| cycles.run(COUNT)).count_total / COUNT;
    assert!(
        allocations <= MAX_ALLOCATIONS,
        "an acquire and a release make {allocations} allocations; {MAX_ALLOCATIONS} are accepted"
    );
}

#[test]
#[ignore = "full tier"]
fn uncontended_lock_needs_few_instructions() {
    if let Ok(count) = std::env::var(CYCLES_VARIABLE) {
        return Cycles::new().run(count.parse().unwrap());
    }
    const COUNT: u64 = 3_000;
    // Background startup can only add instructions, so take the minimum.
    let least = |cycles| (0..3).map(|_| instructions_of(cycles)).min().expect("three runs");
    let instructions = (least(2 * COUNT) - least(COUNT)) / COUNT;
    println!("{instructions} instructions");
    assert!(instructions > 1_000, "the counted process ran no cycles");
    assert!(
        instructions <= MAX_INSTRUCTIONS,
        "an acquire and a release take {instructions} instructions; {MAX_INSTRUCTIONS} are accepted"
    );
}

/// Counts the instructions of a process that runs this many cycles. Subtracting two counts leaves only the cycles.
fn instructions_of(cycles: u64) -> u64 {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(std::env::current_exe().expect("this program has a path"))
        .args(["--include-ignored", "--exact", "uncontended_lock_needs_few_instructions", "--test-threads=1"])
        .env(CYCLES_VARIABLE, cycles.to_string())
        .output()
        .expect("valgrind counts instructions; ./test.sh --install installs it");
    let report = String::from_utf8_lossy(&output.stderr);
    let collected = report.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse().ok());
    collected.filter(|_| output.status.success()).unwrap_or_else(|| panic!("valgrind gave no count:\n{report}"))
}
