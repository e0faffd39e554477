//! Shows on a terminal that a slow command is still working.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use rustix::process::{WaitId, WaitIdOptions, waitid};
use tokio::time::{Instant, timeout};

use super::boxed::Boxed;
use crate::output;
use crate::supervise::Terminal;

/// Faster commands show nothing.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

/// Awaits the work, and meanwhile shows what it is `doing` and for how long.
pub(super) async fn show<T>(doing: &str, mut work: Boxed<'_, T>) -> T {
    // In a pipeline, a pager or a password prompt may be using the terminal.
    let has_terminal = io::stdout().is_terminal() && io::stderr().is_terminal();
    if output::is_quiet() || !has_terminal {
        return work.await;
    }
    let started = Instant::now();
    let mut delay = FIRST_DELAY;
    loop {
        if let Ok(result) = timeout(delay, &mut work).await {
            output::erase_transient();
            return result;
        }
        if !may_hide_a_prompt() {
            output::show_transient(&format!("still {doing} after {}", output::format_duration(started.elapsed())));
        }
        delay = REDRAW_INTERVAL;
    }
}

/// Returns true if the shell or a credential helper may be prompting on the terminal's current line.
fn may_hide_a_prompt() -> bool {
    let is_in_background = Terminal::open().is_some_and(|terminal| !terminal.is_ours());
    // These commands start no other children than credential helpers. The call fails if there is none.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let has_helper = waitid(WaitId::All, options).is_ok();
    is_in_background || has_helper
}
