//! The test program for simulated stores, on which a seed repeats exactly.

use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};
use std::{io, iter, thread};

use libtest_mimic::{Arguments, Failed, Trial};
use lock_conformance::Random;
use tokio::runtime::Runtime;

use crate::batch::{Batch, MIN_SEEDS_FOR_COVERAGE};
use crate::failure::check_that_no_miss_hides_a_violation;
use crate::rules::check_that_gate_is_outwaited_once;
use crate::seeds::{self, Seeds};
use crate::simulation::{Outcome, Plan};
use crate::verdict::{Tolerance, check_that_only_rare_misses_are_tolerated};

/// They must reach every rare path, and take less than a minute of one CPU in a debug build.
const FIXED_SEEDS: u64 = MIN_SEEDS_FOR_COVERAGE;
/// They must reach the rare paths of the races. Only fresh seeds are enough to find a fault.
const FIXED_RACES: u64 = 300;
/// The first tier runs only this many of the fixed seeds.
const FIRST_SEEDS: usize = 200;
const FULL_TIER_TIME: Duration = Duration::from_secs(300);
/// One seed in this many is also run twice.
const REPLAY_INTERVAL: usize = 50;
/// A seed that takes longer than this in real time is reported, because it may never end.
const SLOW_SEED_TIME: Duration = Duration::from_secs(30);

type NewRuntime = fn() -> io::Result<Runtime>;

/// Runs the simulated stores. The caller supplies the paused runtime, because a dependency on tokio's `test-util`
/// feature would reach the command in a build of the workspace.
pub fn run_in_paused_time(runtime: NewRuntime) -> ExitCode {
    let ordinary = Search { choose: choose_ordinary, runtime };
    let races = Search { choose: Plan::choose_race, runtime };
    let seeds = || seeds::selected(Seeds::Fixed(FIXED_SEEDS), None).into_iter();
    let race_seeds = || seeds::selected_races(FIXED_RACES).into_iter();
    let trials = vec![
        Trial::test("seeds_keep_the_rules", move || ordinary.run(seeds(), Tolerance::None)),
        Trial::test("first_seeds_keep_the_rules", move || ordinary.run(seeds().take(FIRST_SEEDS), Tolerance::None)),
        Trial::test("seed_repeats_exactly", move || ordinary.replay(seeds().step_by(REPLAY_INTERVAL))),
        Trial::test("races_are_safe", move || races.run(race_seeds(), Tolerance::None)),
        Trial::test("race_repeats_exactly", move || races.replay(race_seeds().step_by(REPLAY_INTERVAL))),
        Trial::test("dead_holder_of_a_gate_is_outwaited_once", move || check_that_gate_is_outwaited_once(&runtime()?)),
        Trial::test("no_miss_hides_a_violation", move || check_that_no_miss_hides_a_violation(&runtime()?)),
        Trial::test("release_tolerates_only_rare_misses", check_that_only_rare_misses_are_tolerated),
        // These run side by side, so each has half of the time.
        Trial::test("fresh_seeds_keep_the_rules", move || ordinary.run_fresh(Tolerance::RareMisses))
            .with_ignored_flag(true),
        Trial::test("fresh_seeds_of_races_are_safe", move || races.run_fresh(Tolerance::None)).with_ignored_flag(true),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn choose_ordinary(seed: u64) -> Plan {
    let mut plan = Plan::choose(seed, None);
    plan.scenario.has_fixed_seed = seeds::fixed_seeds(FIXED_SEEDS).any(|fixed| fixed == seed);
    plan
}

/// The ordinary seeds, or the races.
#[derive(Clone, Copy)]
struct Search {
    choose: fn(u64) -> Plan,
    runtime: NewRuntime,
}

impl Search {
    fn simulate(self, seed: u64, traces_calls: bool) -> Outcome {
        let runtime = (self.runtime)().unwrap();
        // Far ahead of the real clock, so that a deadline that is taken from that one by mistake has always passed.
        runtime.block_on(async { tokio::time::sleep(Duration::from_secs(86_400)).await });
        Random::new(!seed).supply(|| (self.choose)(seed).run(&runtime, None, traces_calls))
    }

    /// Runs fresh seeds for a fixed time, unless `LEASEHOLD_SEED` names one to repeat.
    fn run_fresh(self, tolerance: Tolerance) -> Result<(), Failed> {
        if let Some(seed) = seeds::only_seed() {
            return self.run(iter::once(seed), Tolerance::None);
        }
        let started = Instant::now();
        let fresh = iter::repeat_with(seeds::fresh).take_while(|_| started.elapsed() < FULL_TIER_TIME);
        self.run(fresh, tolerance)
    }

    fn run(self, seeds: impl Iterator<Item = u64>, tolerance: Tolerance) -> Result<(), Failed> {
        let watchdog = start_watchdog();
        let mut batch = Batch::default();
        for seed in seeds {
            watchdog.send(seed)?;
            batch.add(&self.simulate(seed, seeds::only_seed().is_some()));
        }
        batch.conclude(tolerance)?;
        batch.check_coverage();
        Ok(())
    }

    fn replay(self, seeds: impl Iterator<Item = u64>) -> Result<(), Failed> {
        for seed in seeds {
            let first = self.simulate(seed, true).events;
            let second = self.simulate(seed, true).events;
            if let Some((one, other)) = first.iter().zip(&second).find(|(one, other)| one != other) {
                return Err(format!("two runs of seed {seed} differ:\n{one}\n{other}").into());
            }
            if first.is_empty() || first.len() != second.len() {
                return Err(format!("two runs of seed {seed} have {} and {} events", first.len(), second.len()).into());
            }
        }
        Ok(())
    }
}

/// Starts a thread that is sent each seed as it begins, and names one that hangs.
fn start_watchdog() -> Sender<u64> {
    let (sender, seeds) = mpsc::channel();
    thread::spawn(move || {
        let Ok(mut current) = seeds.recv() else { return };
        loop {
            match seeds.recv_timeout(SLOW_SEED_TIME) {
                Ok(seed) => current = seed,
                Err(RecvTimeoutError::Timeout) => println!("seed {current} is still running"),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    });
    sender
}
