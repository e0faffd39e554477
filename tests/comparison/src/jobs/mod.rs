//! Scenarios in which an operator runs and changes a scheduled job.
//!
//! A name such as `Job/Week/Late/CatchUp/Run+Rollback` gives the schedule's cycle, its planned time within the cycle,
//! what starts the job, and the operator's actions. The program counts extra runs, lost runs and wrong reports of
//! health. A count that both versions share is not reported.

mod history;
mod ledger;
mod operator;

pub(crate) use self::history::{History, histories};
pub(crate) use self::operator::run;
