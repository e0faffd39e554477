//! Runs scenarios in paused time, and prints what each kind of caller got.
//!
//! `scripts/compare-releases.py` builds this program against two versions and judges the difference, so it may use only
//! the public API. `docs/internals/testing.md` shows how to run it.
//!
//! - `comparison list` prints the names of the scenarios.
//! - `comparison run` reads lines of `NAME SEED`, and prints a line of JSON for each.
//! - `comparison trace` also prints each call to standard error.
//!
//! `locks/` and `jobs/` describe the scenarios and their measures.
//!
//! # Repeatability
//!
//! Scenarios run on one thread, in paused time, with seeded arrivals, latency and jitter. Comparing a commit with
//! itself requires exactly equal results: `scripts/compare-releases.py HEAD HEAD`.
//!
//! A harmless change can still shift who wins a race. A lock scenario that looks worse is therefore run with four more
//! seeds, and is reported only if the same measure is worse in all five. The printed values are the medians.
//!
//! # Limits
//!
//! - The scenarios must compile with both versions, so they cannot use API that is newer than the last release.
//! - A fault that needs a rare interleaving does not show in all five seeds. The simulator searches for those.
//! - On `TestStore`, reads take no time and are not counted.
//! - It does not cover real servers, the command, the blocking API, fences, moves, quorums, logs or CPU time, nor two
//!   versions on one store.

mod jobs;
mod locks;
mod report;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, io, panic, thread};

use leasehold::testing::Random;
use tokio::task::LocalSet;

use crate::report::Report;

/// Counts the panics of the current scenario, including those in the library's own tasks.
static PANICS: AtomicU64 = AtomicU64::new(0);

enum Scenario {
    Locks(locks::Scenario),
    Job(jobs::History),
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut scenarios = BTreeMap::new();
    for scenario in locks::scenarios() {
        scenarios.insert(scenario.to_string(), Scenario::Locks(scenario));
    }
    for history in jobs::histories() {
        scenarios.insert(history.to_string(), Scenario::Job(history));
    }

    let is_tracing = match env::args().nth(1).as_deref() {
        Some("list") => {
            for name in scenarios.keys() {
                println!("{name}");
            }
            return Ok(());
        }
        Some("run") => false,
        Some("trace") => true,
        _ => return Err("usage: comparison list|run|trace".into()),
    };

    let print_panic = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        print_panic(info);
    }));
    for line in io::stdin().lines() {
        let line = line?;
        let (name, seed) = line.split_once(' ').ok_or_else(|| format!("expected NAME SEED, but got {line}"))?;
        let scenario = scenarios.get(name).ok_or_else(|| format!("{name} is not in `comparison list`"))?;
        // Mixing in the name gives each scenario different arrival times.
        let seed = name.bytes().fold(seed.parse()?, |hash: u64, byte| Random::new(hash ^ u64::from(byte)).next_u64());
        let report = run_isolated(scenario, seed);
        if is_tracing {
            eprintln!("{}", report.trace.join("\n"));
        }
        println!("{}", serde_json::to_string(&report.measures)?);
    }
    Ok(())
}

/// Uses a new thread, so that neither a panic nor thread-local state reaches the next scenario.
fn run_isolated(scenario: &Scenario, seed: u64) -> Report {
    let mut report = thread::scope(|scope| scope.spawn(|| run(scenario, seed)).join()).unwrap_or_default();
    report.count("All", "panics", PANICS.swap(0, Ordering::Relaxed));
    report
}

fn run(scenario: &Scenario, seed: u64) -> Report {
    // The library has its own generator, so that its draws cannot change the workload.
    Random::new(!seed).supply(|| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().start_paused(true).build().expect("the runtime starts");
        match scenario {
            Scenario::Locks(scenario) => LocalSet::new().block_on(&runtime, locks::run(*scenario, seed)),
            Scenario::Job(history) => LocalSet::new().block_on(&runtime, jobs::run(history)),
        }
    })
}
