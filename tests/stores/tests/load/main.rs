//! Processes that load real servers: no held lock is lost, every release takes effect, every waiter is served in
//! its turn or ends by its own limit, and the log stays short.
//!
//! `cargo test -p store-tests --all-features --test load`. Cases run one at a time, and print their figures.
//!
//! | clients | scenarios | harness |
//! |---|---|---|
//! | worker processes | `scenarios.rs`, `fairness.rs` | `case.rs`, `worker.rs`, `order.rs`, `work.rs` |
//! | tasks of this process | `limits/`, `turns.rs`, `crowds.rs`, `overload.rs` | `in_process.rs` |

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

mod case;
mod contender;
mod crowds;
mod fairness;
mod in_process;
mod limits;
mod log_lines;
mod order;
mod overload;
mod scenarios;
mod turns;
mod work;
mod worker;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};
use store_tests::fixture::{Fixture, Needs};

use crate::case::Case;
use crate::scenarios::SCENARIOS;

/// The deployments of the heavy loads. This Redis keeps its locks in a restart without waiting for a disk.
const LOADED: [&str; 7] = ["memory", "redis, unsynced", "etcd", "consul", "zk", "postgres", "mysql"];

fn main() -> ExitCode {
    if worker::is_child() {
        return work::child();
    }
    let mut arguments = Arguments::from_args();
    // Each case loads the whole machine.
    arguments.test_threads = Some(1);
    let mut trials = fairness::trials();
    for scenario in SCENARIOS {
        for store in LOADED.into_iter().filter(|store| *store != "memory" || !scenario.needs_server) {
            trials.push(Trial::test(format!("{} on {store}: {}", scenario.name, scenario.what), move || {
                Case::run(Fixture::of(store).make(Needs::Nothing).with_default_timeouts(), scenario.run)
            }));
        }
    }
    for store in ["mysql", "postgres"] {
        let title = format!("refusals on {store}: 50 locks stay held while 1,000 tasks try them, 20 ms away");
        trials
            .push(Trial::test(title, move || Case::run(Fixture::of(store).make(Needs::Nothing), scenarios::refusals)));
    }
    trials.extend([limits::trials(), turns::trials(), crowds::trials(), overload::trials()].into_iter().flatten());
    libtest_mimic::run(&arguments, trials).exit_code()
}
