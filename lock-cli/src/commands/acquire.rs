//! Applies the options of `run`, `elect` and `acquire` to a lock builder.

use std::time::Duration;

use leasehold::Lock;

use crate::cli::{HoldOptions, Run};
use crate::failure::Failure;
use crate::output;
use crate::wait_progress::Blocker;

/// Sets the TTL, wait limit and lock delay on a lock, semaphore or election builder.
macro_rules! with_hold_options {
    // Without any limit, the library gives up on a store that has been unavailable for one TTL.
    ($builder:expr, $options:expr, $blocker:expr) => {
        crate::commands::acquire::with_hold_options!($builder, $options, $blocker, Some(std::time::Duration::MAX))
    };
    ($builder:expr, $options:expr, $blocker:expr, $unlimited:expr) => {{
        let options = $options;
        let blocker = $blocker.clone();
        let mut builder = $builder.ttl(options.ttl()).on_wait(move |by| blocker.set(by));
        if let Some(limit) = options.wait.or($unlimited) {
            builder = builder.wait(limit);
        }
        if let Some(delay) = options.lock_delay {
            builder = builder.lock_delay(delay);
        }
        builder
    }};
}

/// Like `with_hold_options`, and also sets the minimum and maximum hold times.
macro_rules! with_hold_times {
    ($builder:expr, $args:expr, $blocker:expr) => {{
        let mut builder = crate::commands::acquire::with_hold_options!($builder, &$args.options, $blocker);
        if let Some(time) = $args.hold_at_least {
            builder = builder.hold_at_least(time);
        }
        if let Some(limit) = $args.at_most {
            builder = builder.at_most(limit);
        }
        builder
    }};
}

pub(super) use {with_hold_options, with_hold_times};

/// Sets all options of `run` on a plain lock.
pub(super) fn with_run_options(lock: Lock, args: &Run, blocker: &Blocker) -> Lock {
    let lock = with_hold_times!(lock, args, blocker);
    match args.on_abandoned {
        Some(reaction) if reaction.refuses() => leasehold::internal::keep_previous_mark(lock),
        Some(_) => lock.detect_abandonment(),
        None => lock,
    }
}

/// Returns the time between SIGTERM and SIGKILL. It is limited to half of the TTL, or the command would get SIGTERM
/// while the first renewals could still succeed.
pub(super) fn grace(options: &HoldOptions, at_most: Option<Duration>) -> Result<Duration, Failure> {
    let (option, longest) = match at_most.filter(|limit| *limit < options.ttl()) {
        Some(limit) => ("--at-most", limit),
        None => ("--ttl", options.ttl()),
    };
    match options.grace {
        Some(grace) if grace > longest / 2 => Err(Failure::usage(format!(
            "--grace {} is too long: it must be at most half of {option}",
            output::format_duration(grace)
        ))),
        grace => Ok(grace.unwrap_or_else(|| (longest / 4).min(Duration::from_secs(5)))),
    }
}
