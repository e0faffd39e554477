//! Jobs that run once per period.
//!
//! | file | contents |
//! |---|---|
//! | `record`, `format` | [`RunRecord`], and the stored text that lists a job's recent runs |
//! | `definition`, `declare` | the stored facts about each schedule; declaring, replacing and retiring one |
//! | `moved_runs` | where a new schedule begins |
//! | `retention`, `older_versions` | which records are dropped; definitions beside versions that drop them |
//! | `calendar/` | [`Schedule`] and [`Period`]: planned times, intervals and their IDs |
//! | `identity` | which records belong to a start's period |
//! | `log` | reads the stored text, and changes it by compare-and-swap |
//! | `run` | [`Run`]: a started run, which records its outcome |
//! | `pause`, `span` | the times in which a job must not start, and whether they cover a run |
//! | `rules`, `warnings` | whether a start may run its period; signs of a wrong clock, zone or scheduler |
//! | `start`, `recording`, `missed` | waits for the lock; records a run; records that it was missed |
//! | `not_started` | stores that a start is paused or waiting |
//! | `job`, `work`, `repeat` | [`Job`]: its settings, its forms of `run`, and the loop over planned times |
//! | `passed`, `unfinished` | what that loop skips after a clock is set back, and retries after a restart |
//! | `status`, `health` | [`JobStatus`], and how it follows from the definitions and the records |
//! | `admin` | showing, pausing, clearing and pruning jobs |
//! | `abandonment` | the mark that reports a dead holder to the next one; it is stored with the records |
//! | `merged`, `copies` | merging the texts of the two stores of a move, so that a deletion stays deleted |

// Rustdoc lists methods in the order of their modules, so those with the most common ones come first.
mod work;

mod repeat;

mod job;

mod admin;

mod declare;

mod abandonment;
mod calendar;
mod copies;
mod definition;
pub(crate) mod format;
mod health;
mod identity;
mod log;
pub(crate) mod merged;
mod missed;
mod moved_runs;
mod not_started;
mod older_versions;
mod passed;
mod pause;
mod record;
mod recording;
mod retention;
mod rules;
mod run;
mod span;
mod start;
mod status;
mod unfinished;
mod warnings;

pub use self::abandonment::keep_previous_mark;
pub use self::calendar::{Period, Schedule};
pub use self::job::{Job, at_wall_time, watch_recording};
pub use self::record::{RunOutcome, RunRecord};
pub use self::run::{Run, Start};
pub use self::status::{DueRun, JobState, JobStatus};
