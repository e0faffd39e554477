//! [`Tokens`]: the token of a new valid guard exceeds that of every earlier guard with which it conflicts. A fence
//! relies on nothing else.

use std::collections::HashMap;

use lock_core::{FencingToken, Holder, LockName, Realm, Share};

use crate::failure::assert_safe;

#[derive(Default)]
pub(super) struct Tokens(HashMap<(LockName, Realm), Highest>);

#[derive(Default)]
struct Highest {
    of_all: Option<Grant>,
    of_exclusive: Option<Grant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Grant {
    number: u64,
    holder: Holder,
}

impl Tokens {
    pub(super) fn check_grant(&mut self, name: &LockName, token: &FencingToken, holder: Holder, share: Share) {
        // During a move, a guard has a token in each store.
        if let Some(in_new_store) = token.in_new_store() {
            self.raise(name, &in_new_store, holder, share);
        }
        self.raise(name, token, holder, share);
    }

    fn raise(&mut self, name: &LockName, token: &FencingToken, holder: Holder, share: Share) {
        let highest = self.0.entry((name.clone(), token.realm().clone())).or_default();
        let own = Grant { number: token.number(), holder };
        let conflicting = if share.is_exclusive() { highest.of_all } else { highest.of_exclusive };
        if let Some(earlier) = conflicting {
            // A supplied holder may resume its lease, which keeps its token.
            assert_safe!(earlier.number < own.number || earlier == own, "on {name}, {own:?} follows {earlier:?}");
        }
        highest.of_all = highest.of_all.max(Some(own));
        if share.is_exclusive() {
            highest.of_exclusive = Some(own);
        }
    }
}
