//! When jobs are due: calendar periods, cron expressions and time zones. Nothing here reads a clock or a store.

mod crontab;
mod interval;
mod mistakes;
mod period;
mod planned_time;
mod refusal;
mod schedule;
mod zone;

pub(super) use self::interval::Interval;
pub use self::period::Period;
pub(super) use self::planned_time::PlannedTime;
pub use self::schedule::Schedule;
pub(super) use self::zone::StoredZone;
