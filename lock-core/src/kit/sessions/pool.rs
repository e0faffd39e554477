//! [`Pool`]: which sessions are open, which one a claim gets, and which are no longer needed.
//!
//! A session is *idle* if only the pool has its handle, it carries no claim, and its store has no other use for it. A
//! claim is carried until its release has ended. Handles leave the pool only under its mutex, so nobody can get an idle
//! session between the check and its removal.

use std::collections::HashMap;
use std::sync::atomic::{Ordering, fence};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::contract::Session;
use crate::kit::single_flight::SingleFlight;

/// How many idle sessions stay open. It covers the constant TTLs of a typical program, while ten programs that compute
/// their TTLs still fit into PostgreSQL's default connection limit.
pub(super) const MAX_IDLE_SESSIONS: usize = 6;

/// What the leases of one session have in common.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct PoolKey {
    pub(super) ttl: Duration,
    /// It shortens the validity of all leases on a session.
    pub(super) lock_delay: Duration,
}

/// The call that opens a session, once for all claims that wait for it.
pub(super) type Opening<H> = Arc<SingleFlight<Arc<H>>>;

/// The open sessions of one store, with their handles.
pub(super) struct Pool<H> {
    sessions: HashMap<Session, Pooled<H>>,
    /// The session that new claims get. An earlier one stays in `sessions` for the claims that it has.
    current: HashMap<PoolKey, Session>,
    openings: HashMap<PoolKey, Opening<H>>,
    /// How often a session has been handed out.
    uses: u64,
    /// Alive while a task trims this pool. A flag would stay set if that task were dropped with its runtime.
    pub(super) trimmer: Weak<()>,
}

struct Pooled<H> {
    handle: Arc<H>,
    /// The value of `uses` when it was last handed out.
    last_use: u64,
}

impl<H> Pool<H> {
    pub(super) fn new() -> Pool<H> {
        Pool {
            sessions: HashMap::new(),
            current: HashMap::new(),
            openings: HashMap::new(),
            uses: 0,
            trimmer: Weak::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn find(&self, session: &Session) -> Option<Arc<H>> {
        Some(self.sessions.get(session)?.handle.clone())
    }

    /// Returns the current session of this key, which becomes the most recently used.
    pub(super) fn hand_out(&mut self, key: PoolKey) -> Option<Arc<H>> {
        let pooled = self.sessions.get_mut(self.current.get(&key)?)?;
        self.uses += 1;
        pooled.last_use = self.uses;
        Some(pooled.handle.clone())
    }

    /// Returns this key's opening. It is forgotten once nobody has it.
    pub(super) fn opening(&mut self, key: PoolKey) -> Opening<H> {
        self.openings.entry(key).or_default().clone()
    }

    /// Adds the session that `opening` has opened, as the current one of its key.
    pub(super) fn add(&mut self, key: PoolKey, opening: &Opening<H>, session: &Session, handle: Arc<H>) {
        self.uses += 1;
        self.sessions.insert(session.clone(), Pooled { handle, last_use: self.uses });
        // If the pool was cleared meanwhile, the session may belong to the replaced server, so no later claim gets it.
        if self.openings.get(&key).is_some_and(|known| Arc::ptr_eq(known, opening)) {
            self.current.insert(key, session.clone());
        }
    }

    /// Forgets what has ended. Removes and returns the idle sessions, except for the most recently used.
    pub(super) fn trim(&mut self, is_in_use: impl Fn(&H) -> bool) -> Vec<Arc<H>> {
        // Dropping a handle may close its connection, which would cut a lock-delay short.
        self.sessions.retain(|session, _| session.is_valid() || session.is_in_lock_delay());

        let mut idle = Vec::new();
        for (session, pooled) in &self.sessions {
            // The handle is checked before the claims. Otherwise a caller could add its claim and drop the handle in
            // between, and pass both checks.
            if Arc::strong_count(&pooled.handle) > 1 {
                continue;
            }
            fence(Ordering::Acquire);
            if session.is_valid() && !session.is_renewed() && !is_in_use(&pooled.handle) {
                idle.push((pooled.last_use, session.clone()));
            }
        }
        idle.sort_unstable_by_key(|(last_use, _)| *last_use);
        idle.truncate(idle.len().saturating_sub(MAX_IDLE_SESSIONS));

        let mut surplus = Vec::new();
        for (_, session) in idle {
            if let Some(pooled) = self.sessions.remove(&session) {
                surplus.push(pooled.handle);
            }
        }
        self.current.retain(|_, session| self.sessions.contains_key(session));
        self.openings.retain(|_, opening| Arc::strong_count(opening) > 1);
        surplus
    }

    /// Removes and returns all sessions.
    pub(super) fn clear(&mut self) -> Vec<Session> {
        self.current.clear();
        self.openings.clear();
        self.sessions.drain().map(|(session, _)| session).collect()
    }
}
