//! Every command that uses the lock store works 200 ms from it, with default timeouts, 40 jobs and 100 names.
//!
//! It checks results, not times. The tests mostly wait, so this harness runs all stores side by side.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod deployment;
mod scenario;
#[allow(dead_code, reason = "the tests of `serve` use the rest")]
#[path = "../serve"]
mod serve {
    pub(crate) mod fixture;
    pub(crate) mod http;
}

use std::process::ExitCode;
use std::sync::RwLock;

use libtest_mimic::{Arguments, Trial};

use self::deployment::{Deployment, STORES};

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads = Some(STORES.len());
    let trials = STORES.map(|store| {
        Trial::test(format!("commands_work_far_from_{store}"), move || {
            scenario::run(&start_with_the_others(store));
            Ok(())
        })
    });
    libtest_mimic::run(&arguments, trials.into()).exit_code()
}

/// Returns once no server is starting, because that takes the CPU that default timeouts rely on.
fn start_with_the_others(store: &'static str) -> Deployment {
    static STARTING: RwLock<()> = RwLock::new(());
    let starting = STARTING.read().unwrap();
    let deployment = Deployment::start(store);
    drop(starting);
    drop(STARTING.write().unwrap());
    deployment
}
