//! Counts the instructions of an acquire and a release in the memory store, and fails if there are too many.
//!
//! Run it with `cargo run --release --package cycle-cost`. It needs valgrind. Load does not affect the count.

use std::process::{Command, ExitCode};

use lock_core::{Locks, MemoryStore};

/// The count of an optimised build of 0.1.2, plus a tenth.
const MAX_INSTRUCTIONS: u64 = 8_700;
const CYCLES: u64 = 10_000;

fn main() -> ExitCode {
    if let Some(cycles) = std::env::args().nth(1) {
        run(cycles.parse().expect("the argument is a number of cycles"));
        return ExitCode::SUCCESS;
    }
    if cfg!(debug_assertions) {
        eprintln!("an unoptimised build says nothing about the cost; add --release");
        return ExitCode::FAILURE;
    }
    // The difference between two counts leaves out the start of the process.
    let instructions = (least_instructions(2 * CYCLES) - least_instructions(CYCLES)) / CYCLES;
    println!("an acquire and a release take {instructions} instructions; {MAX_INSTRUCTIONS} are accepted");
    assert!(instructions > 100, "the counted process ran no cycles");
    if instructions <= MAX_INSTRUCTIONS { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(cycles: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let lock = Locks::new(MemoryStore::new()).lock("a");
    runtime.block_on(async {
        for _ in 0..cycles {
            let guard = lock.acquire().await.expect("the lock is free");
            guard.release().await.expect("the lock was held");
        }
    });
}

/// The background thread can only add instructions, so the lowest of several counts is the best one.
fn least_instructions(cycles: u64) -> u64 {
    (0..3).map(|_| instructions(cycles)).min().expect("three runs")
}

fn instructions(cycles: u64) -> u64 {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(std::env::current_exe().expect("this program has a path"))
        .arg(cycles.to_string())
        .output()
        .expect("valgrind is missing; ./test.sh --install --full installs it");
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "valgrind failed:\n{report}");
    let collected = report.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse().ok());
    collected.unwrap_or_else(|| panic!("valgrind gave no count:\n{report}"))
}
