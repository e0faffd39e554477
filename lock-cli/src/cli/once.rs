//! The options of `run` for scheduled jobs, and `clear`.

use std::ffi::OsString;

use clap::Args;
use leasehold::Period;

const HEADING: &str = "Scheduled jobs";

/// Options that name a period in which the command runs once.
#[derive(Debug, Args)]
pub(crate) struct Once {
    /// Run at most once per calendar period on all hosts, such as 15m, 1h, 1d, 1w or 1mo; exit with code 75 if
    /// the period was already started
    #[arg(long, value_name = "PERIOD", value_parser = period, group = "once", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["read", "write", "slots", "also", "or", "reentrant"])]
    pub(crate) once_per: Option<Period>,
    /// Run at most once for this ID, such as the scheduler's planned start time
    #[arg(long, value_name = "ID", group = "once", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["read", "write", "slots", "also", "or", "reentrant"])]
    pub(crate) once_for: Option<String>,
    /// Time zone of --once-per, such as Europe/Berlin (default: UTC)
    #[arg(long, value_name = "ZONE", value_parser = zone, help_heading = HEADING)]
    #[arg(requires = "once_per", conflicts_with = "once_for")]
    pub(crate) time_zone: Option<String>,
    /// Run again in the same period if the last run failed or its host died
    #[arg(long, requires = "once", help_heading = HEADING)]
    pub(crate) retry: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Clear {
    /// Lock name of the job
    #[arg(value_name = "NAME")]
    pub(crate) name: OsString,
    /// The period, as shown by `status`
    #[arg(value_name = "PERIOD")]
    pub(crate) period: String,
}

fn period(text: &str) -> Result<Period, String> {
    text.parse().map_err(|error: leasehold::Error| error.to_string())
}

fn zone(name: &str) -> Result<String, String> {
    Period::DAY.in_time_zone(name).map(|_| name.to_owned()).map_err(|error| error.to_string())
}
