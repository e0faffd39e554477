//! Scenarios in which callers compete for a lock or another primitive.
//!
//! A name such as `Test/Silent/ReadWrite/Wait/Contended/1` gives the store, its health, the primitive, the kind of
//! caller, the load and the number of handles. `scenario.rs` describes each choice, and selects the combinations.

mod caller;
mod cas;
mod load;
mod measure;
mod primitive;
mod scenario;
mod store;

pub(crate) use self::load::run;
pub(crate) use self::scenario::{Scenario, scenarios};
