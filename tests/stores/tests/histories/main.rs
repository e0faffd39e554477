//! Processes take locks of every kind on real servers under injected faults. They wait, try, cancel, convert and renew,
//! are paused and killed, and lose connections and replies. The history checker must find no violation, but must detect
//! an operator who breaks locks while their holders are working.
//!
//! Run with `cargo test -p store-tests --all-features --test histories`. `LEASEHOLD_HISTORY_SECONDS=60` sets the
//! duration of each run. A run with a violation leaves an HTML report.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

mod thief;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use leasehold::{Share, Space};
use libtest_mimic::{Arguments, Trial};
use lock_conformance::history::History;
use lock_testkit::{Inconclusive, conclude};
use lock_torture::{Plan, ServedStore, Verdict};

use crate::thief::Thief;

const STORES: [&str; 11] =
    ["azure", "consul", "etcd", "kubernetes", "mysql", "postgres", "redis", "redlock", "s3", "sqlite", "zk"];
/// Number of leases after which a run ends.
const LEASES: usize = 200;

fn main() -> ExitCode {
    if lock_torture::is_worker() {
        return lock_torture::run_worker();
    }
    let mut arguments = Arguments::from_args();
    // One run already saturates a small machine.
    arguments.test_threads = Some(1);
    let trials = STORES.into_iter().flat_map(|store| {
        let lawful = format!("{store}: processes that take all kinds of locks cause no violation");
        let thief = format!("{store}: a broken lock is detected");
        [trial(lawful, store, check_history), trial(thief, store, find_thief)]
    });
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}

fn check_history(store: &str) -> Result<(), Inconclusive> {
    let least = std::env::var("LEASEHOLD_HISTORY_SECONDS").ok().map(|seconds| seconds.parse().unwrap());
    let plan = match least.map(Duration::from_secs) {
        Some(duration) => Plan { duration, ..plan(usize::MAX) },
        None => plan(LEASES),
    };
    let run = lock_torture::run(&plan, store.parse::<ServedStore>().unwrap().start(), || false).unwrap();
    let histories = run.journal().observations().histories();
    // These are `None` if the store does not offer the mode.
    let most_together = |is_meant: fn(Share) -> bool| {
        let meant = histories.values().filter(|history| history.leases.iter().any(|lease| is_meant(lease.share)));
        meant.map(History::most_believers).max()
    };
    let readers = most_together(|share| share == Share::Read);
    let permits = most_together(|share| share.space() == Space::Permits);
    println!("{store}: {}; at most {readers:?} readers and {permits:?} permits", lock_torture::summary(&run));
    if run.verdict() == Verdict::Broken {
        let page = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{store}.html"));
        std::fs::write(&page, lock_torture::page(&run)).unwrap();
        panic!("{}; {} shows it", run.verdict(), page.display());
    }
    if run.verdict() == Verdict::Void || readers.into_iter().chain(permits).any(|together| together < 2) {
        let leases = run.figures().leases;
        return Err(Inconclusive(format!(
            "{store}: {leases} leases, at most {readers:?} readers and {permits:?} permits"
        )));
    }
    Ok(())
}

fn find_thief(store: &str) -> Result<(), Inconclusive> {
    // Without faults, which only cost time here.
    let plan = Plan { fault_interval: Duration::from_secs(3_600), ..plan(2 * LEASES) };
    let deployment = store.parse::<ServedStore>().unwrap().start();
    let _thief = Thief::start(deployment.url(), plan.names());
    match lock_torture::run(&plan, deployment, || false).unwrap().verdict() {
        Verdict::Broken => Ok(()),
        _ => Err(Inconclusive(format!("{store}: no theft led to an overlap"))),
    }
}

fn trial(name: String, store: &'static str, attempt: fn(&str) -> Result<(), Inconclusive>) -> Trial {
    Trial::test(name, move || {
        conclude(|| attempt(store));
        Ok(())
    })
}

fn plan(leases: usize) -> Plan {
    Plan { duration: lock_testkit::WAIT_TIMEOUT, leases, workers: 8, ..Plan::default() }
}
