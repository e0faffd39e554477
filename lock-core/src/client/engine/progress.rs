//! [`Progress`]: tells a release that waits behind other releases from one that is lost.
//!
//! A release waits for as long as the [backlog](super::backlog) before it is answered. But the releases of a burst may
//! complete in any order, so it also waits while other releases are answered, until a later one is among them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::backlog::Backlog;
use crate::contract::call::answer_with_extensions;
use crate::types::{Moment, Result};

/// The store's recent answers to releases.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of releases that have succeeded.
    answers: AtomicU64,
    /// The latest start time of a completed release, in nanoseconds.
    newest_answered: AtomicU64,
}

impl Progress {
    /// Awaits a release that started at `began`. Returns `None` once `limit` and its extensions have passed.
    pub(super) async fn answer_within<T>(
        &self,
        backlog: &Backlog,
        limit: Duration,
        began: Moment,
        release: impl Future<Output = Result<T>> + Unpin,
    ) -> Option<Result<T>> {
        let mut answers_seen = self.answers.load(Ordering::Relaxed);
        let extension = || {
            let answers = self.answers.load(Ordering::Relaxed);
            let are_others_answered = answers != answers_seen;
            answers_seen = answers;
            let burst_ends = began.after(backlog.burst_time());
            let is_overtaken = self.newest_answered.load(Ordering::Relaxed) > burst_ends.as_nanos();

            let time_left = backlog.time_left(began);
            if are_others_answered && !is_overtaken { time_left.max(backlog.burst_time()) } else { time_left }
        };
        let answer = answer_with_extensions(limit, extension, "a release", backlog.track(began, release)).await;
        if let Some(Ok(_)) = answer {
            self.answers.fetch_add(1, Ordering::Relaxed);
            self.newest_answered.fetch_max(began.as_nanos(), Ordering::Relaxed);
        }
        answer
    }
}
