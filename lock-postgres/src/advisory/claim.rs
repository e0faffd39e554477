//! [`ClaimState`]: the state that the store keeps with a claim.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Claim, HeldBy};
use tokio::time::Instant;

use crate::advisory::connection::LockConnection;

/// How long a waiter reuses its description of the holder. Only `pg_locks` shows the holder, and each read of it copies
/// the server's whole lock table.
const HOLDER_READ_INTERVAL: Duration = Duration::from_secs(2);

/// The state that the store keeps with a claim.
#[derive(Debug, Default)]
pub(super) struct ClaimState {
    connection: Mutex<Option<LockConnection>>,
    granted: AtomicBool,
    seen: Mutex<Option<Box<SeenHolder>>>,
}

/// Who held the lock at one of the claim's refusals.
#[derive(Debug)]
struct SeenHolder {
    by: HeldBy,
    read_at: Instant,
}

impl ClaimState {
    pub(super) fn of(claim: &Claim) -> &ClaimState {
        claim.store_state(ClaimState::default)
    }

    /// Returns the connection on which the claim's lock is held or requested.
    pub(super) fn connection(&self) -> Option<LockConnection> {
        locked(&self.connection).clone()
    }

    pub(super) fn set_connection(&self, connection: &LockConnection) {
        *locked(&self.connection) = Some(connection.clone());
    }

    pub(super) fn is_granted(&self) -> bool {
        self.granted.load(Ordering::Acquire)
    }

    pub(super) fn set_granted(&self, granted: bool) {
        self.granted.store(granted, Ordering::Release);
    }

    /// Returns the holder that was read last, unless it is time to read it again.
    pub(super) fn recent_holder(&self) -> Option<HeldBy> {
        let seen = locked(&self.seen);
        let seen = seen.as_ref()?;
        let age = seen.read_at.elapsed();
        if age >= HOLDER_READ_INTERVAL {
            return None;
        }
        let mut by = seen.by.clone();
        by.held_for = by.held_for.map(|time| time.saturating_add(age));
        by.remaining = by.remaining.map(|time| time.saturating_sub(age));
        Some(by)
    }

    pub(super) fn remember_holder(&self, by: HeldBy) {
        *locked(&self.seen) = Some(Box::new(SeenHolder { by, read_at: Instant::now() }));
    }
}
