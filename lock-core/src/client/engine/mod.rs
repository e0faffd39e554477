//! The engine: one loop that acquires, and one task that renews and withdraws, for every store.
//!
//! Each `select!` is biased, so that a seeded test repeats exactly.
//!
//! | file | contents |
//! |---|---|
//! | `shared` | [`Engine`]: state that all locks of one `Locks` share |
//! | `store_slot`, `connecting` | a store that connects late, and how calls wait for it |
//! | `lifecycle` | the phases of closing and shutting down |
//! | `request` | the caller's parameters |
//! | `acquire` | the first request |
//! | `waiting` | the loop of requests and waits |
//! | `caller`, `nesting` | the leases that the calling code holds, and the warning if it waits for one |
//! | `work_task` | a task for a caller's work, which that warning sees through |
//! | `pending` | one claim while it is requested |
//! | `passing` | leases that a release passes to a waiter |
//! | `queue` | the order of this process's waiters |
//! | `task` | the background task: renewals, losses, withdrawals |
//! | `timers` | the order in which sessions are due |
//! | `limits` | leases that are released at a fixed deadline |
//! | `renewal_round` | one renewal call, for one batch |
//! | `withdrawals` | the states of withdrawals, and who waits for them |
//! | `withdrawal` | releasing whatever a claim may hold |
//! | `withdrawal_state` | withdrawals that wait for the task, which a single attempt to acquire lets go first |
//! | `runtime_end` | the wait for withdrawals when a caller's runtime ends |
//! | `reused_holders` | the order of the claims of a caller-supplied holder |
//! | `unanswered_releases` | the releases that such a holder repeats before its next request |
//! | `backlog` | the longer timeout of a call that waits behind earlier ones |
//! | `progress` | the further extensions of a release |

mod acquire;
mod backlog;
mod caller;
mod connecting;
mod lifecycle;
mod limits;
mod nesting;
mod passing;
mod pending;
mod progress;
mod queue;
mod renewal_round;
mod request;
mod reused_holders;
mod runtime_end;
mod shared;
mod store_slot;
mod task;
mod timers;
mod unanswered_releases;
mod waiting;
mod withdrawal;
mod withdrawal_state;
mod withdrawals;
mod work_task;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::acquire::acquire;
pub(crate) use self::caller::{Caller, Scope, ScopedLease};
pub(crate) use self::lifecycle::{Lifecycle, Phase};
pub(crate) use self::pending::Grant;
pub(crate) use self::request::{AcquireRequest, OnWait, Releases, WaitLimit};
pub(crate) use self::shared::{Engine, check_call_timeout};
pub(crate) use self::store_slot::{ErasedMove, OpenStore, StoreSlot};
pub(crate) use self::withdrawal::{ReleaseWait, Withdrawal};
pub(crate) use self::work_task::WorkTask;
use crate::types::{Clock, HolderInfo};

/// Creates the engine for this store. Its task starts with the first acquire.
pub(crate) fn new(store: StoreSlot, clock: Clock, call_timeout: Duration, info: HolderInfo) -> Arc<Engine> {
    Engine::new(store, clock, call_timeout, info, task::run)
}
