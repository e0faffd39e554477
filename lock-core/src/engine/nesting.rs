//! [`Nesting`]: warns of a caller that waits for a name that it holds.

use std::sync::Arc;

use super::caller::Scope;
use super::request::AcquireRequest;
use super::shared::Engine;
use crate::contract::Claim;
use crate::observe;
use crate::types::{Holder, Moment, Space};

/// The check of one waiter, which warns at most once.
#[derive(Default)]
pub(super) struct Nesting {
    /// When to look at the task's guards again. Another future or task may own the guard, and gets one TTL to
    /// release it.
    pub(super) recheck_at: Option<Moment>,
}

impl Nesting {
    /// Checks a caller that starts to wait for the `obstacle`, which it may hold through another handle.
    pub(super) fn check(engine: &Engine, wanted: &AcquireRequest, obstacle: Option<Holder>) -> Nesting {
        if !wanted.warns_of_nesting {
            return Nesting::default();
        }
        let is_nested = Scope::any(|lease| {
            let is_same_store =
                Arc::ptr_eq(&lease.lifecycle, &engine.lifecycle) || obstacle == Some(lease.claim.holder());
            is_same_store && blocks(&lease.claim, wanted)
        });
        if is_nested {
            observe::nested_acquire(&wanted.name);
        } else if has_guard(engine, wanted) {
            return Nesting { recheck_at: Some(engine.clock.now().after(wanted.ttl)) };
        }
        Nesting::default()
    }

    pub(super) fn recheck(&mut self, engine: &Engine, wanted: &AcquireRequest) {
        self.recheck_at = None;
        if has_guard(engine, wanted) {
            observe::nested_acquire(&wanted.name);
        }
    }
}

fn has_guard(engine: &Engine, wanted: &AcquireRequest) -> bool {
    // Permits are commonly acquired by one task and handed to others.
    if wanted.share.space() == Space::Permits {
        return false;
    }
    wanted.caller.is_some_and(|caller| engine.guards.any(caller, |claim| blocks(claim, wanted)))
}

fn blocks(claim: &Claim, wanted: &AcquireRequest) -> bool {
    wanted.is_for_name_of(claim) && !claim.deadline().is_over()
}
