//! Counts the instructions of an acquire and a release in the memory store, and fails if there are too many.
//!
//! Run it with `cargo run --release --package cycle-cost`. It needs valgrind. Load does not affect the count.

mod yielding;

use std::process::{Command, ExitCode};

use lock_core::{Locks, MemoryStore};
use tokio::task::JoinSet;

use crate::yielding::Yielding;

/// Tasks that each use their own name.
struct Case {
    tasks: u64,
    /// A measured count plus a tenth.
    max_instructions: u64,
}

const CASES: [Case; 2] = [Case { tasks: 1, max_instructions: 12_800 }, Case { tasks: 64, max_instructions: 19_400 }];

/// The cycles of all tasks together.
const CYCLES: u64 = 6_400;

fn main() -> ExitCode {
    let arguments =
        std::env::args().skip(1).map(|argument| argument.parse().expect("usage: cycle-cost [TASKS CYCLES]"));
    if let [tasks, cycles] = arguments.collect::<Vec<u64>>()[..] {
        run(tasks, cycles);
        return ExitCode::SUCCESS;
    }
    if cfg!(debug_assertions) {
        eprintln!("an unoptimised build says nothing about the cost; add --release");
        return ExitCode::FAILURE;
    }
    let mut code = ExitCode::SUCCESS;
    for Case { tasks, max_instructions } in CASES {
        // The difference between two counts leaves out the start of the process.
        let instructions = (least_instructions(tasks, 2 * CYCLES) - least_instructions(tasks, CYCLES)) / CYCLES;
        println!(
            "{tasks} at a time: an acquire and a release take {instructions} instructions; {max_instructions} are accepted"
        );
        assert!(instructions > 100, "the counted process ran no cycles");
        if instructions > max_instructions {
            code = ExitCode::FAILURE;
        }
    }
    code
}

fn run(tasks: u64, cycles: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let locks = if tasks == 1 { Locks::new(MemoryStore::new()) } else { Locks::new(Yielding(MemoryStore::new())) };
    runtime.block_on(async {
        let mut running = JoinSet::new();
        for number in 0..tasks {
            let lock = locks.lock(number.to_string());
            running.spawn(async move {
                for _ in 0..cycles / tasks {
                    let guard = lock.acquire().await.expect("the lock is free");
                    guard.release().await.expect("the lock was held");
                }
            });
            // Staggered, so that requests overlap with releases.
            tokio::task::yield_now().await;
        }
        running.join_all().await;
    });
}

/// The background thread can only add instructions, so the lowest of several counts is the best one.
fn least_instructions(tasks: u64, cycles: u64) -> u64 {
    (0..3).map(|_| instructions(tasks, cycles)).min().expect("three runs")
}

fn instructions(tasks: u64, cycles: u64) -> u64 {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(std::env::current_exe().expect("this program has a path"))
        .args([tasks.to_string(), cycles.to_string()])
        .output()
        .expect("valgrind is missing; ./test.sh --install --full installs it");
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "valgrind failed:\n{report}");
    let collected = report.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse().ok());
    collected.unwrap_or_else(|| panic!("valgrind gave no count:\n{report}"))
}
