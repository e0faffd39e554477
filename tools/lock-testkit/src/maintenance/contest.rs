//! [`Contest`]: clients that take turns on one lock, and check each grant against the previous one.

use std::sync::Mutex;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{FencingToken, Locks, Result, Validity};

/// Long enough for a second grant to overlap, if the store gives one.
const HOLD_TIME: Duration = Duration::from_millis(200);

pub(super) struct Contest {
    keeps_realm: bool,
    previous: Mutex<Option<(Validity, Option<FencingToken>)>>,
}

impl Contest {
    pub(super) fn new(keeps_realm: bool) -> Contest {
        Contest { keeps_realm, previous: Mutex::default() }
    }

    /// Acquires, holds and releases the lock.
    pub(super) async fn take_turn(&self, locks: &Locks) -> Result<()> {
        let guard = locks.lock("contested").wait(Duration::from_secs(1)).acquire().await?;
        // A grant that arrived already expired says nothing about the order.
        guard.check()?;
        let previous = locked(&self.previous).replace((guard.validity(), guard.token_if_any().cloned()));
        if let Some((lease, token)) = previous {
            assert!(!lease.is_valid(), "two leases overlap: {token:?} and {:?}", guard.token_if_any());
            assert_rises(token.as_ref(), guard.token_if_any(), self.keeps_realm);
        }
        tokio::time::sleep(HOLD_TIME).await;
        guard.release().await
    }
}

pub(super) fn assert_rises(earlier: Option<&FencingToken>, later: Option<&FencingToken>, keeps_realm: bool) {
    let Some((earlier, later)) = earlier.zip(later) else { return };
    match earlier.realm() == later.realm() {
        true => assert!(earlier.number() < later.number(), "token {later} was granted after {earlier}"),
        false => assert!(!keeps_realm, "the realm changed between {earlier} and {later}"),
    }
}
