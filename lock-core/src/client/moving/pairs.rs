//! Matching the entries that two stores have for one name.

use super::sides::Sides;
use crate::types::{FencingToken, HeldBy};

/// One lease's entry in each store.
pub(super) type Pair = Sides<Option<HeldBy>>;

/// Matches the entries of two stores. Those of only the new one come first, because the others may be waiting for them.
pub(super) fn of(holders: Sides<Vec<HeldBy>>) -> Vec<Pair> {
    let mut unmatched = holders.new;
    let mut matched = Vec::new();
    for entry in holders.old {
        let position = unmatched.iter().position(|other| is_same_holder(&entry, other));
        let new = position.map(|at| unmatched.remove(at));
        matched.push(Pair { old: Some(entry), new });
    }
    // A minimum hold may not keep its holder's ID. Holds are matched last, so that none takes another's counterpart.
    for pair in &mut matched {
        if let Some(entry) = &pair.old
            && entry.vacant
            && pair.new.is_none()
        {
            let position = unmatched.iter().position(|other| is_hold_like(entry, other));
            pair.new = position.map(|at| unmatched.remove(at));
        }
    }
    let mut pairs = Vec::new();
    for entry in unmatched {
        pairs.push(Pair { old: None, new: Some(entry) });
    }
    pairs.append(&mut matched);
    pairs
}

/// True if both entries name the same holder.
pub(super) fn is_same_holder(entry: &HeldBy, other: &HeldBy) -> bool {
    entry.holder.is_some() && other.holder == entry.holder
}

/// True if `other` is a minimum hold that blocks what `hold` does.
pub(super) fn is_hold_like(hold: &HeldBy, other: &HeldBy) -> bool {
    other.vacant && other.share.limit() == hold.share.limit()
}

/// One holder's entries in both stores, as one. Its lease ends with the first, and a vacancy with the last.
pub(super) fn joined(old: HeldBy, new: &HeldBy) -> HeldBy {
    let vacant = old.vacant || new.vacant;
    let remaining = match (old.remaining, new.remaining) {
        (Some(old), Some(new)) if vacant => Some(old.max(new)),
        (Some(old), Some(new)) => Some(old.min(new)),
        (old, new) => old.or(new),
    };
    let token = joined_token(old.token.clone(), new.token.as_ref());
    HeldBy { vacant, remaining, token, ..old }
}

/// The old store's token, with the new store's in it if there is one.
pub(super) fn joined_token(old: Option<FencingToken>, new: Option<&FencingToken>) -> Option<FencingToken> {
    match (old, new) {
        (Some(old), Some(new)) => Some(old.with_new_store(new)),
        (old, _) => old,
    }
}
