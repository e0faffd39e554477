//! What `run` and `elect` share until they hold a name.

use std::future::Future;
use std::time::Duration;

use leasehold::{Error, Guarantees, LockName, Locks, Profile};

use super::outage;
use crate::cli::Terms;
use crate::failure::Failure;
use crate::supervise::Signals;
use crate::waiting_line::WaitingLine;
use crate::{output, store};

/// Time limit for releases at the end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Sets the terms of any description of the library: of a lock, a semaphore or an election.
macro_rules! with_terms {
    ($description:expr, $terms:expr, $ahead:expr) => {{
        let (terms, ahead) = ($terms, $ahead.clone());
        let mut description = $description.ttl(terms.ttl()).on_wait(move |by| ahead.set(by));
        if let Some(limit) = terms.wait {
            description = description.wait(limit);
        }
        if let Some(delay) = terms.lock_delay {
            description = description.lock_delay(delay);
        }
        description
    }};
}

pub(super) use with_terms;

/// Opens the store, unless a signal comes first. Time spent waiting for the store is taken off the wait.
pub(super) async fn connect(terms: &mut Terms, store: &Profile, signals: &mut Signals) -> Result<Locks, Failure> {
    let attempt = async || {
        let mut connect = store.connect(&leasehold::registry())?;
        if let Some(info) = &terms.info {
            connect = connect.holder_info(info);
        }
        if terms.correctness {
            connect = connect.require(Guarantees::FOR_CORRECTNESS);
        }
        connect.await
    };
    let locks = or_signal(outage::retry(&mut terms.wait, attempt), signals).await?;
    store::require_persistent(store)?;
    Ok(locks)
}

/// The time between SIGTERM and SIGKILL. With more than half of the TTL the command would get
/// SIGTERM although the first renewals may still succeed.
pub(super) fn grace(terms: &Terms, at_most: Option<Duration>) -> Result<Duration, Failure> {
    let (option, longest) = match at_most.filter(|limit| *limit < terms.ttl()) {
        Some(limit) => ("--at-most", limit),
        None => ("--ttl", terms.ttl()),
    };
    match terms.grace {
        Some(grace) if grace > longest / 2 => Err(Failure::usage(format!(
            "--grace {} is too long: it must be at most half of {option}",
            output::format_duration(grace)
        ))),
        grace => Ok(grace.unwrap_or_else(|| (longest / 4).min(Duration::from_secs(5)))),
    }
}

/// The output of `work`, unless a signal comes first.
pub(super) async fn or_signal<T>(
    work: impl Future<Output = Result<T, Error>>,
    signals: &mut Signals,
) -> Result<T, Failure> {
    tokio::select! {
        output = work => Ok(output?),
        signal = signals.next_terminating() => Err(Failure::ended_by(signal)),
    }
}

/// Waits for what `acquiring` gets, and shows the holder meanwhile.
pub(super) async fn wait<T>(
    acquiring: impl Future<Output = Result<T, Error>>,
    line: &mut WaitingLine,
    signals: &mut Signals,
) -> Result<T, Failure> {
    let mut acquiring = std::pin::pin!(acquiring);
    let mut ticks = tokio::time::interval(WaitingLine::REDRAW_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            held = &mut acquiring => return Ok(held?),
            signal = signals.next_terminating() => return Err(Failure::ended_by(signal)),
            _ = ticks.tick() => line.draw(),
        }
    }
}

/// Withdraws abandoned requests before the process ends.
pub(super) async fn close(locks: &Locks, name: &LockName, ttl: Duration) {
    if tokio::time::timeout(CLOSE_TIMEOUT, locks.close()).await.is_err() {
        output::print_warning(&format!(
            "releasing \"{name}\" timed out; it may stay held for up to {}",
            output::format_duration(ttl)
        ));
    }
}
