//! The terms on which `run`, `elect` and `acquire` ask for a name.

use std::time::Duration;

use leasehold::Lock;

use crate::cli::{Run, Terms};
use crate::failure::Failure;
use crate::output;
use crate::waiting_line::Ahead;

/// Sets the terms of any description of the library: of a lock, a semaphore or an election.
macro_rules! with_terms {
    // Without any limit, the library gives up on a store that has been unavailable for one TTL.
    ($description:expr, $terms:expr, $ahead:expr) => {
        crate::commands::acquire::with_terms!($description, $terms, $ahead, Some(std::time::Duration::MAX))
    };
    ($description:expr, $terms:expr, $ahead:expr, $unlimited:expr) => {{
        let (terms, ahead) = ($terms, $ahead.clone());
        let mut description = $description.ttl(terms.ttl()).on_wait(move |by| ahead.set(by));
        if let Some(limit) = terms.wait.or($unlimited) {
            description = description.wait(limit);
        }
        if let Some(delay) = terms.lock_delay {
            description = description.lock_delay(delay);
        }
        description
    }};
}

/// Sets the terms and the hold times of any kind of lock.
macro_rules! with_times {
    ($description:expr, $args:expr, $ahead:expr) => {{
        let mut description = crate::commands::acquire::with_terms!($description, &$args.terms, $ahead);
        if let Some(time) = $args.hold_at_least {
            description = description.hold_at_least(time);
        }
        if let Some(limit) = $args.at_most {
            description = description.at_most(limit);
        }
        description
    }};
}

pub(super) use {with_terms, with_times};

/// Sets all options of `run` on a plain lock.
pub(super) fn with_options(lock: Lock, args: &Run, ahead: &Ahead) -> Lock {
    let lock = with_times!(lock, args, ahead);
    if args.on_abandoned.is_some() { lock.detect_abandonment() } else { lock }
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
