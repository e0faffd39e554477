//! [`require`]: refuses a store that lacks a guarantee, with the cause.

use super::store::LockStore;
use crate::types::{Error, ErrorKind, Guarantees, Result};

/// Checks that `store` provides at least `least`. `subject` names the store in the error.
///
/// The error gives the facts that cause the shortfall and their remedies. Where no fact does, a change of
/// settings may not help, and it ends with `advice` instead.
pub(crate) fn require(
    store: &dyn LockStore,
    least: &Guarantees,
    subject: &str,
    advice: impl FnOnce() -> String,
) -> Result<()> {
    let shortfalls = store.guarantees().shortfalls(least);
    if shortfalls.is_empty() {
        return Ok(());
    }
    let facts = store.facts();
    let mut causes: Vec<_> = facts.iter().filter(|fact| shortfalls.iter().any(|short| fact.explains(short))).collect();
    // The servers of a cluster usually share a cause; `doctor` lists each of them.
    causes.sort_by_key(|fact| fact.code);
    causes.dedup_by_key(|fact| fact.code);
    let causes: Vec<_> = causes.iter().map(|fact| format!(" ({}: {})", fact.code, fact.finding().text)).collect();
    let mut text = shortfalls.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ") + &causes.concat();
    let is_explained = shortfalls.iter().all(|short| facts.iter().any(|fact| fact.explains(short)));
    if is_explained {
        text += "; run `leasehold doctor` for details";
    } else {
        text += &advice();
    }
    Err(Error::refused(ErrorKind::TooWeak, format!("{subject} lacks required guarantees: {text}")))
}
