//! Checks, warnings and redaction for user input: durations, small files and secrets.

pub(crate) mod duration;
pub(crate) mod likely_mistake;
pub(crate) mod redact;
pub(crate) mod text_file;
