//! [`WeakenedProtections`]: tells a person that a protection is weaker than they asked for.

use std::collections::BTreeMap;
use std::fmt;

use leasehold::internal::{format_duration, parse_duration};
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::output::{self, Mistake};

/// Prints each event as a warning, once.
pub(crate) struct WeakenedProtections;

impl<S: Subscriber> Layer<S> for WeakenedProtections {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            fields.insert(field.name(), format!("{value:?}"));
        });
        output::print_mistake(&Mistake::Harmless(describe(&fields)));
    }
}

/// The event's message, with the fields that a person needs.
fn describe(fields: &BTreeMap<&str, String>) -> String {
    let duration = |name: &str| parse_duration(fields.get(name)?).ok().map(format_duration);
    let mut text = fields.get("message").cloned().unwrap_or_default();
    if let Some(requested) = duration("requested")
        && let Some(granted) = duration("granted")
    {
        text += &format!(" from {requested} to {granted}; `leasehold doctor` shows its limit");
    }
    for name in ["path", "error"] {
        if let Some(value) = fields.get(name) {
            text += &format!(" ({value})");
        }
    }
    text
}
