//! Scenarios in which an operator runs and changes a scheduled job.

mod history;
mod ledger;
mod operator;

pub(crate) use self::history::{History, histories};
pub(crate) use self::operator::run;
