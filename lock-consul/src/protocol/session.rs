//! The session that the renewed locks of one TTL share.

use std::collections::HashMap;
use std::sync::Mutex;

use lock_core::kit::{SessionHandle, locked};
use lock_core::{Claim, LossReason, Session};

/// Each renewal reads all keys of a session, so another one is opened beyond this number.
const MAX_KEYS: usize = 16_384;

pub(crate) struct SharedSession {
    pub(super) session: Session,
    pub(super) id: String,
    /// Consul cannot list the keys of a session.
    keys: Mutex<SessionKeys>,
}

#[derive(Default)]
struct SessionKeys {
    /// The keys that the session may have, each with the number of its last addition.
    by_name: HashMap<String, u64>,
    additions: u64,
    /// The number of withdrawal keys, which stay until the session ends.
    withdrawals: usize,
}

impl SharedSession {
    pub(super) fn new(session: Session, id: String) -> SharedSession {
        SharedSession { session, id, keys: Mutex::default() }
    }

    /// Puts a claim on the session before its key is requested, so that the key is never taken for an orphan.
    pub(super) fn carry(&self, claim: &Claim, key: &str) {
        let keys = locked(&self.keys);
        self.session.carry(claim);
        drop(keys);
        if self.session.carries(claim) {
            self.add_key(key);
        } else {
            // This late request has no claim that keeps its key listed until it is applied, so the key is never forgotten.
            locked(&self.keys).by_name.insert(key.to_owned(), u64::MAX);
        }
    }

    /// Ends the session in this process if it is valid and carries no claim.
    pub(super) fn end_if_unused(&self) -> bool {
        // Excludes `carry`.
        let _keys = locked(&self.keys);
        let is_unused = self.session.is_valid() && self.session.claims().is_empty();
        if is_unused {
            self.session.end(LossReason::SessionEnded);
        }
        is_unused
    }

    pub(super) fn count_withdrawal(&self) {
        locked(&self.keys).withdrawals += 1;
    }

    fn add_key(&self, key: &str) {
        let keys = &mut *locked(&self.keys);
        keys.additions += 1;
        keys.by_name.insert(key.to_owned(), keys.additions);
    }

    pub(super) fn keys(&self) -> Vec<String> {
        locked(&self.keys).by_name.keys().cloned().collect()
    }

    pub(super) fn additions(&self) -> u64 {
        locked(&self.keys).additions
    }

    /// Forgets the keys that the session cannot have. A key that was added after `additions` was read stays,
    /// because it belongs to a claim that the caller has not seen.
    pub(super) fn retain_keys(&self, additions: u64, may_have: impl Fn(&str) -> bool) {
        locked(&self.keys).by_name.retain(|key, number| *number > additions || may_have(key));
    }
}

impl SessionHandle for SharedSession {
    fn session(&self) -> &Session {
        &self.session
    }

    fn has_room(&self) -> bool {
        let keys = locked(&self.keys);
        keys.by_name.len() + keys.withdrawals < MAX_KEYS
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lock_core::Clock;

    use super::*;

    #[test]
    fn key_added_during_orphan_check_is_retained() {
        let session = Session::start(&Clock::system()).established(1, Duration::from_secs(10));
        let shared = SharedSession::new(session, "5ca1ab1e".to_owned());
        for key in ["released", "taken again", "wanted"] {
            shared.add_key(key);
        }
        let additions = shared.additions();
        // The orphan check has not seen the claims of these keys.
        for key in ["taken again", "new"] {
            shared.add_key(key);
        }
        shared.retain_keys(additions, |key| key == "wanted");
        let mut keys = shared.keys();
        keys.sort();
        assert_eq!(keys, ["new", "taken again", "wanted"]);
    }
}
