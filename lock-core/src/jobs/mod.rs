//! Jobs that run once per period.
//!
//! | file | contents |
//! |---|---|
//! | `period` | [`Period`]: calendar periods and their IDs |
//! | `record` | [`RunRecord`], and the stored text that lists a job's recent runs |
//! | `log` | reads that text, and changes it by compare-and-swap |
//! | `run` | [`Run`]: a started run, which records its outcome |
//! | `job` | [`Job`]: starts a run unless its period has one |
//! | `admin` | showing, clearing and pruning records |

mod admin;
mod job;
mod log;
mod period;
mod record;
mod run;

pub use self::job::{Job, Start};
pub use self::period::Period;
pub use self::record::{RunOutcome, RunRecord};
pub use self::run::Run;
