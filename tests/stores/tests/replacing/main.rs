//! Runs `docs/guides/replacing-your-lock.md`: each row of its tables with the real client, and a rollout.

#![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

mod clients;
mod crash;
mod exclusion;
mod guide;
mod programs;
mod rollout;
mod setup;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

fn main() -> ExitCode {
    let mut trials = vec![
        Trial::test("redis_fleet_rolls_out_and_back_on_a_shared_key", || Ok(rollout::on_a_shared_key()?)),
        Trial::test("redis_fleet_rolls_out_and_back_with_both_locks", || Ok(rollout::with_both_locks()?)),
        Trial::test("both_locks_exclude_redis_py_after_a_crash", || Ok(crash::check()?)),
    ];
    for row in guide::rows() {
        let name = format!("{} {} beside {} on {}", row.url, row.arguments, row.client, row.lock);
        trials.push(Trial::test(name, move || Ok(exclusion::check(&row)?)));
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}
