//! [`TurnWatch`]: warns if a level's turn has gone to a re-entry that nobody polls. It never decides a turn.
//!
//! A level is *idle* while every turn that has begun has also ended. If a re-entry waits at an idle level, an earlier
//! one has been given the turn and has not begun. Slow work keeps its turn, so its level is not idle.

use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::time::sleep;

use super::validity::Validity;
use crate::support::observe;

/// Checks are counted instead of time, so that one long pause of all the re-entries causes no warning.
const CHECKS_PER_TTL: u32 = 4;

/// Counts the turns of one level.
#[derive(Default)]
pub(super) struct TurnWatch {
    begun: AtomicUsize,
    ended: AtomicUsize,
    has_warned: AtomicBool,
}

impl TurnWatch {
    pub(super) fn note_begin(&self) {
        self.begun.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn note_end(&self) {
        self.ended.fetch_add(1, Ordering::Relaxed);
    }

    /// Warns, once for the level, if it stays idle for a TTL. A re-entry polls this while it waits.
    pub(super) async fn warn_if_stalled(&self, lease: &Validity) -> ! {
        let mut idle_checks = 0;
        while idle_checks < CHECKS_PER_TTL {
            let ended_before = self.ended.load(Ordering::Relaxed);
            sleep(lease.ttl() / CHECKS_PER_TTL).await;
            let has_stayed_idle = self.begun.load(Ordering::Relaxed) == ended_before;
            idle_checks = if has_stayed_idle { idle_checks + 1 } else { 0 };
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            observe::turn_not_begun(lease.name());
        }
        pending().await
    }
}
