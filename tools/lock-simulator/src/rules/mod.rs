//! The rules that compare what different processes observe.
//!
//! The rules about a single wait or lease are in `waiting.rs`, `tenure.rs` and `audit.rs`, and those about the end of a
//! run in `ending.rs`.

mod evictions;
mod gate_case;
mod order;
mod progress;
mod quorum_limits;
mod resource;
mod safety;
mod wait;

use lock_core::{LockName, Space};

pub(crate) use self::evictions::Evictions;
pub(crate) use self::gate_case::check_that_gate_is_outwaited_once;
pub(crate) use self::progress::Progress;
pub(crate) use self::quorum_limits::{Message, QuorumLimits};
pub(crate) use self::resource::FenceAnomalies;
pub(crate) use self::safety::Safety;
pub(crate) use self::wait::{Demand, Wait};

/// A name in its space.
pub(crate) type Key = (Space, LockName);
