//! [`PruneTrigger`]: decides when to delete the rows of unused names.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::types::random;

/// Triggers the deletion of unused names' rows, and logs its failures.
///
/// Each new name has a chance of triggering a small step. The table therefore stays bounded even if every
/// process takes only one lock, and no caller waits for a long deletion.
#[derive(Debug)]
pub struct PruneTrigger {
    store: &'static str,
    /// The last step failed, and the warning was logged.
    is_failing: AtomicBool,
}

/// Number of new names per step, on average.
const NEW_NAMES_PER_STEP: u128 = 100;

impl PruneTrigger {
    /// The trigger of this store.
    pub fn new(store: &'static str) -> PruneTrigger {
        PruneTrigger { store, is_failing: AtomicBool::new(false) }
    }

    /// Decides at random whether to prune, after `added` names got their first row.
    pub fn is_due(&self, added: usize) -> bool {
        (0..added).any(|_| random::bits128().is_multiple_of(NEW_NAMES_PER_STEP))
    }

    /// Logs the failure of a step: as a warning if the one before succeeded.
    pub fn log<T>(&self, outcome: Result<T, impl fmt::Display>) {
        let store = self.store;
        match outcome {
            Ok(_) => self.is_failing.store(false, Ordering::Relaxed),
            Err(error) if !self.is_failing.swap(true, Ordering::Relaxed) => {
                tracing::warn!(target: "leasehold", store, %error,
                    "pruning old rows failed and will be retried as new names are used; the table grows until it \
                     succeeds");
            }
            Err(error) => tracing::debug!(target: "leasehold", store, %error, "pruning old rows failed again"),
        }
    }
}
