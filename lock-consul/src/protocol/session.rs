//! [`SharedSession`]: a session of Consul that carries the locks of one TTL.

use std::collections::HashMap;
use std::sync::Mutex;

use lock_core::kit::{SessionHandle, locked};
use lock_core::{Claim, LossReason, Session};

/// A session of Consul that carries the renewed locks of one TTL.
pub(crate) struct SharedSession {
    pub(crate) session: Session,
    pub(crate) id: String,
    /// Consul does not tell which keys a session has.
    keys: Mutex<Keys>,
}

/// The keys that a session may have, each with the number of its last addition.
#[derive(Default)]
struct Keys {
    by_name: HashMap<String, u64>,
    additions: u64,
    /// Number of keys that withdraw requests. They stay until the session ends.
    withdrawals: usize,
}

/// Maximum number of keys on a session, all of which each renewal reads. Beyond it another one is
/// opened.
const MAX_KEYS: usize = 16_384;

impl SharedSession {
    pub(crate) fn new(session: Session, id: String) -> SharedSession {
        SharedSession { session, id, keys: Mutex::default() }
    }

    /// The number of a session for the core: the first part of its random id.
    pub(crate) fn number_of(id: &str) -> u64 {
        let digits: String = id.chars().filter(char::is_ascii_hexdigit).take(16).collect();
        u64::from_str_radix(&digits, 16).unwrap_or_default()
    }

    /// Puts a claim on the session, before its key is asked for. From then on that key is no orphan.
    pub(crate) fn carry(&self, claim: &Claim, key: &str) {
        let keys = locked(&self.keys);
        self.session.carry(claim);
        drop(keys);
        self.add_key(key);
    }

    /// Ends the session in this process if it is valid and carries no claim.
    pub(crate) fn end_if_unused(&self) -> bool {
        // No claim is added meanwhile.
        let _keys = locked(&self.keys);
        let is_unused = self.session.is_valid() && self.session.claims().is_empty();
        if is_unused {
            self.session.end(LossReason::SessionEnded);
        }
        is_unused
    }

    pub(crate) fn count_withdrawal(&self) {
        locked(&self.keys).withdrawals += 1;
    }

    /// Notes a key after the session carries its claim.
    fn add_key(&self, key: &str) {
        let mut keys = locked(&self.keys);
        keys.additions += 1;
        let number = keys.additions;
        match keys.by_name.get_mut(key) {
            Some(last) => *last = number,
            None => _ = keys.by_name.insert(key.to_owned(), number),
        }
    }

    pub(crate) fn keys(&self) -> Vec<String> {
        locked(&self.keys).by_name.keys().cloned().collect()
    }

    /// The number of the last addition.
    pub(crate) fn additions(&self) -> u64 {
        locked(&self.keys).additions
    }

    /// Forgets the keys that it cannot have any more, of those that were last added before this
    /// number was read. One that was added since belongs to a claim that the caller has not seen.
    pub(crate) fn retain_keys(&self, additions: u64, may_have: impl Fn(&str) -> bool) {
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
    fn a_key_that_was_added_while_others_were_compared_stays() {
        let session = Session::start(&Clock::system()).established(1, Duration::from_secs(10));
        let shared = SharedSession::new(session, "5ca1ab1e".to_owned());
        ["released", "taken again", "wanted"].iter().for_each(|key| shared.add_key(key));
        let additions = shared.additions();
        // Their claims are not among those that were compared.
        ["taken again", "new"].iter().for_each(|key| shared.add_key(key));
        shared.retain_keys(additions, |key| key == "wanted");
        let mut keys = shared.keys();
        keys.sort();
        assert_eq!(keys, ["new", "taken again", "wanted"]);
    }

    #[test]
    fn a_session_has_the_number_that_its_id_begins_with() {
        assert_eq!(SharedSession::number_of("5ca1ab1e-0000-0000-0000-000000000001"), 0x5ca1_ab1e_0000_0000);
    }
}
