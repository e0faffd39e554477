//! Cron expressions, read as crontab(5) reads them.
//!
//! croner alone runs some at other times, such as `0 0 */2 * 1`, and a stored schedule must keep its meaning.

use croner::parser::{CronParser, FixedTimeRule, Year};
use croner::{Cron, Weekday};
use jiff::civil::{Date, date};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _, ZonedDateTime};

use super::interval::{Interval, out_of_range};
use super::refusal;
use crate::types::Result;

/// A parsed cron expression.
#[derive(Debug)]
pub(super) struct Crontab(Cron);

impl Crontab {
    /// Parses an expression, or says what is wrong with it.
    pub(super) fn parse(text: &str) -> Result<Crontab, String> {
        let fields: Vec<_> = text.split_whitespace().collect();
        let mut parser = CronParser::builder().sloppy_ranges(true).year(Year::Disallowed);
        match fields.as_slice() {
            [name] if name.eq_ignore_ascii_case("@reboot") => return Err("@reboot has no planned time".to_owned()),
            [first, ..] if first.starts_with("CRON_TZ=") || first.starts_with("TZ=") => {
                return Err("give the zone separately, with --time-zone or Schedule::in_time_zone".to_owned());
            }
            [first, ..] if first.eq_ignore_ascii_case("@every") => {
                return Err("leave out @every, and give only the period".to_owned());
            }
            [name] if name.starts_with('@') => {}
            [time @ .., day, _, weekday] if (2..=3).contains(&time.len()) => {
                // Cron looks only at the first character of a field, so `*/2` counts as unrestricted in both rules.
                let is_star = |field: &&str| field.starts_with('*');
                parser = parser.dom_and_dow(is_star(day) || is_star(weekday));
                if !time.iter().any(is_star) {
                    parser = parser.fixed_time_rule(FixedTimeRule::All);
                }
            }
            [_] => return Err("it is neither five fields nor a period that divides a day".to_owned()),
            // The parser refuses any other number of fields.
            _ => {}
        }
        let parser = parser.build();
        let crontab = match parser.parse(&with_weekday_ranges(&fields)) {
            Ok(cron) => Crontab(cron),
            Err(_) if fields.len() == 1 => return Err("the name is unknown".to_owned()),
            Err(error) => return Err(refusal::explain(&parser, &fields, &error)),
        };
        // Dates and weekdays repeat after 28 years.
        let mut days = date(2001, 1, 1).series(1.day()).take(28 * 366);
        if !days.any(|day| crontab.plans_day(day)) {
            return Err("no such date exists".to_owned());
        }
        Ok(crontab)
    }

    /// The interval from the latest planned time at or before `time` to the next.
    pub(super) fn interval_at(&self, zone: &TimeZone, time: Timestamp) -> Result<Interval> {
        let whole_second = Timestamp::from_second(time.as_second()).map_err(out_of_range)?;
        let time = whole_second.to_zoned_datetime(zone.clone());
        let start = self.0.find_previous_occurrence(&time, true).map_err(out_of_range)?;
        let end = self.0.find_next_occurrence(&time, false).map_err(out_of_range)?;
        if is_start_of_day(&start) && is_start_of_day(&end) {
            return Interval::of_days(&start, end.timestamp());
        }
        Interval::of_time(&start, end.timestamp())
    }

    pub(super) fn plans_day(&self, day: Date) -> bool {
        let pattern = &self.0.pattern;
        let month = day.month() as u32;
        let weekday = Weekday::from_days_from_sunday(day.weekday().to_sunday_zero_offset() as u32);
        pattern.month_match(month).unwrap_or(false)
            && pattern.day_match(day.year().into(), month, day.day() as u32, weekday).unwrap_or(false)
    }

    /// Whether a planned day has a start this many seconds after midnight.
    pub(super) fn plans_second(&self, second: u32) -> bool {
        let pattern = &self.0.pattern;
        pattern.second_match(second % 60).unwrap_or(false)
            && pattern.minute_match(second / 60 % 60).unwrap_or(false)
            && pattern.hour_match(second / 3600).unwrap_or(false)
    }
}

/// Joins the fields, and writes a step of weekdays such as `1/2` as `1-7/2`.
///
/// croner 5.1.0 ends that step at Sunday, but 5.1.3 at Saturday. A dependency update must not change a job's days.
fn with_weekday_ranges(fields: &[&str]) -> String {
    let [before @ .., weekday] = fields else { return String::new() };
    let mut items = Vec::new();
    for item in weekday.split(',') {
        match item.split_once('/') {
            Some((first, step)) if is_single_day(first) => items.push(format!("{first}-7/{step}")),
            _ => items.push(item.to_owned()),
        }
    }
    [before, &[&items.join(",")]].concat().join(" ")
}

fn is_single_day(text: &str) -> bool {
    !text.contains('-') && text.ends_with(|c: char| c.is_ascii_alphanumeric())
}

fn is_start_of_day(time: &ZonedDateTime) -> bool {
    time.start_of_day().is_ok_and(|midnight| midnight == *time)
}
