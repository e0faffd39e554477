//! The test program for real stores.

use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use libtest_mimic::{Arguments, Failed, Trial};
use lock_conformance::{Factory, StallMonitor};
use lock_core::kit::locked;
use lock_core::{Expiry, Guarantees};
use tokio::runtime::{Builder, Runtime};

use crate::batch::Batch;
use crate::canary::Canary;
use crate::failure::{self, Class};
use crate::seeds::{self, Seeds};
use crate::simulation::{Outcome, Plan};
use crate::stores::RealStore;
use crate::verdict::Tolerance;

/// A seed mostly sleeps, so this many run at once, each on its own thread.
const CONCURRENT_SEEDS: u64 = 16;
/// The shortest overload of the machine that makes a missed time bound inconclusive.
const MIN_STALL: Duration = Duration::from_millis(250);
const MAX_ATTEMPTS: u32 = 5;

/// Runs the workloads on each store in real time, as one named test per store. Return its result from `main`.
///
/// It runs 16 seeds at once, each on its own deployment with up to ten handles, which takes about half a minute.
/// The seeds are fixed, and are printed. `--include-ignored` draws fresh ones instead, and `LEASEHOLD_SCHEDULES=N` draws
/// N. The other arguments of `cargo test` work too.
///
/// The store must give fencing tokens, and its leases must outlast a connection. A seed that misses a time bound while
/// the machine or server stalls prints a line that starts with `INCONCLUSIVE`, and is repeated. Order within a
/// process counts as such a bound, because a waiter that is not polled in time loses its turn. No other failure is
/// repeated.
pub fn run_each(stores: impl IntoIterator<Item = (&'static str, Arc<dyn Factory>)>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(1);
    let seeds = if arguments.include_ignored { Seeds::Fresh(CONCURRENT_SEEDS) } else { Seeds::Fixed(CONCURRENT_SEEDS) };
    let mut trials = Vec::new();
    for (name, factory) in stores {
        trials.push(Trial::test(format!("{name}::seeds_keep_the_rules"), move || run_batch(name, &*factory, seeds)));
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn run_batch(name: &str, factory: &dyn Factory, default: Seeds) -> Result<(), Failed> {
    let runtime = runtime();
    let idle = runtime.block_on(RealStore::deploy(factory))?;
    let guarantees = guarantees_of(&idle, factory)?;
    let canary = Canary::default();
    let seeds = seeds::selected(default, Some(guarantees));
    // Before they run, because a seed that hangs reports nothing.
    println!("seeds on {name}: {seeds:?}");
    let seeds = Mutex::new(seeds);
    let next_seed = || locked(&seeds).pop();
    let batch = Mutex::new(Batch::default());
    let run_seeds = || -> Result<(), Failed> {
        while let Some(seed) = next_seed() {
            let outcome = run_until_conclusive(name, factory, guarantees, &canary, seed)?;
            locked(&batch).add(&outcome);
        }
        Ok(())
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..CONCURRENT_SEEDS).map(|_| scope.spawn(run_seeds)).collect();
        runtime.block_on(canary.run(idle.inspector.clone(), || threads.iter().all(|thread| thread.is_finished())));
        threads.into_iter().try_for_each(|thread| thread.join().unwrap())
    })?;
    // A client may need its runtime when it is dropped.
    runtime.block_on(async { drop(idle) });
    if let Some(failure) = failure::take_from_other_threads() {
        return Err(format!("a background thread panicked at {}: {}", failure.location, failure.message).into());
    }
    locked(&batch).conclude(Tolerance::None)
}

/// One thread runs all processes of a seed, so that the rules see their steps in a true order.
fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Returns the store's guarantees, with the shortest TTL that the factory allows.
fn guarantees_of(store: &RealStore, factory: &dyn Factory) -> Result<Guarantees, Failed> {
    let guarantees = store.inspector.guarantees();
    if guarantees.tokens_survive.is_none() || guarantees.expiry == Some(Expiry::Connection) {
        return Err("the simulator needs a store with fencing tokens, whose leases outlast a connection".into());
    }
    let shortest = guarantees.limits.shortest_ttl.unwrap_or_default().max(factory.ttl());
    Ok(guarantees.limits(guarantees.limits.shortest_ttl(shortest)))
}

fn run_until_conclusive(
    name: &str,
    factory: &dyn Factory,
    guarantees: Guarantees,
    canary: &Canary,
    seed: u64,
) -> Result<Outcome, Failed> {
    let mut attempt = 1;
    loop {
        let runtime = runtime();
        let store = runtime.block_on(RealStore::deploy(factory))?;
        let started = Instant::now();
        let monitor = StallMonitor::start();
        let traces_calls = true;
        let outcome = Plan::choose(seed, Some(guarantees)).run(&runtime, Some(store), traces_calls);
        let has_stalled = monitor.longest() >= MIN_STALL || canary.has_stalled_since(started);
        let Some(failure) = &outcome.failure else { return Ok(outcome) };
        if failure.class != Class::Timing || !has_stalled || attempt == MAX_ATTEMPTS {
            return Ok(outcome);
        }
        eprintln!("INCONCLUSIVE {name} seed {seed}: {}; the machine or the server stalled", failure.message);
        attempt += 1;
    }
}
