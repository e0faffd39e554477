//! Checks the version of SQLite, which the application or the system may supply.

use lock_core::{Error, Finding, Result};

/// The first version with `strict` tables.
const OLDEST: i32 = 3_037_000;
/// The first version in which a checkpoint cannot lose a commit that restarts the log at the same moment.
const WAL_RESET_FIX: i32 = 3_051_003;

/// Refuses a library that would report every lock file as damaged.
pub(crate) fn check(version: i32) -> Result<()> {
    if version >= OLDEST {
        return Ok(());
    }
    let text =
        format!("SQLite {} is too old; use {} or later, or the feature `sqlite`", dotted(version), dotted(OLDEST));
    Err(Error::invalid_config(text))
}

/// Returns a warning for a library that can lose a commit.
pub(crate) fn finding(version: i32) -> Option<Finding> {
    let (found, fixed) = (dotted(version), dotted(WAL_RESET_FIX));
    let text = format!("unless patched, SQLite {found} can lose a commit in a rare race; use {fixed} or later");
    (version < WAL_RESET_FIX).then(|| Finding::warning("library", text))
}

fn dotted(version: i32) -> String {
    format!("{}.{}.{}", version / 1_000_000, version / 1000 % 1000, version % 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_libraries_are_refused_or_reported() {
        assert!(check(3_036_000).unwrap_err().to_string().contains("SQLite 3.36.0 is too old; use 3.37.0"));
        check(3_037_000).unwrap();
        assert!(finding(3_051_002).unwrap().text.contains("SQLite 3.51.2"));
        assert!(finding(3_051_003).is_none());
    }
}
