//! Jobs and their records, in paused time on in-memory stores.

#[cfg(feature = "test-util")]
mod backfills;
#[cfg(feature = "test-util")]
mod backlog;
#[cfg(feature = "test-util")]
mod backups;
#[cfg(feature = "test-util")]
mod changes;
#[cfg(feature = "test-util")]
mod definitions;
#[cfg(feature = "test-util")]
mod dialects;
#[cfg(feature = "test-util")]
mod edits;
#[cfg(feature = "test-util")]
mod health;
#[cfg(feature = "test-util")]
mod helpers;
#[cfg(feature = "test-util")]
mod holders;
#[cfg(feature = "test-util")]
mod many_ids;
#[cfg(feature = "test-util")]
mod model;
#[cfg(feature = "test-util")]
mod model_calendar;
#[cfg(feature = "test-util")]
mod moves;
#[cfg(feature = "test-util")]
mod old_failures;
#[cfg(feature = "test-util")]
mod old_misses;
#[cfg(feature = "test-util")]
mod outages;
#[cfg(feature = "test-util")]
mod overflow;
mod periods;
#[cfg(feature = "test-util")]
mod races;
mod repairs;
#[cfg(feature = "test-util")]
mod repeating;
#[cfg(feature = "test-util")]
mod retention;
#[cfg(feature = "test-util")]
mod schedules;
#[cfg(feature = "test-util")]
mod sequences;
#[cfg(feature = "test-util")]
mod several_lines;
#[cfg(feature = "test-util")]
mod simulated_year;
#[cfg(feature = "test-util")]
mod steering;
#[cfg(feature = "test-util")]
mod zones;
