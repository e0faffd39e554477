//! Shows on a terminal that a slow command is still working.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::boxed::Boxed;
use crate::output;

/// Faster commands show nothing.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

/// Awaits the work, and meanwhile shows what it is `doing` and for how long.
pub(super) async fn show<T>(doing: &str, mut work: Boxed<'_, T>) -> T {
    if output::is_quiet() || !io::stderr().is_terminal() {
        return work.await;
    }
    let started = Instant::now();
    let mut delay = FIRST_DELAY;
    loop {
        if let Ok(result) = timeout(delay, &mut work).await {
            output::erase_transient();
            return result;
        }
        output::show_transient(&format!("still {doing} after {}", output::format_duration(started.elapsed())));
        delay = REDRAW_INTERVAL;
    }
}
