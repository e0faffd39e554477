//! [`Withdrawal`]: releases the votes of a request that was not granted.
//!
//! A withdrawal runs on the caller's runtime. If a later attempt wins without a slow member, and that runtime then
//! idles or ends while the guard lives on, the withdrawal stays unfinished there. That member never joins the lease,
//! which so survives one failed member fewer.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::Quorum;
use super::call::{interrupted, undecided};
use super::vote::Votes;
use crate::contract::Claim;
use crate::types::{Effect, Error, ErrorKind, Result};

/// One release at each member that may hold a claim. The releases continue if this is dropped.
pub(super) struct Withdrawal {
    answers: mpsc::UnboundedReceiver<(usize, Result<()>)>,
    /// The members whose release is still in flight.
    outstanding: Vec<usize>,
    /// An error for each member whose release failed.
    failed: Vec<Error>,
}

impl Quorum {
    /// Starts to release whatever the claim may hold at each member.
    pub(super) fn withdraw(&self, claim: &Claim, votes: &Arc<Votes>, limit: Duration) -> Withdrawal {
        // Clear `wanted` before reading `may_hold`, as in a release.
        votes.set_wanted(false);
        let held: Vec<_> = (0..self.len()).filter(|at| votes.each[*at].may_hold()).collect();
        // A release without a token could end a later lease of this holder if it were applied again.
        let is_retired = held.iter().any(|at| !self.member_set.has_tokens() || votes.each[*at].claim().is_in_doubt());
        if is_retired {
            claim.retire();
        }
        let answers = self.each_of(held.iter().copied(), |at, store| {
            let votes = votes.clone();
            let claim = claim.clone();
            let releasing = self.releasing.subscribe();
            async move {
                let _releasing = releasing;
                votes.withdraw(at, &*store?, &claim, is_retired, limit).await
            }
        });
        Withdrawal { answers, outstanding: held, failed: Vec::new() }
    }
}

impl Withdrawal {
    /// Waits until the releases at these members have ended.
    pub(super) async fn wait_for(&mut self, members: &[usize]) {
        while self.outstanding.iter().any(|at| members.contains(at)) {
            self.count_next_answer().await;
        }
    }

    /// Waits until fewer than `too_many` members may have a vote of the claim, so that others can get a majority.
    ///
    /// # Errors
    ///
    /// `Unavailable`, with an unknown effect, if too many releases fail.
    pub(super) async fn confirm(mut self, too_many: usize) -> Result<()> {
        while self.outstanding.len() + self.failed.len() >= too_many {
            if self.failed.len() >= too_many {
                return Err(self.unconfirmed());
            }
            self.count_next_answer().await;
        }
        Ok(())
    }

    /// The error is retryable whatever the releases met, because the next request may still be granted.
    fn unconfirmed(&self) -> Error {
        let text = format!("the lock was not granted, and {} members may have kept a vote", self.failed.len());
        let cause = undecided(text, &self.failed, Effect::Unknown);
        Error::new(ErrorKind::Unavailable, Effect::Unknown, cause.to_string()).with_source(cause)
    }

    async fn count_next_answer(&mut self) {
        let Some((at, answer)) = self.answers.recv().await else {
            // The tasks ended with their runtime.
            self.failed.extend(self.outstanding.drain(..).map(|_| interrupted()));
            return;
        };
        self.outstanding.retain(|other| *other != at);
        if let Err(error) = answer {
            self.failed.push(error);
        }
    }
}
