//! Scenarios in which callers compete for a lock or another primitive.

mod caller;
mod cas;
mod load;
mod measure;
mod primitive;
mod scenario;
mod store;

pub(crate) use self::load::run;
pub(crate) use self::scenario::{Scenario, scenarios};
