//! Applies the options of `run`, `elect` and `acquire` to a lock builder.

use std::time::Duration;

use leasehold::Lock;

use crate::cli::{HoldOptions, Run};
use crate::failure::Failure;
use crate::output;
use crate::waiting_line::Ahead;

/// Sets the TTL, wait limit and lock delay on a lock, semaphore or election builder.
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

/// Like `with_terms`, and also sets the minimum and maximum hold times.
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

/// Returns the time between SIGTERM and SIGKILL. It is limited to half of the TTL, or the command would get SIGTERM
/// while the first renewals could still succeed.
pub(super) fn grace(terms: &HoldOptions, at_most: Option<Duration>) -> Result<Duration, Failure> {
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
