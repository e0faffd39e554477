//! The rules that compare what different processes observe.
//!
//! A process is *healthy* if neither it nor a server has had a recent fault. `Scenario::recovery_time` says how long a
//! fault stays recent. A *step* is a few round trips, plus a backoff on `lock-cas` or a member's timeout on a quorum.
//!
//! | rule | file |
//! |---|---|
//! | Exclusion, tokens and fences | `safety.rs` |
//! | Handover | `progress.rs` |
//! | Order | `order.rs` |
//! | An evicted wait leaves no entry | `evictions.rs` |
//! | The lease is on the servers, and its loss is signalled | `../audit.rs` |
//! | A lease is kept, and its release tells the truth | `../tenure.rs` |
//! | A quorum's lease is on enough members | `../votes.rs`, `../workloads/long_holds.rs` |
//! | Minimum holds | `../holds.rs` |
//! | Wait limits and failed acquires | `../waiting.rs` |
//! | Nothing is left | `../ending.rs` |
//! | Recovery after a fault | `../faults.rs`, `../link.rs`, `../incidents.rs` |
//! | Stopping work, re-entry, overload, shutdown, jobs and moves | Their files in `../workloads` |
//!
//! Each allowance of time stands beside its check, with its reason.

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
