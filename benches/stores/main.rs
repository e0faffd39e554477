//! Benchmarks of every store beside its bare client and other lock libraries.
//!
//! `scripts/compare.sh` runs this and generates `docs/reference/performance.md`, which describes the method. Every
//! client runs in worker processes, with the protocol of `benches/peers/README.md`. No figure is asserted.
//!
//! To add a store, add an entry to `STORES` in `store.rs`, a function that starts it in `deployment.rs`, and its bare
//! client in `clients/`.

mod clients;
mod contender;
mod crash;
mod cycle;
mod delay;
mod deployment;
mod field;
mod fleet;
mod held;
mod options;
mod results;
mod store;
mod turns;
mod window;
mod worker;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use self::field::Field;
use self::options::Options;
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
    for store in &options.stores {
        // The test kit panics if a server does not start. That must not cost the other stores their figures.
        let measured = catch_unwind(AssertUnwindSafe(|| measure_store(store, options, schedule, &mut results)));
        if let Err(error) = measured.unwrap_or_else(|_| Err("its server or the benchmark panicked".into())) {
            results.add_failure(store, &error.to_string())?;
        }
    }
    Ok(results.finish()?)
}

fn measure_store(store: &'static Store, options: &Options, schedule: Schedule, results: &mut Results) -> Result<()> {
    schedule.check_time()?;
    let mut field = Field::new(store, options, schedule);
    for &part in store.parts.iter().filter(|part| options.parts.contains(part)) {
        schedule.check_time()?;
        let mut report = |field: &Field, setting, outcomes| results.add(field, part, setting, outcomes);
        let outcomes = match part {
            Part::Fleet => {
                fleet::run(&mut field, report)?;
                continue;
            }
            Part::Serial => cycle::run(&mut field, 1),
            Part::Names => cycle::run(&mut field, 64),
            Part::Crash => vec![crash::run(&mut field)],
            Part::Held => vec![held::run(&mut field)],
        };
        report(&field, None, outcomes)?;
    }
    Ok(())
}
