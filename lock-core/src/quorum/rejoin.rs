//! Asks members again that do not have a lease which the others renew.

use std::sync::Arc;
use std::time::Duration;

use super::Quorum;
use super::vote::{Votes, patience};

impl Quorum {
    /// Asks members for a lease that they do not have, after a majority has renewed it. They were
    /// down when it was granted, or have lost it since. Without them it would be lost with one more
    /// member, although a majority is up.
    ///
    /// Nobody awaits their answers: the next renewal finds their leases.
    pub(super) fn rejoin(&self, votes: &Arc<Votes>, missing: Vec<usize>, limit: Duration) {
        if missing.is_empty() {
            return;
        }
        drop(self.each_of(missing, |at, store| {
            let (roster, votes, rules) = (self.roster.clone(), votes.clone(), self.rules());
            async move {
                let Ok(store) = store else { return };
                let Some(lease) = votes.ask_again(at, &*store, &rules, limit, patience(limit)).await else { return };
                if let Some(realm) = rules.stranger(&lease) {
                    roster.suspect(at, realm);
                } else if let Some(token) = votes.token(&rules.membership.realm) {
                    // So that this member shows the token as well. If its own is greater, that one
                    // stays: the majority that has acknowledged the token is enough.
                    let _ = votes.each[at].raise(at, &*store, token, limit).await;
                }
            }
        }));
    }
}
