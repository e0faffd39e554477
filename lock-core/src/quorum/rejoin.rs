//! Requests a renewed lease again from the members that lack it.

use std::sync::Arc;
use std::time::Duration;

use super::Quorum;
use super::vote::{Votes, turn_timeout};

impl Quorum {
    /// After a majority has renewed a lease, requests it from the members that were down when it was granted or
    /// have lost it since. Otherwise one more failure could lose the lease even though a majority is up.
    ///
    /// The responses are not awaited; the next renewal finds the new leases.
    pub(super) fn rejoin(&self, votes: &Arc<Votes>, missing: Vec<usize>, limit: Duration) {
        if missing.is_empty() {
            return;
        }
        drop(self.each_of(missing, |at, store| {
            let (member_set, votes, rules) = (self.member_set.clone(), votes.clone(), self.rules());
            async move {
                let Ok(store) = store else { return };
                let Some(lease) = votes.ask_again(at, &*store, &rules, limit, turn_timeout(limit)).await else {
                    return;
                };
                if let Some(realm) = rules.unseated_realm(&lease) {
                    member_set.suspect(at, realm);
                } else if let Some(token) = votes.token(&rules.membership.realm) {
                    // Make this member report the token too. If it has a greater one, that stays: the majority
                    // that acknowledged the token is enough.
                    let _ = votes.each[at].raise(at, &*store, token, limit).await;
                }
            }
        }));
    }
}
