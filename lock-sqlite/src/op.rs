//! [`Op`]: an operation on the tables.

use lock_core::kit::Priority;

use crate::error::OpError;
use crate::tables::Tables;

/// An operation that checks and acts in one transaction.
pub(crate) trait Op: Send + 'static {
    /// The result for the caller.
    type Outcome: Send + 'static;

    /// The outcome, if it needs no writing.
    fn read_only(&mut self, _tables: &mut Tables<'_>) -> Result<Option<Self::Outcome>, OpError> {
        Ok(None)
    }

    /// Runs inside a write transaction; it may run again after a rollback. A refusal comes before
    /// any write.
    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Self::Outcome, OpError>;

    /// True if reading is likely to be enough.
    fn may_read_only(&self) -> bool {
        true
    }

    /// False if it never changes the file, and so needs no migration.
    fn may_write(&self) -> bool {
        true
    }

    /// True if a power loss may undo it, so that its answer waits for no sync. A later sync covers
    /// it too.
    fn may_be_lost_with_power(&self) -> bool {
        false
    }

    /// Its place in the queue.
    fn priority(&self) -> Priority {
        Priority::Normal
    }
}
