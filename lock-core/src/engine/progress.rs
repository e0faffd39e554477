//! [`Progress`]: tells a call that waits behind others from one whose reply is lost.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::call::answer_within;
use crate::types::{Moment, Result};

/// The answers to the calls of one kind.
///
/// Thousands of calls that begin at once wait for each other, in the store's client or at its
/// server: the last of them for longer than one call may take. It is not lost while the store
/// answers those before it.
#[derive(Default)]
pub(super) struct Progress {
    answers: AtomicU64,
    /// The latest beginning of a call that was answered, in nanoseconds.
    newest_answered: AtomicU64,
}

/// While others are answered, a call gets this fraction of its time limit again and again: a quarter.
/// Calls that begin within that time of each other may be answered in any order.
const EXTENSIONS_PER_LIMIT: u32 = 4;

impl Progress {
    /// Answer of `call`, which began at `began`. `None` if none comes within `limit`, and no other
    /// call is answered any more, or one that began later was.
    pub(super) async fn answer_within<T>(
        &self,
        limit: Duration,
        doing: &str,
        began: Moment,
        call: impl Future<Output = Result<T>>,
    ) -> Option<Result<T>> {
        let mut call = pin!(call);
        let mut patience = limit;
        loop {
            let answers = self.answers.load(Ordering::Relaxed);
            if let Some(answer) = answer_within(patience, doing, call.as_mut()).await {
                if answer.is_ok() {
                    self.answers.fetch_add(1, Ordering::Relaxed);
                    self.newest_answered.fetch_max(began.as_nanos(), Ordering::Relaxed);
                }
                return Some(answer);
            }
            patience = limit / EXTENSIONS_PER_LIMIT;
            let is_overtaken = self.newest_answered.load(Ordering::Relaxed) > began.after(patience).as_nanos();
            if is_overtaken || self.answers.load(Ordering::Relaxed) == answers {
                return None;
            }
        }
    }
}
