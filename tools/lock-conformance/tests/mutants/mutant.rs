//! [`Mutant`]: the memory store behind a wrapper that can break any promise.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::{
    BreakMode, Claim, FencingToken, HeldBy, Holder, LockName, LockStore, MemoryStore, Realm, Result, Share, Space,
};

use super::flaw::Flaw;

/// The memory store with one flaw. Cloning gives the same store.
///
/// Each claim has a *shadow*, which the inner store sees in its place, so that a flaw can change
/// its name, its TTL, its share, its value and whether it queues. Without a flaw the wrapper must pass the suite.
#[derive(Clone, Debug)]
pub(crate) struct Mutant {
    pub(super) inner: MemoryStore,
    pub(super) flaw: Flaw,
    pub(super) state: Arc<State>,
    /// A realm that is unique to this handle.
    pub(super) handle: Realm,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The claims behind the shadows, by the shadows' holders.
    pub(super) claims: Mutex<HashMap<Holder, Claim>>,
    /// Token counters, for flaws that generate tokens.
    pub(super) tokens: Mutex<HashMap<LockName, u64>>,
    /// The granted holders, with the TTL and the token of the answer.
    pub(super) granted: Mutex<HashMap<Holder, (Duration, Option<FencingToken>)>>,
    /// Waiters, for flaws that keep a separate queue.
    pub(super) waiting: Mutex<HashMap<LockName, Vec<Holder>>>,
    /// The last published value of each name, for a mutant that keeps it.
    pub(super) values: Mutex<HashMap<LockName, Vec<u8>>>,
    /// The holders that have requested a lock.
    pub(super) requested: Mutex<HashSet<Holder>>,
    /// Per-handle quorum records, for flaws that do not share them.
    pub(super) records: Mutex<HashMap<Realm, String>>,
    /// A call counter, for flaws that affect every n-th call.
    pub(super) count: AtomicU64,
}

struct Shadow(Claim);

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap()
}

impl Mutant {
    pub(crate) fn new(flaw: Flaw) -> Mutant {
        let inner = match flaw {
            Flaw::ReadersIgnoreAWaitingWriter
            | Flaw::MarkEndsWithTheLastReader
            | Flaw::MarkBlocksReaderRetry
            | Flaw::TriesLeaveMarks
            | Flaw::ReleaseLeavesTheMark => MemoryStore::new().without_queue(),
            _ => MemoryStore::new(),
        };
        Mutant { inner, flaw, state: Arc::default(), handle: Realm::fresh("mutant") }
    }

    /// Opens a handle, as another process would.
    pub(crate) fn open(&self) -> Mutant {
        Mutant { handle: Realm::fresh("mutant"), ..self.clone() }
    }

    /// The name in the inner store.
    pub(super) fn name(&self, name: &LockName) -> LockName {
        let text = name.as_str();
        let changed = match self.flaw {
            Flaw::NamesFoldCase => text.to_lowercase(),
            Flaw::NamesAreCut => text.char_indices().filter(|(at, _)| *at < 64).map(|(_, c)| c).collect(),
            Flaw::NamesEndAtASlash => text.split('/').find(|part| !part.is_empty()).unwrap_or("/").to_owned(),
            Flaw::NamesAreTrimmed => text.trim_end_matches(' ').to_owned(),
            Flaw::NamesAreDecoded => text.replace("%2F", "/"),
            Flaw::NamesLoseAccents => text.replace("e\u{301}", "é"),
            Flaw::NamesAreHashedToTwoBytes => {
                let hash = text.bytes().fold(5381_u64, |hash, byte| hash.wrapping_mul(33) ^ u64::from(byte));
                format!("{}", hash % 499)
            }
            _ => return name.clone(),
        };
        LockName::new(if changed.is_empty() { "_" } else { &changed }).unwrap()
    }

    /// The claim in the inner store.
    pub(super) fn shadow<'a>(&self, claim: &'a Claim) -> &'a Claim {
        let shadow = claim.store_state(|| {
            let name = self.name(claim.name());
            let ttl = match self.flaw {
                Flaw::KeepsHalfTheTtl => claim.ttl() / 2,
                Flaw::NeverExpires => claim.ttl() * 100,
                _ => claim.ttl(),
            };
            let queues = match self.flaw {
                Flaw::TriesQueue | Flaw::TriesLeaveMarks => true,
                Flaw::ReadersIgnoreAWaitingWriter | Flaw::ReadersOvertakeQueuedWriter => {
                    claim.queues() && !claim.share().is_exclusive()
                }
                _ => claim.queues(),
            };
            let shadow = if queues { Claim::queueing(name, ttl) } else { Claim::new(name, ttl) };
            let shadow = shadow.with_share(self.inner_share(claim.share()));
            let shadow = match self.first_value(claim) {
                Some(value) => shadow.with_value(value),
                None => shadow,
            };
            locked(&self.state.claims).insert(shadow.holder(), claim.clone());
            Shadow(shadow)
        });
        &shadow.0
    }

    /// Translates what the inner store shows of a holder: the claim in place of its shadow.
    pub(super) fn outer_view(&self, mut by: HeldBy) -> HeldBy {
        let claim = by.holder.and_then(|holder| locked(&self.state.claims).get(&holder).cloned());
        if let Some(claim) = claim {
            by.holder = Some(claim.holder());
            by.info = Some(claim.info().clone());
            if let Some((_, token)) = locked(&self.state.granted).get(&claim.holder()) {
                by.token = token.clone();
            }
            if self.inner_share(claim.share()) != claim.share() {
                by.share = claim.share();
            }
        }
        match self.flaw {
            Flaw::ShowsAnotherHolder => by.holder = Some(Holder::fresh()),
            Flaw::ShowsNoInfo => by.info = None,
            Flaw::ShowsReadersAsLocks => by.share = Share::Lock,
            Flaw::ShowsVacantLockAsHeld => by.vacant = false,
            Flaw::OverstatesRemainingTime => by.remaining = by.remaining.map(|time| time * 3),
            Flaw::ShowsAnotherToken => {
                by.token = by.token.map(|token| FencingToken::new(token.realm().clone(), token.number() + 1));
            }
            _ => {}
        }
        by
    }

    /// The inverse of [`outer_view`](Mutant::outer_view).
    pub(super) fn inner_view(&self, seen: &HeldBy) -> HeldBy {
        let claim = locked(&self.state.claims).values().find(|claim| Some(claim.holder()) == seen.holder).cloned();
        let mut inner = seen.clone();
        if let Some(claim) = claim {
            let shadow = self.shadow(&claim);
            inner.holder = Some(shadow.holder());
            inner.info = Some(shadow.info().clone());
        }
        inner
    }

    /// Breaks the lock of any holder; returns whether there was one.
    pub(super) async fn break_any_holder(&self, name: &LockName) -> Result<bool> {
        match self.inner.inspect(name, Space::Locks).await?.pop() {
            Some(seen) => Ok(self.inner.break_lock(name, &seen, BreakMode::Now).await?.is_some()),
            None => Ok(false),
        }
    }

    /// Breaks the leases of all holders in this space.
    pub(super) async fn break_every_holder(&self, name: &LockName, space: Space) -> Result<()> {
        for seen in self.inner.inspect(name, space).await? {
            self.inner.break_lock(name, &seen, BreakMode::Now).await?;
        }
        Ok(())
    }

    /// Frees every name that is blocked although nobody holds it.
    pub(super) async fn break_vacant(&self) -> Result<()> {
        for (name, holders) in self.inner.list(Space::Locks, None, usize::MAX).await? {
            for seen in holders.iter().filter(|by| by.vacant) {
                self.inner.break_lock(&name, seen, BreakMode::Now).await?;
            }
        }
        Ok(())
    }
}

/// Returns true if the lease's share differs from the claim's.
pub(super) fn is_converted(claim: &Claim, by: &HeldBy) -> bool {
    claim.share().is_exclusive() != by.share.is_exclusive()
}
