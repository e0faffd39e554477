//! Benchmarks of every store beside its bare client and other lock libraries.
//!
//! `scripts/compare.sh` runs this and generates `docs/reference/performance.md`,
//! which describes the method. Every client runs in worker processes, with the protocol of `benches/stores/worker.rs`.
//! No figure is asserted.
//!
//! To add a store, add an entry to `STORES` in `store.rs` and `idle.rs`, a function that starts it in `deployment.rs`,
//! and its bare client in `clients/`.

mod clients;
mod command;
mod contender;
mod cpu;
mod crash;
mod cycle;
mod delay;
mod deployment;
mod features;
mod field;
mod fleet;
mod held;
mod host;
mod idle;
mod options;
mod overload;
mod results;
mod store;
mod turns;
mod window;
mod worker;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::{Barrier, Mutex, PoisonError};

use self::field::{Field, ROUND_TRIP};
use self::options::{Options, Subject};
use self::results::Results;
use self::store::{Part, Store};
use self::turns::Schedule;
use self::worker::Result;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match arguments.split_first() {
        Some((first, rest)) if first == "worker" => deployment::runtime().block_on(clients::work(rest)),
        // `cargo test` runs benchmarks too, without this flag.
        _ if !arguments.iter().any(|argument| argument == "--bench") => Ok(()),
        _ => Options::parse(&arguments).map_err(Into::into).and_then(|options| measure(&options)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn measure(options: &Options) -> Result<()> {
    let schedule = Schedule::start(options.is_trial, options.time_limit);
    let mut results = Results::new(options.data.clone(), schedule);
    if options.subject == Subject::Features {
        return measure_features(options, schedule, results);
    }
    if options.subject == Subject::IdleCosts {
        measure_idle_costs(options, &mut results)?;
        return Ok(results.finish()?);
    }
    for &store in &options.stores {
        if let Err(reason) = isolated(|| measure_store(store, options, schedule, &mut results)) {
            results.add_failure(store, None, &reason)?;
        }
    }
    if options.parts.contains(&Part::Crash) {
        measure_takeovers(options, schedule, &mut results);
    }
    Ok(results.finish()?)
}

/// Turns a panic into an error. The test kit panics if a server fails, and that must not cost the other figures.
fn isolated(step: impl FnOnce() -> Result<()>) -> std::result::Result<(), String> {
    let ended = catch_unwind(AssertUnwindSafe(step));
    ended.unwrap_or_else(|_| Err("its server or the benchmark panicked".into())).map_err(|error| error.to_string())
}

fn measure_store(store: &'static Store, options: &Options, schedule: Schedule, results: &mut Results) -> Result<()> {
    let parts: Vec<_> =
        store.parts.iter().filter(|part| **part != Part::Crash && options.parts.contains(part)).collect();
    if parts.is_empty() {
        return Ok(());
    }
    schedule.check_time()?;
    let mut speeds = vec![host::read_speed()];
    let mut field = Field::new(store, options, schedule);
    field.delay(ROUND_TRIP)?;
    for &part in parts {
        if let Err(reason) = isolated(|| measure_part(&mut field, part, results)) {
            results.add_failure(store, Some(part), &reason)?;
        }
        speeds.push(host::read_speed());
    }
    Ok(results.add_host_speeds(store, &speeds)?)
}

fn measure_part(field: &mut Field, part: Part, results: &mut Results) -> Result<()> {
    let mut report = |field: &Field, processes, outcomes| results.add(field, part, processes, outcomes);
    let outcomes = match part {
        Part::Fleet => return Ok(fleet::run(field, report)?),
        Part::Serial => cycle::run(field, 1),
        Part::Names => cycle::run(field, cycle::MANY_TASKS),
        Part::Command => vec![command::run(field)],
        Part::Overload => overload::run(field),
        Part::Held => vec![held::run(field)],
        Part::Crash => unreachable!("takeovers are measured last"),
    };
    Ok(report(field, None, outcomes)?)
}

fn measure_features(options: &Options, schedule: Schedule, mut results: Results) -> Result<()> {
    for &store in &options.stores {
        let measured = isolated(|| {
            schedule.check_time()?;
            features::run(&mut Field::new(store, options, schedule), &mut results)
        });
        if let Err(reason) = measured {
            results.add_failure(store, None, &reason)?;
        }
    }
    Ok(results.finish()?)
}

/// Idle processes use little CPU, so several stores are measured at once.
fn measure_idle_costs(options: &Options, results: &mut Results) -> Result<()> {
    const STORES_AT_ONCE: usize = 6;
    let is_trial = options.is_trial;
    for stores in options.stores.chunks(STORES_AT_ONCE) {
        let runs: Vec<_> = stores.iter().map(|&store| std::thread::spawn(move || idle::run(store, is_trial))).collect();
        let outcomes: Vec<_> = runs.into_iter().map(|run| run.join()).collect();
        for (store, outcome) in stores.iter().zip(outcomes) {
            match outcome {
                Ok(Ok(costs)) => results.add_idle(store, costs)?,
                Ok(Err(reason)) => results.add_failure(store, None, &reason)?,
                Err(_) => results.add_failure(store, None, "its server or the benchmark panicked")?,
            }
        }
    }
    Ok(())
}

/// A takeover only waits for a lease to expire, so all stores are measured at once, on new servers.
fn measure_takeovers(options: &Options, schedule: Schedule, results: &mut Results) {
    let stores: Vec<_> = options.stores.iter().filter(|store| store.parts.contains(&Part::Crash)).collect();
    // A server that is still starting would take CPU from the others' takeovers.
    let started = Barrier::new(stores.len());
    let results = Mutex::new(results);
    let results = || results.lock().unwrap_or_else(PoisonError::into_inner);
    let measure = |store: &'static Store| {
        let field = catch_unwind(AssertUnwindSafe(|| Field::new(store, options, schedule)));
        started.wait();
        let measured = isolated(|| {
            let mut field = field.map_err(|_| "its server did not start")?;
            let outcome = crash::run(&mut field);
            Ok(results().add(&field, Part::Crash, None, vec![outcome])?)
        });
        if let Err(reason) = measured {
            // `finish` saves again, and reports a file that cannot be written.
            drop(results().add_failure(store, Some(Part::Crash), &reason));
        }
    };
    std::thread::scope(|scope| stores.iter().for_each(|store| drop(scope.spawn(|| measure(store)))));
}
