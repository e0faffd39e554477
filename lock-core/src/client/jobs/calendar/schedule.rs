//! [`Schedule`]: the planned start times of a job.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use jiff::civil::{Date, DateTime, Time, date};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ToSpan as _};
use serde::{Deserialize, Deserializer};

use super::crontab::Crontab;
use super::interval::{Interval, out_of_range};
use super::period::{Length, Period};
use super::zone::StoredZone;
use super::{mistakes, zone};
use crate::client::jobs::records::record::{self, RunRecord};
use crate::types::{Error, Result};

/// How early a start may be and still belong to the coming planned time.
const EARLY_START_TOLERANCE: Duration = Duration::from_secs(5);
const DAY_SECONDS: u32 = 86_400;

/// The planned start times of a [`Job`](crate::Job): a cron expression or a [`Period`], in a time zone.
///
/// | Text | Planned times |
/// |---|---|
/// | `0 3 * * *`, `*/5 9-17 * * mon-fri` | as in crontab(5); Sunday is 0 or 7 |
/// | `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly` | as in crontab(5) |
/// | `*/10 * * * * *` | with six fields, the first is the second |
/// | `0 3 L * ?`, `0 3 * * FRIL` | the month's last day, and its last Friday; `?` is any day |
/// | `0 3 15W * *`, `0 3 * * FRI#3` | the working day nearest to the 15th, and the third Friday |
/// | `30s`, `15m`, `1d` | the start of each [`Period`] |
///
/// Six fields follow crontab's rules too. Unlike in Quartz, the weekday 1 is Monday. Unlike in Spring, a date needs to
/// match only one of a day and a weekday; `1-7 * +MON` requires both. Where that matters, and for
/// `03:00:00`, the text parses, but starting or declaring its job fails with the spelling to use.
///
/// A parsed schedule uses the host's time zone, as cron does, unless you call
/// [`in_time_zone`](Schedule::in_time_zone). When the clocks change, an expression with a fixed time of day runs
/// once: at the end of a skipped hour, or in the first pass of a repeated one. An expression whose minute or hour
/// begins with `*` follows the clock.
///
/// ```
/// # use lock_core as leasehold;
/// # fn main() -> leasehold::Result<()> {
/// let nightly = "0 3 * * *".parse::<leasehold::Schedule>()?.in_time_zone("Europe/Berlin")?;
/// let first = nightly.next_after(std::time::UNIX_EPOCH)?;
/// assert_eq!(first, std::time::UNIX_EPOCH + std::time::Duration::from_hours(2));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Schedule {
    text: Arc<str>,
    rule: Rule,
    /// `None` for the host's zone.
    zone: Option<TimeZone>,
    /// True for a period that was written like a time of day, which `text` no longer shows.
    has_colons: bool,
}

#[derive(Clone)]
enum Rule {
    Every(Length),
    Cron(Arc<Crontab>),
}

impl Schedule {
    /// Sets the IANA time zone, such as `Europe/Berlin`, or `local` for the host's.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for an unknown zone.
    pub fn in_time_zone(self, name: &str) -> Result<Schedule> {
        Ok(Schedule { zone: Some(zone::named(name)?), ..self })
    }

    /// Returns the IANA name of the time zone, or `None` if the host's zone has no name.
    pub fn time_zone(&self) -> Option<String> {
        self.zone().ok()?.iana_name().map(str::to_owned)
    }

    /// Returns the first planned time after `time`.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if `TZ` names an unknown zone, or `time` is thousands
    /// of years away.
    pub fn next_after(&self, time: SystemTime) -> Result<SystemTime> {
        Ok(self.interval_at(time)?.end)
    }

    /// Returns the range from the planned time that a start at `time` belongs to, up to the next planned time.
    ///
    /// A start belongs to the latest planned time, but may be up to 5 seconds early: 02:59:57 counts as the run of
    /// 03:00. Short schedules allow less, a tenth of their interval.
    ///
    /// # Errors
    ///
    /// As [`next_after`](Schedule::next_after).
    pub fn period_of_start(&self, time: SystemTime) -> Result<Range<SystemTime>> {
        self.interval_of_start(time).map(|interval| interval.start..interval.end)
    }

    pub(in crate::client::jobs) fn interval_of_start(&self, time: SystemTime) -> Result<Interval> {
        let latest = self.interval_at(time)?;
        let early = latest.end.duration_since(time).unwrap_or_default();
        let tolerance = EARLY_START_TOLERANCE.min(latest.length() / 10);
        if early <= tolerance { self.interval_at(latest.end) } else { Ok(latest) }
    }

    /// The interval that contains `time`.
    pub(in crate::client::jobs) fn interval_at(&self, time: SystemTime) -> Result<Interval> {
        let zone = self.zone()?;
        let timestamp = Timestamp::try_from(time).map_err(out_of_range)?;
        let interval = self.rule.interval_at(&zone, timestamp)?;
        if interval.end <= time {
            // The wall clock is in the second pass of a repeated hour, before a boundary that has already passed.
            return self.interval_at(interval.end);
        }
        if self.zone.is_none() { interval.named_without_zone() } else { Ok(interval) }
    }

    /// The rest of `interval`, for a run that was postponed to `start`.
    pub(in crate::client::jobs) fn postpone(&self, interval: &Interval, start: SystemTime) -> Result<Interval> {
        let start = Timestamp::try_from(start).map_err(out_of_range)?;
        let end = Timestamp::try_from(interval.end).map_err(out_of_range)?;
        Interval::of_time(&start.to_zoned_datetime(self.zone()?), end)
    }

    pub(in crate::client::jobs) fn text(&self) -> &str {
        &self.text
    }

    /// Warns if the schedule probably plans other times than were meant.
    pub(in crate::client::jobs) fn warn_of_mistakes(&self) {
        if !self.is_period() {
            mistakes::warn_of_dialects(&self.text);
        }
    }

    /// Fails if the text has two readings.
    pub(in crate::client::jobs) fn refuse_ambiguity(&self) -> Result<()> {
        match self.rule {
            Rule::Every(_) if self.has_colons => Err(mistakes::time_of_day(&self.text)),
            Rule::Every(_) => Ok(()),
            Rule::Cron(_) => mistakes::refuse_dialects(&self.text),
        }
    }

    /// True for a period, as opposed to a cron expression.
    pub(in crate::client::jobs) fn is_period(&self) -> bool {
        matches!(self.rule, Rule::Every(_))
    }

    /// True if both plan the same wall clock times, however they are written: `@daily`, `0 0 * * *` or `1d`.
    pub(in crate::client::jobs) fn has_same_times(&self, other: &Schedule) -> bool {
        if self.text == other.text {
            return true;
        }
        if let (Rule::Every(ours), Rule::Every(theirs)) = (&self.rule, &other.rule) {
            return ours == theirs;
        }
        // Most schedules already differ in their first planned time.
        if self.rule.first_time() != other.rule.first_time() {
            return false;
        }
        self.rule.has_same_days(&other.rule) && self.rule.seconds().eq(other.rule.seconds())
    }

    /// The time between its runs on a planned day, if it has several that are evenly spaced around the clock.
    pub(in crate::client::jobs) fn spacing(&self) -> Option<Duration> {
        let seconds: Vec<_> = self.rule.seconds().collect();
        let [first, second, ..] = seconds[..] else { return None };
        let step = second - first;
        let is_even = seconds.windows(2).all(|pair| pair[1] - pair[0] == step);
        let fills_day = seconds.len() * step as usize == DAY_SECONDS as usize;
        if is_even && fills_day { Some(Duration::from_secs(step.into())) } else { None }
    }

    /// Names this schedule and its zone in the record of one of its periods.
    pub(in crate::client::jobs) fn describe(&self, run: &mut RunRecord) {
        run.schedule = Some(self.to_string());
        run.time_zone = self.time_zone();
        run.utc_offset_s = self.offset_at_end_of(run);
    }

    /// The schedule that wrote this record, if the record names one.
    pub(in crate::client::jobs) fn of_run(run: &RunRecord) -> Option<Schedule> {
        let schedule: Schedule = run.schedule.as_ref()?.parse().ok()?;
        let at_ms = run.period_end_ms.unwrap_or(run.started_ms);
        Some(schedule.in_stored_zone(&StoredZone { name: run.time_zone.clone(), offset_s: run.utc_offset_s, at_ms }))
    }

    /// The zone, with its offset at the planned time that follows a start `now`.
    pub(in crate::client::jobs) fn stored_zone(&self, now: SystemTime) -> StoredZone {
        let next = self.interval_of_start(now).map_or(now, |interval| interval.end);
        StoredZone { name: self.time_zone(), offset_s: self.offset_at(next), at_ms: record::unix_millis(next) }
    }

    pub(in crate::client::jobs) fn in_stored_zone(mut self, stored: &StoredZone) -> Schedule {
        self.zone = stored.name.as_ref().and_then(|name| zone::named(name).ok());
        if let Some(offset) = stored.offset_s
            && !self.has_offset_of(stored)
        {
            self.zone = Offset::from_seconds(offset).ok().map(TimeZone::fixed);
        }
        self
    }

    /// The schedule of a period, without that period's zone.
    pub(in crate::client::jobs) fn without_zone(period: Period) -> Schedule {
        Schedule { zone: None, ..period.into() }
    }

    pub(in crate::client::jobs) fn has_zone(&self) -> bool {
        self.zone.is_some()
    }

    /// Uses the stored zone instead of the host's, unless the caller has chosen one.
    pub(in crate::client::jobs) fn with_default_zone(self, stored: &StoredZone) -> Schedule {
        let is_same_zone = self.time_zone() == stored.name && self.has_offset_of(stored);
        if self.zone.is_some() || is_same_zone { self } else { self.in_stored_zone(stored) }
    }

    fn has_offset_of(&self, stored: &StoredZone) -> bool {
        self.offset_at(record::from_unix_millis(stored.at_ms)) == stored.offset_s
    }

    /// The instant at which the clocks of this schedule's zone show `time`.
    pub(in crate::client::jobs) fn instant_of(&self, time: DateTime) -> Result<SystemTime> {
        let timestamp = self.zone()?.to_timestamp(time).map_err(out_of_range)?;
        timestamp.try_into().map_err(out_of_range)
    }

    fn offset_at_end_of(&self, run: &RunRecord) -> Option<i32> {
        self.offset_at(record::from_unix_millis(run.period_end_ms?))
    }

    /// Seconds east of UTC at this time.
    pub(in crate::client::jobs) fn offset_at(&self, time: SystemTime) -> Option<i32> {
        let zone = self.zone().ok()?;
        let time = Timestamp::try_from(time).ok()?;
        Some(zone.to_offset(time).seconds())
    }

    fn zone(&self) -> Result<TimeZone> {
        match &self.zone {
            Some(zone) => Ok(zone.clone()),
            None => zone::of_host(),
        }
    }
}

impl Rule {
    fn interval_at(&self, zone: &TimeZone, time: Timestamp) -> Result<Interval> {
        match self {
            Rule::Every(length) => length.interval_at(zone, time),
            Rule::Cron(crontab) => crontab.interval_at(zone, time),
        }
    }

    /// The first planned time after the start of 2001, in UTC.
    fn first_time(&self) -> Option<SystemTime> {
        let start = TimeZone::UTC.to_timestamp(date(2001, 1, 1).to_datetime(Time::midnight())).ok()?;
        Some(self.interval_at(&TimeZone::UTC, start).ok()?.end)
    }

    fn has_same_days(&self, other: &Rule) -> bool {
        // Four years include a leap day.
        let mut days = date(2001, 1, 1).series(1.day()).take(4 * 366);
        days.all(|day| self.plans_day(day) == other.plans_day(day))
    }

    /// The times of a planned day, in seconds after midnight.
    fn seconds(&self) -> impl Iterator<Item = u32> {
        (0..DAY_SECONDS).filter(|second| self.plans_second(*second))
    }

    fn plans_day(&self, day: Date) -> bool {
        match self {
            Rule::Every(length) => length.first_day(day).is_ok_and(|first| first == day),
            Rule::Cron(crontab) => crontab.plans_day(day),
        }
    }

    fn plans_second(&self, second: u32) -> bool {
        match self {
            Rule::Every(Length::Seconds(length)) => i64::from(second) % length == 0,
            Rule::Every(_) => second == 0,
            Rule::Cron(crontab) => crontab.plans_second(second),
        }
    }
}

/// Keeps the period's time zone, which is UTC by default.
impl From<Period> for Schedule {
    fn from(period: Period) -> Schedule {
        Schedule {
            text: period.to_string().into(),
            rule: Rule::Every(period.length),
            zone: Some(period.zone),
            has_colons: false,
        }
    }
}

impl FromStr for Schedule {
    type Err = Error;

    fn from_str(text: &str) -> Result<Schedule> {
        if let Ok(period) = text.parse::<Period>() {
            return Ok(Schedule { zone: None, has_colons: text.contains(':'), ..period.into() });
        }
        let fields = text.split_whitespace().collect::<Vec<_>>().join(" ");
        if fields.len() > RunRecord::MAX_TEXT_BYTES {
            return Err(invalid_schedule(text, &format!("it is longer than {} bytes", RunRecord::MAX_TEXT_BYTES)));
        }
        let crontab = Crontab::parse(&fields).map_err(|why| invalid_schedule(text, &why))?;
        Ok(Schedule { text: fields.into(), rule: Rule::Cron(Arc::new(crontab)), zone: None, has_colons: false })
    }
}

fn invalid_schedule(text: &str, why: &str) -> Error {
    let start: String = text.chars().take(60).collect();
    // The reason may quote the input. Its control characters are escaped, but not the quotes around it.
    let why = why.escape_debug().to_string().replace("\\'", "'");
    Error::invalid_config(format!(
        "invalid schedule {start:?}: {why}; use a quoted cron expression such as '0 3 * * *', a name such as @daily, \
         or a period such as 15m"
    ))
}

impl<'de> Deserialize<'de> for Schedule {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Schedule, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Writes the expression or the period, without the time zone.
impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

impl fmt::Debug for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Schedule").field("text", &self.text).field("time_zone", &self.time_zone()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(text: &str, zone: &str) -> Schedule {
        text.parse::<Schedule>().unwrap().in_time_zone(zone).unwrap()
    }

    fn time(text: &str) -> SystemTime {
        text.parse::<Timestamp>().unwrap().try_into().unwrap()
    }

    /// The IDs of the next periods.
    fn ids(schedule: &Schedule, from: &str, count: usize) -> Vec<String> {
        let first = schedule.interval_at(schedule.next_after(time(from)).unwrap()).ok();
        let intervals = std::iter::successors(first, |last| schedule.interval_at(last.end).ok());
        intervals.take(count).map(|interval| interval.id).collect()
    }

    #[test]
    fn crontab_syntax_is_accepted() {
        // From a Monday.
        for (text, expected) in [
            ("@daily", ["2027-03-02", "2027-03-03"]),
            ("@midnight", ["2027-03-02", "2027-03-03"]),
            ("@weekly", ["2027-03-07", "2027-03-14"]),
            ("@annually", ["2028-01-01", "2029-01-01"]),
            (" 0\t0 * * 7 ", ["2027-03-07", "2027-03-14"]),
            ("0 0 * * 0", ["2027-03-07", "2027-03-14"]),
            ("0 0 * Apr SUN", ["2027-04-04", "2027-04-11"]),
            ("0 0 * * sat-sun", ["2027-03-06", "2027-03-07"]),
            ("0 0 * * 6-7", ["2027-03-06", "2027-03-07"]),
            ("00 00 29 02 *", ["2028-02-29", "2032-02-29"]),
            ("0 0 3 * fri", ["2027-03-03", "2027-03-05"]),
            ("0 0 */2 * tue", ["2027-03-09", "2027-03-23"]),
            ("*/7 13 * * *", ["2027-03-01T13:00:00+00:00", "2027-03-01T13:07:00+00:00"]),
            ("*/90 * * * *", ["2027-03-01T13:00:00+00:00", "2027-03-01T14:00:00+00:00"]),
            ("23 0-23/2 * * *", ["2027-03-01T12:23:00+00:00", "2027-03-01T14:23:00+00:00"]),
            ("*/2 * * * * *", ["2027-03-01T12:00:02+00:00", "2027-03-01T12:00:04+00:00"]),
            ("15m", ["2027-03-01T12:15:00+00:00", "2027-03-01T12:30:00+00:00"]),
        ] {
            assert_eq!(ids(&schedule(text, "UTC"), "2027-03-01T12:00:00.5Z", 2), expected, "{text}");
        }
    }

    #[test]
    fn invalid_schedule_is_refused_in_one_line() {
        let long = format!("{}0 * * * *", "0,".repeat(100));
        for text in [
            "",
            "0 3 * *",
            "0 3 * * * root",
            "0 24 * * *",
            "*/0 * * * *",
            "0 0 30 2 *",
            "@reboot",
            "@often",
            "7m",
            "0 3 * * \u{1b}",
            "0 3 * * é",
            "0 0 3 * * * 2027",
            &long,
        ] {
            let error = text.parse::<Schedule>().unwrap_err().to_string();
            assert!(error.starts_with("invalid schedule \"") && error.contains("'0 3 * * *'"), "{error}");
            assert!(!error.contains(char::is_control), "{error:?}");
        }
    }

    #[test]
    fn refusal_names_the_field_or_the_remedy() {
        for (text, expected) in [
            ("0 22-2 * * *", "the hour '22-2' is invalid: a range cannot wrap around"),
            ("0 0 24 * * *", "the hour '24' is invalid"),
            ("0 3 * 13 *", "the month '13' is invalid"),
            ("CRON_TZ=Europe/Berlin 0 3 * * *", "--time-zone"),
            ("TZ=UTC @daily", "--time-zone"),
            ("@every 1h", "leave out @every"),
        ] {
            let error = text.parse::<Schedule>().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn clock_changes_follow_cron() {
        let london = |text, from, count| ids(&schedule(text, "Europe/London"), from, count);
        assert_eq!(london("30 1,5 * * *", "2027-03-27T12:00Z", 1), ["2027-03-28T02:00:00+01:00"]);
        assert_eq!(
            london("30 1 * * *", "2027-10-30T12:00Z", 2),
            ["2027-10-31T01:30:00+01:00", "2027-11-01T01:30:00+00:00"]
        );
        assert_eq!(
            london("30 * * * *", "2027-10-31T00:00Z", 2),
            ["2027-10-31T01:30:00+01:00", "2027-10-31T01:30:00+00:00"]
        );
    }

    #[test]
    fn every_time_is_in_the_interval_that_it_maps_to() {
        for (zone, changes) in [
            ("Europe/London", ["2027-03-27T22:00Z", "2027-10-30T22:00Z"]),
            ("America/Santiago", ["2025-04-06T00:00Z", "2025-09-07T00:00Z"]),
            ("Australia/Lord_Howe", ["2027-04-03T12:00Z", "2027-10-02T12:00Z"]),
        ] {
            for text in ["30 1 * * *", "15 0-3 * * *", "@daily", "*/20 * * * *", "0,45 1,2 * * *", "80m", "1h"] {
                let schedule = schedule(text, zone);
                for now in changes.iter().flat_map(|from| (0..36).map(|at| time(from) + Duration::from_secs(600 * at)))
                {
                    let interval = schedule.interval_at(now).unwrap();
                    assert!(now < interval.end, "{text} in {zone} at {now:?}: {interval:?}");
                    if !schedule.is_period() {
                        assert_eq!(schedule.interval_at(interval.start).unwrap(), interval, "{text} in {zone}");
                        assert_eq!(schedule.interval_at(interval.end).unwrap().start, interval.end, "{text} in {zone}");
                    }
                }
            }
        }
    }

    #[test]
    fn slightly_early_start_belongs_to_the_next_planned_time() {
        for (text, start, planned) in [
            ("0 3 * * *", "2027-03-02T02:59:55Z", "2027-03-02T03:00:00Z"),
            ("0 3 * * *", "2027-03-02T02:59:54Z", "2027-03-01T03:00:00Z"),
            ("0 3 * * *", "2027-03-02T14:00:00Z", "2027-03-02T03:00:00Z"),
            ("2s", "2027-03-02T00:00:01Z", "2027-03-02T00:00:00Z"),
            ("2s", "2027-03-02T00:00:01.9Z", "2027-03-02T00:00:02Z"),
        ] {
            assert_eq!(schedule(text, "UTC").period_of_start(time(start)).unwrap().start, time(planned), "{start}");
        }
    }

    #[test]
    fn spelling_does_not_distinguish_schedules() {
        let same = |a, b| schedule(a, "UTC").has_same_times(&schedule(b, "UTC"));
        for (a, b) in [("@daily", "1d"), ("*/5 * * * *", "5m"), ("0 3 * * 7", "0 3 * * sun"), ("0 0 * * 1", "1w")] {
            assert!(same(a, b), "{a} and {b}");
        }
        for (a, b) in [("0 3 * * *", "0 3 * * 1-5"), ("0 3 * * *", "0 3 1-30 * *"), ("@daily", "12h"), ("1d", "1w")] {
            assert!(!same(a, b), "{a} and {b}");
        }
    }
}
