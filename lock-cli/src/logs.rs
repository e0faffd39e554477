//! Logging to standard error. It is off by default, except for the library's warnings about likely mistakes,
//! those about weakened protections, and the reasons for its retries.

use std::io::IsTerminal as _;
use std::{fmt, io};

use leasehold::internal::RETRY_TARGET;
use leasehold::store::kit::{MISTAKE_TARGET, WEAKENED_EVENT};
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, ParseError, Targets, filter_fn};
use tracing_subscriber::layer::{Context, Filter, Layer, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::failure::Failure;
use crate::output::{self, Mistake};
use crate::retry_notices::RetryNotices;
use crate::weakened::WeakenedProtections;

/// Prefixes of our own log targets: those of the stores, and those of the library and this command.
const OWN_TARGETS: [&str; 2] = ["lock_", "leasehold"];

/// Sets up logging from `LEASEHOLD_LOG` (a level, or levels per module), or else from the number of `-v` flags. A bare
/// level applies only to leasehold's crates, because the client libraries are verbose.
pub(crate) fn init(verbose: u8) -> Result<(), Failure> {
    let filter = match std::env::var("LEASEHOLD_LOG").ok().filter(|filter| !filter.is_empty()) {
        Some(filter) => parse_filter(&filter).map_err(|error| {
            Failure::config(format!("invalid LEASEHOLD_LOG={filter}: {error}; expected a level such as debug"))
        })?,
        None => match verbose {
            0 => Targets::new(),
            1 => own_targets(LevelFilter::DEBUG),
            _ => own_targets(LevelFilter::TRACE),
        },
    };
    if filter.would_enable(MISTAKE_TARGET, &Level::WARN) {
        output::log_all_warnings();
    }
    let lines = tracing_subscriber::fmt::layer().with_writer(|| LogLines).with_ansi(false);
    let filter = filter.with_target(MISTAKE_TARGET, LevelFilter::OFF).with_target(RETRY_TARGET, LevelFilter::OFF);
    let weakened = WeakenedProtections.with_filter(weakened_filter(filter.clone()));
    let lines = lines.with_filter(filter);
    let mistakes = Mistakes.with_filter(Targets::new().with_target(MISTAKE_TARGET, LevelFilter::WARN));
    let retries = RetryNotices::default().with_filter(Targets::new().with_target(RETRY_TARGET, LevelFilter::DEBUG));
    tracing_subscriber::registry().with(lines).with(mistakes).with(weakened).with(retries).init();
    Ok(())
}

/// Selects the warnings about weakened protections that the log omits. It selects none without a terminal, because cron
/// would mail them on every run.
fn weakened_filter<S>(logged: Targets) -> impl Filter<S> {
    let is_terminal = io::stderr().is_terminal();
    let filter = filter_fn(move |event| {
        is_terminal && event.name() == WEAKENED_EVENT && !logged.would_enable(event.target(), event.level())
    });
    filter.with_max_level_hint(LevelFilter::WARN)
}

/// Passes log lines to [`output::print_log`]. The formatter writes each event in one call.
struct LogLines;

impl io::Write for LogLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        output::print_log(String::from_utf8_lossy(line).trim_end());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints the message of each event as a warning.
struct Mistakes;

impl<S: Subscriber> Layer<S> for Mistakes {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let has_field = |name| event.fields().any(|field| field.name() == name);
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            if field.name() != "message" {
                return;
            }
            let message = format!("{value:?}");
            if has_field("bad_credentials") {
                // Unlike a mistake in the input, the same text can be about a later rotation.
                output::print_warning(&format!("warning: {message}"));
            } else if has_field("may_not_exclude") {
                output::print_mistake(&Mistake::MayNotExclude(message));
            } else {
                output::print_mistake(&Mistake::Harmless(message));
            }
        });
    }
}

fn own_targets(level: LevelFilter) -> Targets {
    // `run` prints its own notice about a hold that can be stretched.
    let own = Targets::new().with_targets(OWN_TARGETS.map(|target| (target, level)));
    own.with_target("lock_core::stretched_hold", LevelFilter::OFF)
}

fn parse_filter(filter: &str) -> Result<Targets, ParseError> {
    let mut own = Targets::new();
    let mut modules = Vec::new();
    for word in filter.split(',') {
        match word.parse::<LevelFilter>() {
            Ok(level) => own = own_targets(level),
            Err(_) => modules.push(word),
        }
    }
    let modules: Targets = modules.join(",").parse()?;
    Ok(own.with_targets(modules))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_level_applies_only_to_our_crates() {
        let debug = LevelFilter::DEBUG.into_level().unwrap();
        let enables = |filter: &str, target| parse_filter(filter).ok().unwrap().would_enable(target, &debug);
        assert!(
            enables("debug", "lock_core::support::observe")
                && enables("debug", "leasehold")
                && !enables("debug", "h2::proto")
        );
        assert!(enables("info,h2=debug", "h2::proto") && !enables("info,h2=debug", "lock_core::support::observe"));
        assert!(parse_filter("loud=very").is_err());
        assert!(!own_targets(LevelFilter::INFO).would_enable("lock_core", &debug));
    }
}
