//! The options of `run` for scheduled jobs, `jobs` and `clear`.

use std::ffi::OsString;
use std::num::NonZeroU32;
use std::str::FromStr;
use std::time::Duration;

use clap::{ArgGroup, Args};
use leasehold::{Period, Schedule};

use super::time::{PlannedTime, duration};

const HEADING: &str = "Scheduled jobs";
const NOT_FOR_JOBS: [&str; 5] = ["read", "write", "slots", "or", "reentrant"];

/// Options that name a period in which the command runs once.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("calendar").args(["schedule", "once_per"]))]
pub(crate) struct Once {
    /// Run once for each planned time on all hosts, such as '0 3 * * *' or 15m
    ///
    /// Without --repeat this does not wait for a planned time: started at noon, '0 3 * * *' runs at once, unless today's
    /// 03:00 has run.
    ///
    /// A name has one schedule, so a start with another one changes it. Give a second job its own name, and a shared
    /// lock with --also.
    ///
    /// Exit with 0 if another host has this run, and with 75 if nobody could start it before the next one.
    ///
    /// Like --once-per and --once-for, it takes an exclusive lock, and combines with --wait, --try, --also and
    /// --at-most. The profile's wait does not apply to it.
    #[arg(long, value_name = "CRON", value_parser = parse::<Schedule>, group = "once", help_heading = HEADING)]
    #[arg(conflicts_with_all = NOT_FOR_JOBS)]
    pub(crate) schedule: Option<Schedule>,
    /// Stay running and start each planned run, without cron
    ///
    /// A signal between runs ends leasehold with 128 + n. During a run, INT, TERM, QUIT or Ctrl-C ends it after that
    /// run, with the command's exit code.
    #[arg(long, requires = "schedule", conflicts_with_all = ["once_per", "once_for"], help_heading = HEADING)]
    pub(crate) repeat: bool,
    /// With --repeat, begin with the latest planned run if no host has started it, and it is at most TIME late
    ///
    /// Without TIME there is no limit. A run is caught up only if the store knew the schedule at its planned time, so a
    /// job's first deployment catches up nothing.
    #[arg(value_name = "TIME", value_parser = duration, require_equals = true)]
    #[arg(long, requires = "repeat", conflicts_with_all = ["once_per", "once_for"], help_heading = HEADING)]
    pub(crate) catch_up: Option<Option<Duration>>,
    /// How late a run may start before monitors count it as missed; stored with the schedule
    ///
    /// It stays stored until `jobs declare` or another value changes it. The default is the monitor's --grace.
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "schedule", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["once_per", "once_for"])]
    pub(crate) missed_after: Option<Duration>,
    /// Start the run of this planned time by hand, such as 2026-03-29T03:00, even if the job is paused
    ///
    /// The time is in the job's stored zone. A time that has run is skipped, even if it failed, unless you add --again.
    #[arg(long, value_name = "WHEN", requires = "calendar", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["repeat", "once_for"])]
    pub(crate) at: Option<PlannedTime>,
    /// With --at, make one more attempt even if that time has already run
    #[arg(long, requires = "at", conflicts_with_all = ["repeat", "once_for"], help_heading = HEADING)]
    pub(crate) again: bool,
    /// Run at most once per calendar period on all hosts, such as 15m, 1h, 1d, 1w or 1mo; exit with code 75 if
    /// the period was already started
    #[arg(long, value_name = "PERIOD", value_parser = parse::<Period>, group = "once", help_heading = HEADING)]
    #[arg(conflicts_with_all = NOT_FOR_JOBS)]
    pub(crate) once_per: Option<Period>,
    /// Run at most once for this ID, such as the name of an input file
    #[arg(long, value_name = "ID", group = "once", conflicts_with_all = NOT_FOR_JOBS, help_heading = HEADING)]
    pub(crate) once_for: Option<String>,
    /// Time zone such as Europe/Berlin, or local (default: the host's; for --once-per, the job's once it has run)
    #[arg(long, value_name = "ZONE", value_parser = zone, help_heading = HEADING)]
    #[arg(requires = "calendar", conflicts_with = "once_for")]
    pub(crate) time_zone: Option<String>,
    /// Try again if the run failed or its host died
    ///
    /// The profile's wait then applies only to connecting.
    #[arg(long, requires = "once", help_heading = HEADING)]
    retry: bool,
    /// Retry, with at most N attempts on all hosts together (default: 3 for --schedule, otherwise no limit)
    #[arg(long, value_name = "N", value_parser = attempts, requires = "once", help_heading = HEADING)]
    pub(crate) max_attempts: Option<NonZeroU32>,
    /// Retry, with this pause between attempts (default: up to 10s for --schedule, otherwise none)
    ///
    /// For --schedule, the default is 10s, or a tenth of the period if that is less.
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "once", help_heading = HEADING)]
    pub(crate) retry_delay: Option<Duration>,
}

impl Once {
    pub(crate) fn is_job(&self) -> bool {
        self.schedule.is_some() || self.once_per.is_some() || self.once_for.is_some()
    }

    pub(crate) fn retries(&self) -> bool {
        self.retry || self.max_attempts.is_some() || self.retry_delay.is_some()
    }
}

/// The verbs are not subcommands, because `jobs --check pause` must still check a job of that name.
const JOBS_USAGE: &str = "\
leasehold jobs [OPTIONS] [NAME]...
       leasehold jobs declare NAME --schedule CRON [--replaces CRON]
       leasehold jobs retire NAME [--schedule CRON]
       leasehold jobs pause NAME --for TIME
       leasehold jobs resume NAME";

const JOBS_VERBS: &str = "\
Without a verb, this lists the named jobs, or all of them.
  declare  store or change a job's schedule without running it, so that its next run is expected
  retire   stop monitoring a schedule or a job, until it is started again
  pause    skip the job's planned times for a while
  resume   end a pause";

const CLEAR_USAGE: &str = "\
leasehold clear NAME PERIOD
       leasehold clear NAME --schedule CRON
       leasehold clear NAME --abandoned";

#[derive(Debug, Args)]
#[command(override_usage = JOBS_USAGE, after_help = JOBS_VERBS)]
pub(crate) struct Jobs {
    /// Exit with 1 if a run has failed or was missed and no later one has succeeded, or if two schedules contest a job;
    /// print only these problems, on standard error
    #[arg(long)]
    pub(crate) check: bool,
    /// With --check, also fail for a failure or a miss this recent, even if a success has followed
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "check")]
    pub(crate) since: Option<Duration>,
    /// How long after its planned time a run may start before it counts as missed, unless its job sets that; with
    /// declare, set it for the job (default: 5m, or half the period if that is less)
    #[arg(long, visible_alias = "missed-after", value_name = "TIME", value_parser = duration)]
    pub(crate) grace: Option<Duration>,
    /// With declare or retire, the schedule, as in `run --schedule`
    ///
    /// If retire is given an earlier schedule, it only dismisses that one's failures and misses.
    #[arg(long, value_name = "CRON", value_parser = parse::<Schedule>, conflicts_with_all = ["check", "json", "pause_for"])]
    pub(crate) schedule: Option<Schedule>,
    /// With declare, make the hosts that still have this schedule skip their starts
    #[arg(long, value_name = "CRON", value_parser = parse::<Schedule>, requires = "schedule")]
    #[arg(conflicts_with_all = ["check", "json", "pause_for"])]
    pub(crate) replaces: Option<Schedule>,
    /// With declare, the zone of the job's hosts (default: the stored zone, or else this host's)
    #[arg(long, value_name = "ZONE", value_parser = zone, requires = "schedule")]
    #[arg(conflicts_with_all = ["check", "json", "pause_for"])]
    pub(crate) time_zone: Option<String>,
    /// With pause, skip the job's planned times for this long, without an alert
    #[arg(long = "for", value_name = "TIME", value_parser = duration, conflicts_with_all = ["check", "grace", "json"])]
    pub(crate) pause_for: Option<Duration>,
    /// Print a JSON array
    #[arg(long)]
    pub(crate) json: bool,
    /// Lock names of the jobs (default: all jobs)
    #[arg(value_name = "NAME")]
    pub(crate) names: Vec<OsString>,
}

#[derive(Debug, Args)]
#[command(override_usage = CLEAR_USAGE)]
pub(crate) struct Clear {
    /// Lock name of the job
    #[arg(value_name = "NAME")]
    pub(crate) name: OsString,
    /// Delete the run of this period, as shown by `status`; it can run again, and until then counts as missed
    ///
    /// If several schedules have a period with this ID, the latest run is deleted.
    #[arg(value_name = "PERIOD", required_unless_present_any = ["schedule", "abandoned"])]
    pub(crate) period: Option<String>,
    /// Delete this schedule and all its runs; `jobs retire` keeps the runs
    #[arg(long, value_name = "CRON", value_parser = parse::<Schedule>, conflicts_with = "period")]
    pub(crate) schedule: Option<Schedule>,
    /// Delete the mark of a holder that did not finish, so that `run --on-abandoned fail` starts again
    #[arg(long, conflicts_with_all = ["period", "schedule"])]
    pub(crate) abandoned: bool,
}

fn parse<T: FromStr<Err = leasehold::Error>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: leasehold::Error| error.to_string())
}

fn zone(name: &str) -> Result<String, String> {
    Period::DAY.in_time_zone(name).map(|_| name.to_owned()).map_err(|error| error.to_string())
}

fn attempts(text: &str) -> Result<NonZeroU32, String> {
    text.parse().map_err(|_| "expected a number of attempts, 1 or more".to_owned())
}
