//! Threads without a runtime, on every store that is compiled in.
//!
//! `cargo test --features blocking,redis --test blocking`

#![allow(clippy::unwrap_used, reason = "a test that cannot go on shall panic")]

#[allow(dead_code, reason = "the scenarios use more of it")]
#[path = "semantics/fixture.rs"]
mod fixture;

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use leasehold::ErrorKind;
use leasehold::blocking::{self, Cancellation};
use libtest_mimic::{Arguments, Failed, Trial};
use lock_testkit::WAIT_TIMEOUT;

use crate::fixture::{Deployment, FIXTURES, Fixture, Needs};

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    // All at the same time, since each only waits for its leases.
    arguments.test_threads = Some(FIXTURES.len());
    let trials = FIXTURES.iter().filter(|fixture| !fixture.is_variant).map(|fixture| {
        let title = format!("{}: a thread that computes for ten TTLs keeps its lock", fixture.name);
        Trial::test(title, || holds_for_ten_ttls(fixture)).with_ignored_flag(!is_compiled_in(fixture.name))
    });
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}

/// Stores that are a feature, and if it is on.
const FEATURES: [(&str, bool); 8] = [
    ("consul", cfg!(feature = "consul")),
    ("etcd", cfg!(feature = "etcd")),
    ("mysql", cfg!(feature = "mysql")),
    ("postgres", cfg!(feature = "postgres")),
    ("redis", cfg!(feature = "redis")),
    ("redlock", cfg!(feature = "redis")),
    ("sqlite", cfg!(feature = "sqlite")),
    ("zk", cfg!(feature = "zk")),
];

fn is_compiled_in(store: &str) -> bool {
    // A name may go on after its store, such as "redlock, 5 members".
    FEATURES.iter().all(|(name, is_on)| !store.starts_with(name) || *is_on)
}

fn holds_for_ten_ttls(fixture: &'static Fixture) -> Result<(), Failed> {
    let deployment = fixture.make(Needs::Nothing);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(deployment.init());
    drop(runtime);
    let locks = blocking::connect(deployment.url().unwrap_or("memory:".to_owned()))?;
    // Another process would open the store by itself; what is in memory has no other.
    let others = deployment.url().map_or(Ok(locks.clone()), blocking::connect)?;

    let guard = locks.lock("report").ttl(Deployment::LONG_TTL).acquire()?;
    let steps = guard.while_held(|lease| -> leasehold::Result<u64> {
        let (started, mut steps) = (Instant::now(), 0_u64);
        while started.elapsed() < 10 * lease.ttl() {
            lease.check()?;
            steps += 1;
            thread::sleep(Duration::from_millis(10));
        }
        Ok(steps)
    })??;
    assert!(steps > 0);
    assert!(others.lock("report").try_acquire()?.is_none(), "two holders at once");

    let (stop, (waits, is_waiting)) = (Cancellation::new(), std::sync::mpsc::channel());
    let lock = others.lock("report").cancelled_by(&stop).on_wait(move |_| _ = waits.send(()));
    let waiter = thread::spawn(move || lock.acquire().map(drop));
    is_waiting.recv()?;
    stop.cancel();
    assert_eq!(waiter.join().unwrap().unwrap_err().kind(), ErrorKind::Cancelled);

    drop(guard);
    others.lock("report").wait(WAIT_TIMEOUT).acquire()?.release()?;
    others.close()?;
    locks.close()?;
    Ok(())
}
