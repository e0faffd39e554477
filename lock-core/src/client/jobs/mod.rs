//! Jobs that run once per period.
//!
//! | path | contents |
//! |---|---|
//! | `job`, `work` | [`Job`]: its settings, and its forms of `run` |
//! | `calendar/` | [`Schedule`] and [`Period`]: planned times, intervals and their IDs |
//! | `records/` | [`RunRecord`], and the stored text that lists a job's recent runs |
//! | `schedules/` | the stored facts about each schedule; declaring, replacing and retiring one |
//! | `starting/` | from a start to a recorded [`Run`] |
//! | `repeating/` | the loop over planned times |
//! | `monitoring/` | [`JobStatus`], and how it follows from the schedules and the records |
//! | `admin` | showing, pausing, clearing and pruning jobs |
//! | `abandonment` | the mark that reports a dead holder to the next one; it is stored with the records |

// Rustdoc lists methods in the order of their modules, so those with the most common ones come first.
mod work;

mod repeating;

mod job;

mod admin;

mod schedules;

mod abandonment;
mod calendar;
mod monitoring;
mod records;
mod starting;

pub use self::abandonment::keep_previous_mark;
pub use self::admin::{is_schedule_replaced, recorded_names};
pub use self::calendar::{Period, Schedule};
pub use self::job::{Job, at_wall_time, watch_recording};
pub use self::monitoring::status::{DueRun, JobState, JobStatus, Origin};
pub use self::records::record::{RunOutcome, RunRecord, is_from_digest};
pub(crate) use self::records::{format, merged, overflow_name};
pub use self::schedules::advice::missed_after_option;
pub use self::starting::run::{Run, Start};
