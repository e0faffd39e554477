//! A row of `list --json`, which `serve` has too.

use leasehold::inspecting::HeldBy;
use leasehold::locking::LockName;
use serde_json::Value;

use crate::output;

/// One holder. `queue` is that of its lock or semaphore, if it was read.
///
/// Only the first holder shows the waiters. Otherwise the output would grow with the product of holders and waiters.
pub(crate) fn json(name: &LockName, by: &HeldBy, queue: Option<&[HeldBy]>, is_first_holder: bool) -> Value {
    let waiters = if is_first_holder { queue } else { queue.map(|waiters| &waiters[..0]) };
    let mut row = output::json_of(name, Some(by));
    row["waiters"] = output::json_of_waiters(name, waiters);
    row
}
