//! [`Reaper`]: reaps the children that nothing else waits for.

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use tokio::signal::unix::{Signal as Stream, SignalKind, signal};

use super::descendants;

/// How long a zombie in our own process group is left alone. It may be a credential helper, and the store that started
/// it needs its exit status.
const HELPER_DELAY: Duration = Duration::from_secs(1);

/// Reaps orphans. This process adopts those of its commands, and as the first process of a container all others too.
///
/// Dropping it reaps once more, because the process that inherits a zombie may never do so.
#[derive(Debug)]
pub(super) struct Reaper {
    child_signals: Stream,
    /// The zombies that may be credential helpers, and when each was first seen.
    deferred: HashMap<Pid, Instant>,
}

impl Reaper {
    pub(super) fn new() -> io::Result<Reaper> {
        Ok(Reaper { child_signals: signal(SignalKind::child())?, deferred: HashMap::new() })
    }

    /// Reaps children as they exit. Must not be polled while a command runs, whose group ID has to stay reserved.
    ///
    /// # Cancel safety
    ///
    /// Nothing is lost when the future is dropped.
    pub(super) async fn run(&mut self) -> ! {
        loop {
            self.reap(&[]);
            tokio::select! {
                _ = self.child_signals.recv() => {}
                () = tokio::time::sleep(HELPER_DELAY), if !self.deferred.is_empty() => {}
            }
        }
    }

    /// Reaps exited children, except the `spared` ones. Call it again later for those that it defers.
    pub(super) fn reap(&mut self, spared: &[Pid]) {
        let seen_before = std::mem::take(&mut self.deferred);
        // Listing the children reads `/proc`, and is rarely needed.
        if !has_exited(WaitId::All) {
            return;
        }
        for child in descendants::children() {
            if spared.contains(&child) || !has_exited(WaitId::Pid(child)) {
                continue;
            }
            let first_seen = seen_before.get(&child).copied().unwrap_or_else(Instant::now);
            if descendants::is_in_own_group(child) && first_seen.elapsed() < HELPER_DELAY {
                self.deferred.insert(child, first_seen);
            } else {
                let _ = waitid(WaitId::Pid(child), WaitIdOptions::EXITED | WaitIdOptions::NOHANG);
            }
        }
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        descendants::reap_all();
    }
}

/// Returns true if a matching child is a zombie. It stays unreaped.
fn has_exited(child: WaitId<'_>) -> bool {
    matches!(waitid(child, WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT), Ok(Some(_)))
}
