//! Checks a row in both directions.

use std::any::Any;
use std::time::Duration;

use leasehold::{ErrorKind, Locks, Result};
use lock_testkit::fixture::secs;
use lock_testkit::{WAIT_TIMEOUT, bounded, wait_until};

use crate::clients::Client;
use crate::guide::{Outcome, Row};
use crate::setup::with_client;

pub(crate) fn check(row: &Row) -> Result<()> {
    with_client(row, |url, other| check_both_directions(row, url, other))
}

#[tokio::main]
async fn check_both_directions(row: &Row, url: &str, other: &mut dyn Client) -> Result<()> {
    if matches!(row.scheme(), "postgres" | "mysql") {
        leasehold::registry().init(&url.parse()?).await?;
    }
    let locks = leasehold::connect(url).await?;

    wait_until("the other client's first lock", || other.try_lock().unwrap());
    if row.outcome == Outcome::NeitherWaits {
        acquire(&locks, row, WAIT_TIMEOUT).await?;
    } else {
        for wait in [Duration::ZERO, secs(2)] {
            let refusal = acquire(&locks, row, wait).await.expect_err("leasehold entered beside the other client");
            assert_eq!(refusal.kind(), ErrorKind::Contended, "{refusal}");
        }
    }
    other.unlock();

    let guard = acquire(&locks, row, WAIT_TIMEOUT).await?;
    match row.outcome {
        Outcome::BothWait => assert_eq!(other.try_lock(), Ok(false), "the other client entered beside leasehold"),
        Outcome::WrongType => {
            let error = other.try_lock().unwrap_err();
            assert!(error.contains("WRONGTYPE"), "{error}");
        }
        Outcome::OnlyLeaseholdWaits | Outcome::NeitherWaits => lock_and_unlock(other, "a second holder"),
    }
    drop(guard);
    lock_and_unlock(other, "the other client's lock after a rollback");

    if row.outcome == Outcome::BothWait && row.split_arguments().0.is_empty() {
        check_options(&locks, row, other).await?;
    }
    locks.close().await;
    Ok(())
}

async fn acquire(locks: &Locks, row: &Row, wait: Duration) -> Result<Box<dyn Any>> {
    Ok(match row.split_arguments() {
        ("", name) => Box::new(locks.lock(name).wait(wait).acquire().await?),
        ("--read", name) => Box::new(locks.rw_lock(name).wait(wait).read().await?),
        ("--write", name) => Box::new(locks.rw_lock(name).wait(wait).write().await?),
        ("--slots 1", name) => Box::new(locks.semaphore(name, 1).wait(wait).acquire().await?),
        (options, _) => panic!("unknown options {options}"),
    })
}

/// Checks the guide's section on options.
async fn check_options(locks: &Locks, row: &Row, other: &mut dyn Client) -> Result<()> {
    let (_, name) = row.split_arguments();
    let lock = || locks.lock(name);
    assert_excludes(other, "times", lock().ttl(secs(20)).lock_delay(secs(5)).at_most(secs(600)).acquire()).await?;
    assert_excludes(other, "all", locks.all([name, "7"]).acquire()).await?;
    assert_excludes(other, "any_of", locks.any_of([name]).acquire()).await?;
    if row.scheme() == "redlock" || row.url.contains("mode=advisory") {
        // These stores have no run records, elections or semaphores.
        return Ok(());
    }
    assert_excludes(other, "abandonment", lock().detect_abandonment().acquire()).await?;
    assert_excludes(other, "job", lock().once_for("today").start()).await?;
    assert_excludes(other, "election", locks.election(name).campaign("host")).await?;

    let permit = bounded("a permit", locks.semaphore(name, 1).acquire()).await?;
    lock_and_unlock(other, "a lock beside a permit");
    permit.release().await?;

    bounded("a minimum hold", lock().hold_at_least(secs(600)).acquire()).await?.release().await?;
    assert_eq!(other.try_lock(), Ok(row.scheme() == "zk"), "during a minimum hold");
    Ok(())
}

async fn assert_excludes<G>(
    other: &mut dyn Client,
    what: &str,
    acquire: impl Future<Output = Result<G>>,
) -> Result<()> {
    let _guard = bounded(what, acquire).await?;
    assert_eq!(other.try_lock(), Ok(false), "{what}");
    Ok(())
}

/// Retries, because a dropped guard is released in the background.
fn lock_and_unlock(other: &mut dyn Client, what: &str) {
    wait_until(what, || lock_testkit::equal(other.try_lock(), Ok(true)));
    other.unlock();
}
