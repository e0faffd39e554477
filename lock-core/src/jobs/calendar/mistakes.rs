//! Warnings about schedules that are valid, but that other schedulers read differently.

use crate::input::likely_mistake::{MISTAKE_TARGET, warn_of_mistake};

/// Warns of a period that was written like a time of day, such as `03:00:00`.
pub(super) fn warn_of_time_of_day(period: &str) {
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "a schedule with colons is a period, so this one runs every {period}; write {period} if that is meant, or a cron \
         expression such as '0 3 * * *' for a time of day"
    );
}

/// Warns of a cron expression whose meaning depends on the scheduler.
pub(super) fn warn_of_dialects(text: &str) {
    let fields: Vec<_> = text.split(' ').collect();
    if let [second, minute, "*", _, _, _] = fields[..]
        && second.parse::<u8>().is_ok()
        && minute.parse::<u8>().is_ok_and(|hour| hour < 24)
    {
        warn_of_mistake(format_args!(
            "the first of six fields is the second, so '{text}' runs every hour; for a time of day, remove the last field"
        ));
    }

    let [.., day, _, weekday] = fields[..] else { return };
    if !is_stepped_beside_restricted(day, weekday) && !is_stepped_beside_restricted(weekday, day) {
        return;
    }
    let warning = format!(
        "'{text}' runs on days that match both the day and the weekday, as in Debian's cron, but Kubernetes starts it \
         on days that match either; for that, write a range such as 1-31/2 in place of */2"
    );
    // Under cron the expression is read as intended, and a warning would be mailed after every run.
    if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
        tracing::warn!(target: MISTAKE_TARGET, may_not_exclude = true, "{warning}");
    } else {
        warn_of_mistake(warning);
    }
}

fn is_stepped_beside_restricted(field: &str, other: &str) -> bool {
    let is_unrestricted = |field: &str| matches!(field, "*" | "?" | "*/1");
    field.starts_with("*/") && !is_unrestricted(field) && !is_unrestricted(other)
}
