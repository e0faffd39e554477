//! [`RetryNotices`]: says on standard error why the command keeps retrying.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use leasehold::Error;
use leasehold::store::kit::locked;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::{failure, output};

/// After this long without a failure, the same reason belongs to a new outage.
const OUTAGE_GAP: Duration = Duration::from_secs(60);
/// Reasons that alternate faster than this are printed only once each.
const CHANGE_GAP: Duration = Duration::from_secs(10);

/// Prints the reasons that [`Retry`](leasehold::store::kit::Retry) reports: once, and again when they
/// change. A brief failure is printed only on a terminal, because cron mails any output.
#[derive(Default)]
pub(crate) struct RetryNotices(Mutex<Reasons>);

#[derive(Default)]
struct Reasons {
    last_printed: Option<String>,
    last_seen: HashMap<String, Instant>,
}

impl Reasons {
    /// Notes a failure, and returns true if it should be printed.
    fn is_news(&mut self, message: &str, now: Instant) -> bool {
        // Words with digits are times, counts and request IDs, which differ between attempts.
        let words = message.split_whitespace().filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
        let reason = words.collect::<Vec<_>>().join(" ");
        self.last_seen.retain(|_, seen| now - *seen < OUTAGE_GAP);
        let is_news = match self.last_seen.insert(reason.clone(), now) {
            Some(seen) => self.last_printed.as_ref() != Some(&reason) && now - seen >= CHANGE_GAP,
            None => true,
        };
        if is_news {
            self.last_printed = Some(reason);
        }
        is_news
    }
}

/// The fields of one event.
#[derive(Default)]
struct Report {
    message: String,
    is_lasting: bool,
}

impl Visit for Report {
    fn record_error(&mut self, _: &Field, error: &(dyn std::error::Error + 'static)) {
        self.message = error.downcast_ref::<Error>().map_or_else(|| error.to_string(), failure::with_causes);
    }

    fn record_bool(&mut self, _: &Field, is_lasting: bool) {
        self.is_lasting = is_lasting;
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

impl<S: Subscriber> Layer<S> for RetryNotices {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut report = Report::default();
        event.record(&mut report);
        let is_shown_live = io::stderr().is_terminal() && !output::is_quiet();
        if !(report.is_lasting || is_shown_live) || !locked(&self.0).is_news(&report.message, Instant::now()) {
            return;
        }
        if is_shown_live {
            // Erases the progress line, which is drawn again below.
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
        output::print_warning(&format!("waiting for the store: {}", report.message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_is_printed_once_and_again_when_it_changes() {
        let mut reasons = Reasons::default();
        let started = Instant::now();
        for (second, message, is_printed) in [
            (0, "timed out after 5s", true),
            (1, "timed out after 4.9s", false),
            (2, "wrong password", true),
            (3, "timed out after 5s", false),
            (40, "wrong password", false),
            (41, "timed out after 5s", true),
            (90, "timed out after 5s", false),
            (200, "timed out after 5s", true),
        ] {
            assert_eq!(reasons.is_news(message, started + Duration::from_secs(second)), is_printed, "at {second} s");
        }
    }
}
