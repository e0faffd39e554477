//! Lets a store follow a test that has paused tokio's clock.

use tokio::runtime::Handle;

use crate::support::runtime;
use crate::types::Result;

/// Returns the runtime for work without a caller: the background runtime, or the test's if time is simulated.
///
/// # Errors
///
/// As [`runtime::background`].
pub fn background_runtime() -> Result<Handle> {
    runtime::for_engine()
}

/// Returns true if a test has paused tokio's clock.
pub fn is_time_simulated() -> bool {
    runtime::is_clock_of_test()
}
