//! The rule that every fence follows. The SQL routines and the Redis script repeat it in their languages.
//!
//! A fence has a current realm, and [`Marks`] for each name in each realm. A lease has one token, or one per store
//! during a move. It is admitted if all of these hold:
//!
//! 1. One of its tokens is from the current realm.
//! 2. Each of its tokens reaches the marks of its own realm, whether that realm is current or not.
//! 3. If it is exclusive and has no realm in common with the lease that last raised the marks, each of its tokens is
//!    *above* the marks. An equal token belongs to a holder that the other lease has replaced.
//!
//! All its tokens are then recorded. Adopting a realm changes the current realm and nothing else.
//!
//! The first lease sets the current realm. If it has two tokens, the fence cannot tell how far the move has come. Both
//! realms are then current, until an admitted lease has only one of them.

use std::fmt;

use crate::types::{Error, ErrorKind, FencingToken, Realm, Share};

/// The highest numbers that were admitted for one name, within one realm.
///
/// An exclusive token is admitted if no greater one was, and a shared one if no greater *exclusive*
/// one was: others that share the name may have greater tokens and still hold it. With one mark,
/// the fence would refuse them. Numbers then never fall between two accesses that exclude each
/// other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Marks {
    /// The highest number of an exclusive token.
    pub(super) exclusive: u64,
    /// The highest number of all.
    pub(super) all: u64,
}

impl Marks {
    /// The marks that `token` alone would leave.
    fn of(token: &FencingToken) -> Marks {
        let exclusive = if token.is_shared() { 0 } else { token.number() };
        Marks { exclusive, all: token.number() }
    }

    fn raised_to(self, other: Marks) -> Marks {
        Marks { exclusive: self.exclusive.max(other.exclusive), all: self.all.max(other.all) }
    }

    /// The highest token that was admitted.
    pub(super) fn highest(self, realm: &Realm) -> FencingToken {
        let share = if self.exclusive == self.all { Share::Lock } else { Share::Read };
        FencingToken::new(realm.clone(), self.all).of_share(share)
    }
}

/// The marks of one name in one realm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RealmMarks {
    pub(super) realm: Realm,
    pub(super) marks: Marks,
    /// True if the lease that last raised the name's marks had a token from this realm.
    pub(super) is_last: bool,
}

/// The marks of one name in every realm, in the order of their first use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NameMarks {
    pub(super) realms: Vec<RealmMarks>,
}

impl NameMarks {
    pub(super) fn in_realm(&self, realm: &Realm) -> Option<&RealmMarks> {
        self.realms.iter().find(|seen| seen.realm == *realm)
    }

    /// Records the marks of one lease, in each of its realms.
    pub(super) fn raise(&mut self, raised: Vec<(Realm, Marks)>) {
        for seen in &mut self.realms {
            seen.is_last = false;
        }
        for (realm, marks) in raised {
            match self.realms.iter_mut().find(|seen| seen.realm == realm) {
                Some(seen) => {
                    seen.marks = seen.marks.raised_to(marks);
                    seen.is_last = true;
                }
                None => {
                    // Most names only ever have one realm, and a fence can have millions of names.
                    self.realms.reserve_exact(1);
                    self.realms.push(RealmMarks { realm, marks, is_last: true });
                }
            }
        }
    }
}

/// What a fence must store before it lets an admitted lease write.
pub(super) struct Admission {
    /// The current realms from now on: one, or the lease's two.
    pub(super) current: Vec<Realm>,
    /// The argument for [`NameMarks::raise`]; `None` if the marks already cover the lease.
    pub(super) raised: Option<Vec<(Realm, Marks)>>,
}

/// Which part of the rule a lease fails.
pub(super) enum Refusal {
    OtherRealm,
    Lower { token: FencingToken, seen: u64 },
    Replaced { token: FencingToken },
}

/// Applies the rule to a lease's tokens. `current` is empty for an unused fence.
pub(super) fn admit(current: &[Realm], seen: &NameMarks, lease: &FencingToken) -> Result<Admission, Refusal> {
    let tokens: Vec<FencingToken> = lease.in_each_store().collect();
    let current: Vec<Realm> = if current.is_empty() {
        tokens.iter().map(|token| token.realm().clone()).collect()
    } else {
        current.iter().filter(|realm| lease.in_realm(realm).is_some()).cloned().collect()
    };
    if current.is_empty() {
        return Err(Refusal::OtherRealm);
    }

    let is_comparable_with_last = seen.realms.iter().any(|seen| seen.is_last && lease.in_realm(&seen.realm).is_some());
    let mut raised = Vec::new();
    let mut is_changed = false;
    for token in tokens {
        let before = seen.in_realm(token.realm()).map(|seen| seen.marks);
        if let Some(before) = before {
            let lowest = if token.is_shared() { before.exclusive } else { before.all };
            if token.number() < lowest {
                return Err(Refusal::Lower { token, seen: lowest });
            }
            // Shared leases may have equal numbers, so an equal one can belong to a new holder.
            if token.number() == lowest && !token.is_shared() && !is_comparable_with_last {
                return Err(Refusal::Replaced { token });
            }
        }
        let after = before.unwrap_or_default().raised_to(Marks::of(&token));
        is_changed |= before != Some(after);
        raised.push((token.realm().clone(), after));
    }
    Ok(Admission { current, raised: is_changed.then_some(raised) })
}

impl Refusal {
    /// The error for `lease`. `of` names the lock. The rest describes the fence, for a lease from another realm: what
    /// it has seen, and how it adopts a realm.
    pub(super) fn into_error(
        self,
        lease: &FencingToken,
        of: impl fmt::Display,
        has_seen: impl fmt::Display,
        adopt: &str,
    ) -> Error {
        const RETRY: &str = "stop this work and acquire the lock again";
        let text = match self {
            Refusal::OtherRealm => format!(
                "the fence refuses token {lease}{of}: it {has_seen}, and tokens from different realms are not \
                 comparable; during a move, send the sequencer, which has both tokens; if the store was replaced, \
                 restored or upgraded, stop its old lock holders and {adopt}"
            ),
            Refusal::Lower { token, seen } => {
                format!("the fence refuses token {token}{of}: it has seen {seen} from a later holder; {RETRY}")
            }
            Refusal::Replaced { token } => {
                format!("the fence refuses token {token}{of}: it has seen a later holder from another realm; {RETRY}")
            }
        };
        Error::refused(ErrorKind::Fenced, text)
    }
}
