//! The stored schedules of a job, and how they change.
//!
//! A `definition` has the facts about one schedule. Each change ends a `term`, which the successor keeps. A `history`
//! joins these terms with the records. `changes` has the edits of the stored text, and `declare` their public methods.
//!
//! Start with [`history`], which defines these words and follows one job through two changes.
//!
//! `tests/jobs/model.rs` has these rules as a reference model. The full tier compares the product with it on every
//! sequence of four operator actions, and CI on a sample.

pub(super) mod advice;
pub(super) mod changes;
pub(super) mod declare;
pub(super) mod definition;
pub(super) mod history;
pub(super) mod term;
