//! What every layer uses: runtimes, logging, retries and checks of input.

pub(crate) mod block_on;
pub(crate) mod erased;
pub(crate) mod input;
pub(crate) mod observe;
pub(crate) mod retry;
pub mod runtime;
