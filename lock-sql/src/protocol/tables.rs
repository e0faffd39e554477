//! Per-store state for pruning, and the cached realm.

use std::sync::Mutex;
use std::time::Duration;

use crate::layout::rows::PruneTrigger;
use lock_core::kit::locked;
use lock_core::{Realm, Result};

use crate::layout::record::to_micros;
use crate::protocol::dialect::Dialect;

/// Removes the rows of unused names as new names are added.
///
/// One new name in a hundred, at random, triggers a step. It starts where the last step of any process ended, so
/// pruning also advances if each process takes only one lock.
#[derive(Debug)]
pub struct Pruner {
    idle: Duration,
    rows: u64,
    trigger: PruneTrigger,
}

impl Pruner {
    /// Creates a pruner for names that have been unused for `idle`. Zero disables it.
    pub fn new<D: Dialect>(idle: Duration) -> Pruner {
        Pruner { idle, rows: D::PRUNE_ROWS, trigger: PruneTrigger::new(D::NAME) }
    }

    /// Calls `step` with the idle time and a row count, if `added` new names trigger it. A failure is only logged.
    pub async fn maybe_prune<V: From<u64>, F>(&self, added: usize, step: impl FnOnce([V; 2]) -> F)
    where
        F: Future<Output = Result<()>>,
    {
        if !self.idle.is_zero() && self.trigger.is_due(added) {
            self.trigger.log(step([to_micros(self.idle).into(), self.rows.into()]).await);
        }
    }
}

/// The realm that was read last. Every statement that returns a token also reads or checks the realm.
#[derive(Debug)]
pub struct KnownRealm(Mutex<Realm>);

impl KnownRealm {
    /// Starts with the realm that was read when connecting.
    pub fn new(realm: Realm) -> KnownRealm {
        KnownRealm(Mutex::new(realm))
    }

    /// Returns the realm.
    pub fn current(&self) -> Realm {
        locked(&self.0).clone()
    }

    /// Records and returns the realm that was just read.
    pub fn update(&self, text: &str) -> Realm {
        let mut known = locked(&self.0);
        if known.as_str() != text {
            *known = Realm::new(text);
        }
        known.clone()
    }
}
