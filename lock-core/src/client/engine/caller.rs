//! Which leases the calling code holds. A shutdown and the warning of a nested acquire both need to know.
//!
//! | source | covers | is exact |
//! |---|---|---|
//! | [`Scope`] | the work of `run`, `lead`, jobs and `while_held`, while it is polled | yes |
//! | [`Guards`] | any other guard, by the task or thread that acquired it | no: it may have moved, or belong to another future of the task |
//!
//! Neither ever decides a grant, so exclusion does not depend on them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::mem::DropGuard;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use super::lifecycle::Lifecycle;
use crate::contract::Claim;
use crate::types::sync::locked;

thread_local! {
    /// The scopes that this thread is inside, outermost first.
    static SCOPES: RefCell<Vec<Scope>> = const { RefCell::new(Vec::new()) };
}

/// The leases under which some work runs.
#[derive(Clone)]
pub(crate) struct Scope(Arc<[ScopedLease]>);

/// A lease of a [`Scope`].
pub(crate) struct ScopedLease {
    pub(crate) claim: Claim,
    /// Identifies the lease's handle.
    pub(crate) lifecycle: Arc<Lifecycle>,
}

impl Scope {
    pub(crate) fn new(leases: impl IntoIterator<Item = ScopedLease>) -> Scope {
        Scope(leases.into_iter().collect())
    }

    /// Runs one step of the work inside this scope.
    pub(crate) fn enter<T>(&self, step: impl FnOnce() -> T) -> T {
        // The list is gone if this runs in the destructor of another thread-local.
        let _ = SCOPES.try_with(|scopes| scopes.borrow_mut().push(self.clone()));
        let _leave = DropGuard::new((), |()| _ = SCOPES.try_with(|scopes| scopes.borrow_mut().pop()));
        step()
    }

    pub(super) fn leases(&self) -> &[ScopedLease] {
        &self.0
    }

    /// The scopes that the calling code is inside.
    pub(super) fn entered() -> Vec<Scope> {
        SCOPES.try_with(|scopes| scopes.borrow().clone()).unwrap_or_default()
    }

    /// Returns true if the calling code runs under a lease that `matches`.
    pub(super) fn any(matches: impl Fn(&ScopedLease) -> bool) -> bool {
        let found = SCOPES.try_with(|scopes| scopes.borrow().iter().any(|scope| scope.0.iter().any(&matches)));
        found.unwrap_or(false)
    }
}

/// The guards of one handle that no form of `run` owns.
#[derive(Default)]
pub(crate) struct Guards {
    claims: Mutex<BTreeMap<Caller, Claim>>,
    added: AtomicU64,
}

/// A task or thread at one point in time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Caller {
    owner: Owner,
    /// The number of guards that the handle had added until then.
    sequence: u64,
}

impl Caller {
    /// Another task or thread at the same point in time.
    pub(super) fn with_owner(self, owner: Owner) -> Caller {
        Caller { owner, ..self }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Task(tokio::task::Id),
    Thread(u64),
}

impl Owner {
    pub(super) fn current() -> Owner {
        // `ThreadId` has no order.
        static THREADS: AtomicU64 = AtomicU64::new(0);
        thread_local!(static THREAD: u64 = THREADS.fetch_add(1, Ordering::Relaxed));
        match tokio::task::try_id() {
            Some(task) => Owner::Task(task),
            None => Owner::Thread(THREAD.with(|number| *number)),
        }
    }
}

impl Guards {
    /// The calling task or thread, as of now.
    pub(crate) fn caller(&self) -> Caller {
        Caller { owner: Owner::current(), sequence: self.added.load(Ordering::Relaxed) }
    }

    /// Notes that the caller holds this lease, and returns the key for [`remove`](Guards::remove).
    pub(crate) fn add(&self, claim: &Claim) -> Caller {
        let key = Caller { owner: Owner::current(), sequence: self.added.fetch_add(1, Ordering::Relaxed) };
        locked(&self.claims).insert(key, claim.clone());
        key
    }

    pub(crate) fn remove(&self, key: Caller) {
        locked(&self.claims).remove(&key);
    }

    /// Returns true if the caller had a guard that `matches`, and still has it. A guard that its task has acquired
    /// since then belongs to another future.
    pub(super) fn any(&self, caller: Caller, matches: impl Fn(&Claim) -> bool) -> bool {
        let first = Caller { sequence: 0, ..caller };
        locked(&self.claims).range(first..caller).any(|(_, claim)| matches(claim))
    }
}
