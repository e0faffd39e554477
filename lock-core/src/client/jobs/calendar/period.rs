//! [`Period`]: calendar periods and their IDs.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use jiff::civil::{Date, Time, date};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, Timestamp, ToSpan as _, ZonedDateTime};
use serde::{Deserialize, Deserializer};

use super::interval::{Interval, out_of_range};
use super::zone;
use crate::types::{Error, Result};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// A Monday, so that weeks begin on Mondays.
const FIRST_DAY: Date = date(1970, 1, 5);

/// A division of the calendar into periods of one length, in UTC or another time zone.
///
/// | length | periods begin | ID |
/// |---|---|---|
/// | a divisor of a day: `30s`, `15m`, `6h` | at midnight and multiples of the length | `2026-03-29T06:00:00+02:00` |
/// | days or weeks: `1d`, `2w` | at midnight, counted from Monday 1970-01-05 | `2026-03-29` |
/// | months or years: `1mo`, `3mo`, `1y` | on the first of a month, counted from January | `2026-03-01` |
///
/// When daylight saving time ends, the repeated hour has its own periods if they are an hour or shorter.
/// Longer periods follow the wall clock, so a day can have 23 or 25 hours.
///
/// ```
/// # use lock_core as leasehold;
/// # fn main() -> leasehold::Result<()> {
/// let nightly = leasehold::Period::DAY.in_time_zone("America/New_York")?;
/// assert_eq!(nightly.id_at(std::time::UNIX_EPOCH)?, "1969-12-31");
/// let quarter_hour: leasehold::Period = "15m".parse()?;
/// assert_eq!(quarter_hour, std::time::Duration::from_secs(900).try_into()?);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Period {
    pub(super) length: Length,
    pub(super) zone: TimeZone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    Seconds(i64),
    Days(i64),
    Months(i64),
}

impl Period {
    /// Hours in UTC.
    pub const HOUR: Period = Period { length: Length::Seconds(HOUR), zone: TimeZone::UTC };
    /// Days in UTC.
    pub const DAY: Period = Period { length: Length::Days(1), zone: TimeZone::UTC };
    /// Weeks in UTC, from Monday.
    pub const WEEK: Period = Period { length: Length::Days(7), zone: TimeZone::UTC };
    /// Calendar months in UTC.
    pub const MONTH: Period = Period { length: Length::Months(1), zone: TimeZone::UTC };

    /// Aligns the periods to an IANA time zone, such as `Europe/Berlin`, or to the host's with `local`.
    /// All hosts of a job should use the same.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for an unknown zone.
    pub fn in_time_zone(self, name: &str) -> Result<Period> {
        Ok(Period { zone: zone::named(name)?, ..self })
    }

    /// Returns the ID of the period that contains `time`.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the period is outside the years -9999 to 9999.
    pub fn id_at(&self, time: SystemTime) -> Result<String> {
        let time = Timestamp::try_from(time).map_err(out_of_range)?;
        let interval = self.length.interval_at(&self.zone, time)?;
        Ok(interval.id)
    }
}

impl FromStr for Period {
    type Err = Error;

    fn from_str(text: &str) -> Result<Period> {
        let length = text.trim().parse().ok().and_then(Length::of).ok_or_else(|| {
            Error::invalid_config(format!(
                "invalid period {text:?}: expected whole seconds that divide a day (30s, 15m, 6h), or whole days, \
                 weeks, months or years up to 100 years (1d, 1w, 1mo, 1y)"
            ))
        })?;
        Ok(Period { length, zone: TimeZone::UTC })
    }
}

/// Converts a divisor of a day, or a number of whole days, to a period in UTC.
impl TryFrom<Duration> for Period {
    type Error = Error;

    fn try_from(length: Duration) -> Result<Period> {
        format!("{}s", length.as_secs_f64()).parse()
    }
}

impl<'de> Deserialize<'de> for Period {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Period, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Writes the length, without the time zone.
impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.length {
            Length::Seconds(seconds) if seconds % HOUR == 0 => format!("{}h", seconds / HOUR),
            Length::Seconds(seconds) if seconds % 60 == 0 => format!("{}m", seconds / 60),
            Length::Seconds(seconds) => format!("{seconds}s"),
            Length::Days(days) if days % 7 == 0 => format!("{}w", days / 7),
            Length::Days(days) => format!("{days}d"),
            Length::Months(months) if months % 12 == 0 => format!("{}y", months / 12),
            Length::Months(months) => format!("{months}mo"),
        };
        f.pad(&text)
    }
}

/// The limits of one period. The start has a zone, because it names the period.
struct Bounds {
    start: ZonedDateTime,
    end: Timestamp,
}

impl Length {
    /// The period that contains `time`.
    pub(super) fn interval_at(self, zone: &TimeZone, time: Timestamp) -> Result<Interval> {
        let Bounds { start, end } = self.bounds(zone, time).map_err(out_of_range)?;
        match self {
            Length::Seconds(_) => Interval::of_time(&start, end),
            _ => Interval::of_days(&start, end),
        }
    }

    fn bounds(self, zone: &TimeZone, time: Timestamp) -> Result<Bounds, jiff::Error> {
        let now = time.to_zoned_datetime(zone.clone());
        let first = self.first_day(now.date())?;
        let span = match self {
            Length::Seconds(length) => {
                let elapsed = now.time().duration_since(Time::midnight()).as_secs();
                let midnight = first.to_datetime(Time::midnight());
                let start = midnight.checked_add(SignedDuration::from_secs(elapsed - elapsed % length))?;
                let end = start.checked_add(SignedDuration::from_secs(length))?;
                // The current offset tells the two passes of a repeated hour apart.
                let zone = if length <= HOUR { now.offset().to_time_zone() } else { zone.clone() };
                return Ok(Bounds { start: zone.to_zoned_datetime(start)?, end: zone.to_timestamp(end)? });
            }
            Length::Days(length) => Span::new().try_days(length)?,
            Length::Months(length) => Span::new().try_months(length)?,
        };
        let next = first.checked_add(span)?.to_zoned_datetime(zone.clone())?;
        Ok(Bounds { start: first.to_zoned_datetime(zone.clone())?, end: next.timestamp() })
    }

    /// The day on which the period that contains `day` begins.
    pub(super) fn first_day(self, day: Date) -> Result<Date, jiff::Error> {
        match self {
            Length::Seconds(_) => Ok(day),
            Length::Days(length) => {
                let day_number = i64::from(day.since(FIRST_DAY)?.get_days());
                let elapsed = day_number.rem_euclid(length);
                day.checked_sub(elapsed.days())
            }
            Length::Months(length) => {
                let month_number = i64::from(day.year()) * 12 + i64::from(day.month()) - 1;
                let elapsed = month_number.rem_euclid(length);
                day.first_of_month().checked_sub(elapsed.months())
            }
        }
    }

    /// Returns `None` unless the span fits the calendar, and is at most 100 years.
    fn of(span: Span) -> Option<Length> {
        let months = i64::from(span.get_years()) * 12 + i64::from(span.get_months());
        let rest = span.years(0).months(0).to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?;
        if rest.subsec_nanos() != 0 {
            return None;
        }
        match (months, rest.as_secs()) {
            (1..=1200, 0) => Some(Length::Months(months)),
            (0, seconds @ 1..DAY) if DAY % seconds == 0 => Some(Length::Seconds(seconds)),
            (0, seconds @ DAY..) if seconds % DAY == 0 && seconds / DAY <= 36_525 => Some(Length::Days(seconds / DAY)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn period(length: &str, zone: &str) -> Period {
        length.parse::<Period>().unwrap().in_time_zone(zone).unwrap()
    }

    /// The periods that the minutes of 48 hours fall into, each with its number of minutes.
    fn walk(period: &Period, from: &str) -> Vec<(String, usize)> {
        let from: Timestamp = from.parse().unwrap();
        let ids: Vec<_> =
            (0..48 * 60).map(|at| period.id_at((from + at.minutes()).try_into().unwrap()).unwrap()).collect();
        ids.chunk_by(|a, b| a == b).map(|same| (same[0].clone(), same.len())).collect()
    }

    #[test]
    fn periods_are_aligned_to_the_calendar() {
        let time = "2026-08-13T22:47:09.5Z".parse::<Timestamp>().unwrap();
        for (length, zone, id, end) in [
            ("1s", "UTC", "2026-08-13T22:47:09+00:00", "2026-08-13T22:47:10Z"),
            ("15m", "UTC", "2026-08-13T22:45:00+00:00", "2026-08-13T23:00:00Z"),
            ("1h", "Asia/Kolkata", "2026-08-14T04:00:00+05:30", "2026-08-13T23:30:00Z"),
            ("1h30m", "UTC", "2026-08-13T22:30:00+00:00", "2026-08-14T00:00:00Z"),
            ("1d", "UTC", "2026-08-13", "2026-08-14T00:00:00Z"),
            ("24h", "Europe/Berlin", "2026-08-14", "2026-08-14T22:00:00Z"),
            ("1w", "UTC", "2026-08-10", "2026-08-17T00:00:00Z"),
            ("7 days", "UTC", "2026-08-10", "2026-08-17T00:00:00Z"),
            ("1mo", "UTC", "2026-08-01", "2026-09-01T00:00:00Z"),
            ("3 months", "UTC", "2026-07-01", "2026-10-01T00:00:00Z"),
            ("1y", "UTC", "2026-01-01", "2027-01-01T00:00:00Z"),
        ] {
            let end = end.parse::<Timestamp>().unwrap().try_into().unwrap();
            let period = period(length, zone);
            let interval = period.length.interval_at(&period.zone, time).unwrap();
            assert_eq!((interval.id.as_str(), interval.end), (id, end), "{length}");
            assert_eq!(period.to_string().parse::<Period>().unwrap().length, period.length);
        }
    }

    #[test]
    fn a_daily_job_has_one_period_on_both_days_of_a_clock_change() {
        for (zone, from, day, hours) in [
            ("Europe/Berlin", "2026-03-28T12:00Z", "2026-03-29", 23),
            ("Europe/Berlin", "2026-10-24T12:00Z", "2026-10-25", 25),
            // Here the change is at midnight.
            ("America/Santiago", "2025-09-06T12:00Z", "2025-09-07", 23),
            ("America/Santiago", "2025-04-04T12:00Z", "2025-04-05", 25),
        ] {
            let days = walk(&period("1d", zone), from);
            assert_eq!((days.len(), &days[1]), (3, &(day.to_owned(), hours * 60)), "{days:?}");
        }
    }

    #[test]
    fn short_periods_keep_their_length_across_a_clock_change() {
        for from in ["2026-03-28T12:00Z", "2026-10-24T12:00Z"] {
            for minutes in [15, 60] {
                let periods = walk(&period(&format!("{minutes}m"), "Europe/Berlin"), from);
                let ids: std::collections::HashSet<_> = periods.iter().map(|(id, _)| id).collect();
                assert_eq!(ids.len(), 48 * 60 / minutes, "{periods:?}");
                assert!(periods.iter().all(|(_, length)| *length == minutes), "{periods:?}");
            }
        }
    }

    #[test]
    fn periods_of_several_hours_follow_the_wall_clock() {
        let spring = walk(&period("2h", "Europe/Berlin"), "2026-03-28T12:00Z");
        assert!(spring.contains(&("2026-03-29T03:00:00+02:00".to_owned(), 60)), "{spring:?}");
        let autumn = walk(&period("2h", "Europe/Berlin"), "2026-10-24T12:00Z");
        assert!(autumn.contains(&("2026-10-25T02:00:00+02:00".to_owned(), 180)), "{autumn:?}");
    }

    #[test]
    fn a_length_that_does_not_fit_the_calendar_is_refused() {
        for text in ["", "0s", "7m", "23h", "36h", "1.5s", "500ms", "-1d", "1mo 1d", "5M", "daily", "19000y"] {
            let error = text.parse::<Period>().unwrap_err().to_string();
            assert!(error.contains(&format!("{text:?}")) && error.contains("15m"), "{error}");
        }
        for zone in ["Berlin", "", "Etc/Unknown", "../../etc/passwd"] {
            assert!(Period::DAY.in_time_zone(zone).unwrap_err().to_string().contains("Europe/Berlin"));
        }
    }
}
