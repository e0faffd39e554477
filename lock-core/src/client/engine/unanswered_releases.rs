//! [`UnansweredReleases`]: the releases of caller-supplied holders that the store may still apply.
//!
//! A release names its lease's token, so it cannot end a later lease. But the holder's next claim resumes the same lease
//! if that is still alive. For example, A's release is delayed, and its retries fail until the withdrawal gives up after
//! one TTL. Meanwhile a delayed request or renewal extends the lease. A acquires again and gets that lease, the release
//! arrives, and B is granted while A's guard is valid.
//!
//! So the next claim repeats such a release before its request. Once that is answered, the old lease is gone. A holder that
//! is never used again keeps its entry until the last handle is dropped, because nothing bounds the delay of a release. That
//! costs about 1 kB. During a move between stores, a failed try can cost as much.

use std::collections::HashMap;
use std::sync::Mutex;

use super::reused_holders::Key;
use crate::contract::Claim;
use crate::types::sync::locked;

/// For each holder and name, the first claim whose release is unanswered. Later claims have sent no request since.
#[derive(Default)]
pub(super) struct UnansweredReleases(Mutex<HashMap<Key, Claim>>);

impl UnansweredReleases {
    /// Notes that a release of this claim may still be applied.
    pub(super) fn note_unanswered(&self, claim: &Claim) {
        // Without tokens, no answer would make the earlier copy harmless. The holder waits for one TTL instead.
        let Some(token) = claim.token() else { return };
        // The token zero ends no lease. A retired claim may have released a part of itself under that part's token.
        if token > 0 || claim.is_retired() {
            locked(&self.0).entry(Key::of(claim)).or_insert_with(|| claim.clone());
        }
    }

    pub(super) fn note_answered(&self, claim: &Claim) {
        let key = Key::of(claim);
        let mut claims = locked(&self.0);
        if claims.get(&key).is_some_and(|unanswered| unanswered.is(claim)) {
            claims.remove(&key);
        }
    }

    /// The earlier claim that must be released before this one is requested.
    pub(super) fn before(&self, claim: &Claim) -> Option<Claim> {
        if !claim.reuses_holder() {
            return None;
        }
        locked(&self.0).get(&Key::of(claim)).cloned()
    }

    /// Forgets all claims, once no acquire can follow. A claim can refer to its engine, and would keep it alive.
    pub(super) fn clear(&self) {
        // Dropping a claim may run the store's code, which must not happen under the lock.
        let claims = std::mem::take(&mut *locked(&self.0));
        drop(claims);
    }
}
