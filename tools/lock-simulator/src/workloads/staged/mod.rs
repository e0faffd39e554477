//! Workloads that cause their own faults, one at a time, and therefore know what each call must return and when.
//!
//! Among random faults, nearly every failure and delay has an excuse. Here the seed chooses the call, the fault and the
//! timing, and the expected result follows from the manual.
//!
//! - `tries`: A try succeeds exactly if there is room, also beside another try, and leaves nothing otherwise.
//! - `limits`: One limit covers all steps of a call. A release wakes the waiters of its own process at once.
//! - `hold_times`: Minimum and maximum holds apply to every lease, from the end of the wait.
//! - `interruptions`: A shutdown, close or eviction ends a wait at once. A cancelled or unpolled future blocks others
//!   no longer than documented.
//! - `passing_outages`: A waiter outlasts two disruptions that together exceed its retry limit. A third starts with a
//!   short backoff.
//! - `lasting_outages`: Waiters give up together, on time, and with the store's error instead of `Contended`.
//! - `holder_outages`: A lease survives two disruptions, and is renewed soon after each. A release gets through, even
//!   if the process then shuts down and exits.
//! - `glitches`: Two failed round trips of an acquisition, and two of its release, cost no grant and leave nothing
//!   behind.
//! - `takeovers`: After a crash, partition or break, a waiter is served as soon as the stored lease has ended. Dead
//!   waiters expire together.
//! - `member_outages`: A quorum's lease survives a rolling restart, and returns to every member, also after a late join
//!   or a new realm.
//! - `new_store_outages`: During a move, an outage of the new store does not block the old one. Opposite moves do not
//!   deadlock.
//! - `fairness`: On a store with a queue, each kind of caller in each process gets half of the mean turns. Under
//!   overload, it must only not starve.
//! - `observers`, `corrections`: An observer catches up after each disruption. A holder undoes a late copy of a value
//!   or an upgrade.
//! - `detached`: Another process can list, extend, resume and release a detached lease.
//! - `job_retries`: One host's loop makes exactly the requested attempts, on time, after failures, lost leases and
//!   restarts.
//! - `late_jobs`: A job is missed after its grace, and caught up only within its limit.
//! - `marks`: Each holder is told which earlier one did not finish, after a release, drop, panic or failed repair.
//! - `job_admin`: Starting, cancelling, clearing, retiring and pruning agree with a model, in any order.
//! - `job_ids`: No ID runs again after it has left the job's own text.
//! - `job_lines`: A line that changes without a declaration neither repeats nor misses a run.
//!
//! About two fifths of the seeds are staged. They do not run on real stores.

mod blockade;
mod call;
mod corrections;
mod detached;
mod fairness;
mod holder_outages;
mod interruptions;
mod job_admin;
mod job_ids;
mod job_lines;
mod job_retries;
mod late_jobs;
mod marks;
mod observers;
mod partial_outages;
mod request;
mod results;
mod stage;
mod takeovers;
mod waiter_outages;

use super::workload::Workload;

pub(super) const ALL: &[&Workload] = &[
    &corrections::WORKLOAD,
    &detached::WORKLOAD,
    &fairness::WORKLOAD,
    &holder_outages::GLITCHES,
    &holder_outages::OUTAGES,
    &interruptions::WORKLOAD,
    &job_admin::WORKLOAD,
    &job_ids::WORKLOAD,
    &job_lines::WORKLOAD,
    &job_retries::WORKLOAD,
    &late_jobs::WORKLOAD,
    &marks::WORKLOAD,
    &observers::WORKLOAD,
    &partial_outages::MEMBERS,
    &partial_outages::NEW_STORE,
    &results::HOLD_TIMES,
    &results::LIMITS,
    &results::TRIES,
    &takeovers::WORKLOAD,
    &waiter_outages::LASTING,
    &waiter_outages::PASSING,
];
