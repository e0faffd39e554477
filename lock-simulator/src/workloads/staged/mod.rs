//! Workloads that cause their own faults, one at a time, and therefore know what each call must return and when.
//!
//! Among random faults, nearly every failure and delay has an excuse. Here the seed chooses the call, the fault and the
//! timing, and the expected result follows from the manual.

mod blockade;
mod call;
mod corrections;
mod detached;
mod fairness;
mod holder_outages;
mod interruptions;
mod job_admin;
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
