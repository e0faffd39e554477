//! [`Nesting`]: warns of a caller that waits for a name that it holds.
//!
//! | the name is held by | the warning comes |
//! |---|---|
//! | work around the call | at once |
//! | a guard that the task acquired | after one TTL, because another future or task may own the guard and release it |
//! | a [`Spawner`] of the task | after one TTL, because it may stop waiting for the task |

use std::sync::Arc;

use super::caller::{Caller, Scope, ScopedLease};
use super::request::AcquireRequest;
use super::shared::Engine;
use super::work_task::Spawner;
use crate::contract::Claim;
use crate::support::observe;
use crate::types::{Holder, Moment, Space};

/// The check of one waiter, which warns at most once.
#[derive(Default)]
pub(super) struct Nesting {
    /// When to look at the task's guards and spawners again.
    pub(super) recheck_at: Option<Moment>,
    obstacle: Option<Holder>,
}

impl Nesting {
    /// Checks a caller that starts to wait for the `obstacle`, which it may hold through another handle.
    pub(super) fn check(engine: &Engine, wanted: &AcquireRequest, obstacle: Option<Holder>) -> Nesting {
        if !wanted.warns_of_nesting {
            return Nesting::default();
        }
        let wait = Wait { engine, wanted, obstacle };
        if Scope::any(|lease| wait.is_for_lease(lease)) {
            observe::nested_acquire(&wanted.name);
        } else if wait.is_for_own_guard() || wait.is_for_spawner() {
            return Nesting { recheck_at: Some(engine.clock.now().after(wanted.ttl)), obstacle };
        }
        Nesting::default()
    }

    pub(super) fn recheck(&mut self, engine: &Engine, wanted: &AcquireRequest) {
        self.recheck_at = None;
        let wait = Wait { engine, wanted, obstacle: self.obstacle };
        if wait.is_for_own_guard() {
            observe::nested_acquire(&wanted.name);
        } else if wait.is_for_spawner() {
            observe::waiting_for_spawner(&wanted.name);
        }
    }
}

/// What the calling code waits for.
struct Wait<'a> {
    engine: &'a Engine,
    wanted: &'a AcquireRequest,
    obstacle: Option<Holder>,
}

impl Wait<'_> {
    fn is_for_own_guard(&self) -> bool {
        self.wanted.caller.is_some_and(|caller| self.is_for_guard_of(caller))
    }

    fn is_for_spawner(&self) -> bool {
        let Some(caller) = self.wanted.caller else { return false };
        Spawner::awaiting_this_task().any(|spawner| {
            let mut leases = spawner.scopes.iter().flat_map(Scope::leases);
            leases.any(|lease| self.is_for_lease(lease)) || self.is_for_guard_of(caller.with_owner(spawner.owner))
        })
    }

    fn is_for_lease(&self, lease: &ScopedLease) -> bool {
        let is_same_store =
            Arc::ptr_eq(&lease.lifecycle, &self.engine.lifecycle) || self.obstacle == Some(lease.claim.holder());
        is_same_store && self.is_for_claim(&lease.claim)
    }

    fn is_for_guard_of(&self, caller: Caller) -> bool {
        // Permits are commonly acquired by one task and handed to others.
        if self.wanted.share.space() == Space::Permits {
            return false;
        }
        self.engine.guards.any(caller, |claim| self.is_for_claim(claim))
    }

    fn is_for_claim(&self, claim: &Claim) -> bool {
        self.wanted.is_for_name_of(claim) && !claim.deadline().is_over()
    }
}
