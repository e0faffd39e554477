//! Fencing for HTTP services and their clients. Works with any framework that accepts `tower` layers, such
//! as axum.
//!
//! The client sends its lease's sequencer with each write, and the service checks it against the fence
//! before the handler runs:
//!
//! ```
//! # mod leasehold { pub use lock_core::*; pub use lock_fence::*; }
//! use leasehold::{Fence, FencedGuard};
//! use leasehold::http::{FenceLayer, name_from_path, set_sequencer};
//!
//! /// In the client, which can be `reqwest`, `hyper` or any other with a `HeaderMap`.
//! fn prove(guard: &FencedGuard, headers: &mut http::HeaderMap) {
//!     set_sequencer(headers, &guard.sequencer());
//! }
//!
//! /// In the service: a write to /ledger requires the lock "ledger".
//! fn protect(fence: Fence) -> FenceLayer {
//!     FenceLayer::new(fence, name_from_path)
//! }
//! ```

mod gate;
mod layer;
mod refusal;
mod request;
mod service;
mod upload;

/// The version of `http` in this module's signatures.
pub use ::http;

pub use self::layer::FenceLayer;
pub use self::request::{SEQUENCER, name_from_path, set_sequencer};
pub use self::service::FenceService;
