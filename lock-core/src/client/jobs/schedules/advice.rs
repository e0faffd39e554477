//! The `--missed-after` limit in messages that advise a declaration.

use std::time::Duration;

use super::definition::Definitions;
use crate::client::jobs::calendar::Schedule;
use crate::types::duration_text::format_duration;

/// The limit that the job should keep if the replaced `schedule` is declared again.
pub(in crate::client::jobs) fn grace_to_keep(definitions: &Definitions, schedule: &Schedule) -> Option<Duration> {
    let own = definitions.get(schedule.text())?;
    let in_force = definitions.monitored_as(own).and_then(|successor| successor.grace_ms);
    in_force.or(own.grace_ms).map(Duration::from_millis)
}

/// The option, after a space, that an advised `jobs declare` needs to keep this limit. Without it, the limit is removed.
pub fn missed_after_option(grace: Option<Duration>) -> String {
    match grace {
        Some(grace) => format!(" --missed-after {}", as_one_word(grace)),
        None => String::new(),
    }
}

pub(super) fn as_one_word(time: Duration) -> String {
    format_duration(time).replace(' ', "")
}
