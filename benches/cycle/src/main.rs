//! Counts the instructions of an acquire and a release in the memory store, and of a step of work under a set of locks.
//! Fails if there are too many.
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

const USAGE: &str = "usage: cycle-cost [cycles TASKS COUNT | steps NAMES COUNT]";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [workload, size, count] = &arguments[..] {
        let size = size.parse().expect(USAGE);
        let count = count.parse().expect(USAGE);
        match workload.as_str() {
            "cycles" => run_cycles(size, count),
            "steps" => run_steps(size, count),
            _ => panic!("{USAGE}"),
        }
        return ExitCode::SUCCESS;
    }
    if cfg!(debug_assertions) {
        eprintln!("an unoptimised build says nothing about the cost; add --release");
        return ExitCode::FAILURE;
    }
    let mut code = ExitCode::SUCCESS;
    for Case { tasks, max_instructions } in CASES {
        let instructions = instructions_of_one("cycles", tasks);
        println!(
            "{tasks} at a time: an acquire and a release take {instructions} instructions; {max_instructions} are accepted"
        );
        if instructions > max_instructions {
            code = ExitCode::FAILURE;
        }
    }
    let few = instructions_of_one("steps", 3);
    let many = instructions_of_one("steps", 300);
    println!("a step of work takes {few} instructions under 3 names, and {many} under 300; twice as many are accepted");
    if many > 2 * few {
        code = ExitCode::FAILURE;
    }
    code
}

fn run_cycles(tasks: u64, cycles: u64) {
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

/// Makes half of the steps under `run`, and half under `while_held`.
fn run_steps(names: u64, steps: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let all = Locks::new(MemoryStore::new()).all((0..names).map(|number| number.to_string()));
    let work = async || {
        for _ in 0..steps / 2 {
            tokio::task::yield_now().await;
        }
    };
    runtime.block_on(async {
        all.run(async |_| work().await).await.expect("the locks are free");
        let guard = all.acquire().await.expect("the locks are free");
        guard.while_held(work()).await.expect("the locks are held");
        guard.release().await.expect("the locks were held");
    });
}

fn instructions_of_one(workload: &str, size: u64) -> u64 {
    // The background thread can only add instructions, so the lowest of several counts is the best one.
    let least = |count| (0..3).map(|_| instructions(workload, size, count)).min().expect("three runs");
    // The difference between two counts leaves out the start of the process.
    let instructions = (least(2 * CYCLES) - least(CYCLES)) / CYCLES;
    assert!(instructions > 100, "the counted process ran no {workload}");
    instructions
}

fn instructions(workload: &str, size: u64, count: u64) -> u64 {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(std::env::current_exe().expect("this program has a path"))
        .args([workload, &size.to_string(), &count.to_string()])
        .output()
        .expect("valgrind is missing; ./test.sh --install --full installs it");
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "valgrind failed:\n{report}");
    let collected = report.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse().ok());
    collected.unwrap_or_else(|| panic!("valgrind gave no count:\n{report}"))
}
