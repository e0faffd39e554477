//! Schedules that parse, but that other schedulers read differently.
//!
//! The parser accepts them all, because stored schedules must stay readable, and operators must be able to name them.
//! Only starting or declaring one is refused.

use crate::support::input::likely_mistake::{MISTAKE_TARGET, warn_of_mistake};
use crate::types::{Error, Result};

const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// The refusal of a period that was written like a time of day, such as `03:00:00`.
pub(super) fn time_of_day(period: &str) -> Error {
    let how = how_to_change(period);
    Error::invalid_config(format!(
        "a schedule with colons is a period, so this one would run every {period}; write {period} if that is meant, or a \
         cron expression such as '0 3 * * *' for a time of day; {how}"
    ))
}

/// Refuses an expression of six fields that plans other days in Quartz or Spring.
pub(super) fn refuse_dialects(text: &str) -> Result<()> {
    let fields: Vec<_> = text.split(' ').collect();
    let [_, _, _, day, _, weekday] = fields[..] else { return Ok(()) };
    let why = if day == "?" && depends_on_numbering(weekday) {
        format!(
            "in '{text}', the weekday 1 is Monday in cron and Spring, but Sunday in Quartz; use names, such as MON-FRI, \
             FRIL or FRI#3, or to keep cron's days, write * for ?"
        )
    } else if matches_either(day, weekday) {
        format!(
            "'{text}' means days that match either the day or the weekday in cron, but Spring requires both; for that, \
             write the weekday as +{weekday}, or to keep cron's days, remove the seconds"
        )
    } else {
        return Ok(());
    };
    Err(Error::invalid_config(format!("{why}; {}", how_to_change(text))))
}

/// Warns of a cron expression that is not refused, but whose meaning depends on the scheduler.
pub(super) fn warn_of_dialects(text: &str) {
    if refuse_dialects(text).is_err() {
        return;
    }
    let how = how_to_change(text);
    let fields: Vec<_> = text.split(' ').collect();
    if let [second, minute, "*", _, _, _] = fields[..]
        && second.parse::<u8>().is_ok()
        && minute.parse::<u8>().is_ok_and(|hour| hour < 24)
    {
        warn_of_mistake(format_args!(
            "the first of six fields is the second, so '{text}' runs every hour; for a time of day, remove the last \
             field; {how}"
        ));
    }

    let [.., day, _, weekday] = fields[..] else { return };
    let has_seconds = fields.len() == 6;
    let may_be_quartz = has_seconds && day == "?";
    if (may_be_quartz || !has_seconds)
        && let Some(range) = weekday.split(',').find_map(step_without_sunday)
    {
        warn_of_kubernetes(&format!(
            "'{text}' includes Sunday, but on Kubernetes and in Quartz a step ends at Saturday; for that, write \
             {range}; {how}"
        ));
    }
    if is_stepped_beside_restricted(day, weekday) || is_stepped_beside_restricted(weekday, day) {
        warn_of_kubernetes(&format!(
            "'{text}' runs on days that match both the day and the weekday, as in Debian's cron, but Kubernetes starts \
             it on days that match either; for that, write a range such as 1-31/2 in place of */2; {how}"
        ));
    }
}

/// The end of every message that proposes other times. Without a declaration, monitors would expect the old times until
/// the new line first starts.
fn how_to_change(old: &str) -> String {
    format!(
        "before you change the times of a job that has run, declare that with `leasehold jobs declare NAME \
         --schedule NEW --replaces '{old}'` or Job::declare_replacing"
    )
}

fn warn_of_kubernetes(warning: &str) {
    // Under cron the expression is read as intended, and a warning would be mailed after every run.
    if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
        // The command prints this even without a terminal, because nothing else would reveal the mistake in a pod.
        tracing::warn!(target: MISTAKE_TARGET, may_not_exclude = true, "{warning}");
    } else {
        warn_of_mistake(warning);
    }
}

fn depends_on_numbering(weekday: &str) -> bool {
    // This is the whole week, wherever that begins.
    if weekday == "1-7" {
        return false;
    }
    weekday.split(',').any(|item| {
        // The numbers in `FRI#3` and `*/2` are not weekdays.
        let days = item.split_once(['#', '/']).map_or(item, |(days, _)| days);
        days.contains(|c: char| c.is_ascii_digit())
    })
}

/// For a step such as `1/2`, which reaches Sunday as weekday 7, returns the range that ends at Saturday.
fn step_without_sunday(item: &str) -> Option<String> {
    let (first, step) = item.split_once('/')?;
    let step: usize = step.parse().ok()?;
    let (number, saturday) = match WEEKDAYS.iter().position(|name| name.eq_ignore_ascii_case(first)) {
        Some(number) => (number, "sat"),
        None => (first.parse::<usize>().ok()?, "6"),
    };
    let reaches_sunday = (1..7).contains(&number) && (7 - number).is_multiple_of(step);
    if reaches_sunday { Some(format!("{first}-{saturday}/{step}")) } else { None }
}

/// True if a date needs to match only one of the two fields.
fn matches_either(day: &str, weekday: &str) -> bool {
    let is_restricted = |field: &str| field != "?" && !field.starts_with('*');
    is_restricted(day) && is_restricted(weekday) && !weekday.starts_with('+')
}

fn is_stepped_beside_restricted(field: &str, other: &str) -> bool {
    let is_unrestricted = |field: &str| matches!(field, "*" | "?" | "*/1");
    field.starts_with("*/") && !is_unrestricted(field) && !is_unrestricted(other)
}
