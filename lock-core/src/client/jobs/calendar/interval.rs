//! [`Interval`]: the time from one planned start to the next.

use std::time::{Duration, SystemTime};

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use crate::types::{Error, Result};

/// One period of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::client::jobs) struct Interval {
    /// The date if it consists of whole days, and otherwise its start time. Stored records have this ID.
    pub(in crate::client::jobs) id: String,
    pub(in crate::client::jobs) start: SystemTime,
    pub(in crate::client::jobs) end: SystemTime,
}

impl Interval {
    pub(super) fn of_days(start: &ZonedDateTime, end: Timestamp) -> Result<Interval> {
        Interval::new(start.date().to_string(), start.timestamp(), end)
    }

    pub(super) fn of_time(start: &ZonedDateTime, end: Timestamp) -> Result<Interval> {
        Interval::new(start.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string(), start.timestamp(), end)
    }

    fn new(id: String, start: Timestamp, end: Timestamp) -> Result<Interval> {
        let start = start.try_into().map_err(out_of_range)?;
        let end = end.try_into().map_err(out_of_range)?;
        Ok(Interval { id, start, end })
    }

    /// This interval as a job names it that sets no zone: in UTC, if it lasts an hour or less. Stored records have that ID.
    pub(in crate::client::jobs) fn named_without_zone(self) -> Result<Interval> {
        if self.length() > Duration::from_secs(3600) {
            return Ok(self);
        }
        let start = Timestamp::try_from(self.start).map_err(out_of_range)?;
        let end = Timestamp::try_from(self.end).map_err(out_of_range)?;
        Interval::of_time(&start.to_zoned_datetime(TimeZone::UTC), end)
    }

    /// True for the ID of an interval that is named by its start time in UTC.
    pub(in crate::client::jobs) fn is_id_in_utc(id: &str) -> bool {
        id.ends_with("+00:00")
    }

    pub(in crate::client::jobs) fn length(&self) -> Duration {
        self.end.duration_since(self.start).unwrap_or_default()
    }
}

pub(super) fn out_of_range(error: impl std::fmt::Display) -> Error {
    Error::invalid_config(format!("cannot determine the period: {error}; check its length and the clock"))
}
