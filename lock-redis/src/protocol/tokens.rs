//! [`Tokens`]: the realm, and the highest tokens that this process has seen in it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use lock_core::kit::{WEAKENED_EVENT, locked};
use lock_core::{FencingToken, Holder, LockName, Realm};

use crate::client::connection::Reply;
use crate::layout::keys::Keys;

/// The realm, and the highest tokens that this process has seen in it. This process is never granted such a token
/// again, even if the server has lost its counter.
#[derive(Debug, Default)]
pub(crate) struct Tokens(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// 32 hexadecimal digits; empty until it is read.
    id: Arc<str>,
    realm: Option<Realm>,
    /// By slot, since each slot has a separate counter.
    highest: BTreeMap<u16, u64>,
}

/// What a script needs in order to take a token.
pub(crate) struct Counter {
    pub(crate) key: String,
    pub(crate) realm_id: Arc<str>,
    /// The highest token seen by this process.
    pub(crate) known: u64,
    /// If false, a script that finds no counter replies `new`, so that the realm is checked first.
    pub(crate) may_be_new: bool,
}

/// The reply of a script that may take a token, and the id of that token's realm.
pub(crate) type TokenReply = (Reply, Arc<str>);

/// True if the text is a valid realm ID.
pub(crate) fn is_realm_id(text: &str) -> bool {
    text.parse::<Holder>().is_ok()
}

impl Tokens {
    /// The counter of a slot, as currently known.
    pub(crate) fn counter(&self, keys: &Keys, slot: u16) -> Counter {
        let (realm_id, known) = self.snapshot(slot);
        Counter { key: keys.counter(slot, &realm_id), realm_id, known, may_be_new: false }
    }

    /// The id of the realm, and the highest token seen in a slot.
    fn snapshot(&self, slot: u16) -> (Arc<str>, u64) {
        let state = locked(&self.0);
        (state.id.clone(), state.highest.get(&slot).copied().unwrap_or(0))
    }

    pub(crate) fn realm(&self) -> Realm {
        locked(&self.0).realm.clone().unwrap_or_else(|| realm_from_id(""))
    }

    /// Records the current realm. Returns true if it has changed.
    pub(crate) fn adopt(&self, id: &str) -> bool {
        let mut state = locked(&self.0);
        let is_new = *state.id != *id;
        if is_new {
            *state = State { id: id.into(), realm: Some(realm_from_id(id)), highest: BTreeMap::new() };
        }
        is_new
    }

    /// Records a token seen on a lock in the realm `id`, so that a counter that has fallen back is raised above it.
    /// Returns false if the token is too far ahead of `counter` to have come from it. Such a token was written by
    /// another program or manually, and is ignored because it would corrupt the counter that all locks share.
    pub(crate) fn observe(&self, id: &str, slot: u16, number: u64, counter: u64) -> bool {
        let mut state = locked(&self.0);
        if *state.id != *id {
            return true;
        }
        let highest = state.highest.entry(slot).or_default();
        let is_plausible = number <= counter.max(*highest).saturating_add(MAX_TOKEN_LEAD);
        if is_plausible {
            *highest = number.max(*highest);
        }
        is_plausible
    }

    /// Records a token from a message. Returns `None` if it is not of the current realm, or is too far ahead of the tokens
    /// that replies have shown.
    pub(crate) fn record_if_plausible(&self, id: &str, slot: u16, number: u64) -> Option<FencingToken> {
        let (current_id, highest) = self.snapshot(slot);
        if *current_id != *id || number > highest.saturating_add(MAX_TOKEN_LEAD) {
            return None;
        }
        Some(self.record(id, slot, number))
    }

    /// Records a token that was granted in the realm `id`.
    pub(crate) fn record(&self, id: &str, slot: u16, number: u64) -> FencingToken {
        let mut state = locked(&self.0);
        if *state.id != *id {
            return FencingToken::new(realm_from_id(id), number);
        }
        let highest = state.highest.entry(slot).or_default();
        *highest = number.max(*highest);
        FencingToken::new(state.realm.clone().unwrap_or_else(|| realm_from_id(id)), number)
    }
}

/// The most tokens that a counter can issue between two observations: a million per second for a week.
pub(crate) const MAX_TOKEN_LEAD: u64 = 1 << 40;

pub(crate) fn realm_from_id(id: &str) -> Realm {
    Realm::new(format!("redis:{id}"))
}

pub(crate) fn warn_if_raised(raised: bool, name: &LockName, number: u64) {
    if raised {
        tracing::warn!(
            name: WEAKENED_EVENT,
            target: "leasehold",
            store = "redis",
            %name,
            token = number,
            "the fencing counter was too low and was raised above the highest token seen by this process: the \
             server has lost data, and other tokens may be issued twice"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn implausible_token_is_ignored() {
        let tokens = Tokens::default();
        tokens.adopt("r");
        let known = || tokens.snapshot(0).1;
        assert!(
            tokens.observe("r", 0, 1_000, 7) && known() == 1_000,
            "a token above a lost counter should be recorded"
        );
        assert!(
            tokens.observe("r", 0, 1 << 60, 1 << 60) && known() == 1 << 60,
            "a token that matches its counter should be recorded"
        );
        assert!(tokens.observe("r", 1, MAX_TOKEN_LEAD, 0));
        assert!(!tokens.observe("r", 2, MAX_TOKEN_LEAD + 1, 0) && tokens.snapshot(2).1 == 0);
        assert!(!tokens.observe("r", 2, u64::MAX, 9) && tokens.snapshot(2).1 == 0);
        assert!(
            tokens.observe("another", 2, u64::MAX, 9) && tokens.snapshot(2).1 == 0,
            "a token of another realm should be ignored"
        );
    }

    #[test]
    fn grant_that_arrives_after_a_realm_change_keeps_its_realm() {
        let tokens = Tokens::default();
        tokens.adopt("new");
        assert_eq!(tokens.record("old", 0, 7).realm(), &realm_from_id("old"));
    }
}
