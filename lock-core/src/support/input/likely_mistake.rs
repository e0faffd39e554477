//! Warnings about input that is valid, but probably not what was meant.

use std::fmt::Display;

/// The `tracing` target of [`warn_of_mistake`]. The `leasehold` command prints these events on a terminal, and
/// those with a `may_not_exclude` or `bad_credentials` field everywhere.
pub const MISTAKE_TARGET: &str = "leasehold::input";

/// Logs a warning about a setting that is accepted but probably wrong. The text must not contain secrets.
pub fn warn_of_mistake(text: impl Display) {
    tracing::warn!(target: MISTAKE_TARGET, "{text}");
}

/// Like [`warn_of_mistake`], for credentials that are refused or unreadable while earlier ones still work. Nothing
/// else fails until those expire or the process restarts. The caller reports each problem once.
pub(crate) fn warn_of_credentials(text: impl Display) {
    tracing::warn!(target: MISTAKE_TARGET, bad_credentials = true, "{text}");
}

/// Like [`warn_of_mistake`], for a setting that may select other locks than the intended ones.
pub(crate) fn warn_of_other_locks(text: impl Display) {
    tracing::warn!(target: MISTAKE_TARGET, may_not_exclude = true, "{text}");
}
