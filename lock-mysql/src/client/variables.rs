//! [`Variables`]: a server's settings and counters.

use std::collections::HashMap;

use sqlx::Row as _;
use sqlx::mysql::MySqlRow;

/// The output of `show variables` or `show status`, by name. The available names depend on the server's vendor and
/// version.
#[derive(Debug, Default)]
pub(crate) struct Variables(HashMap<String, String>);

impl Variables {
    pub(crate) fn read<'r>(rows: impl IntoIterator<Item = &'r MySqlRow>) -> Variables {
        let text = |row: &MySqlRow, column: usize| {
            let bytes: Option<&[u8]> = row.try_get_unchecked(column).ok()?;
            Some(String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned())
        };
        Variables(rows.into_iter().filter_map(|row| Some((text(row, 0)?.to_lowercase(), text(row, 1)?))).collect())
    }

    #[cfg(test)]
    pub(crate) fn of<'a>(all: impl IntoIterator<Item = &'a (&'a str, &'a str)>) -> Variables {
        Variables(all.into_iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    /// The value; empty if there is none.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        ["on", "1", "yes"].contains(&self.get(name).to_lowercase().as_str())
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.get(name).parse().ok()
    }

    /// Returns false if the server's settings could not be read.
    pub(crate) fn is_known(&self) -> bool {
        !self.get("version").is_empty()
    }

    pub(crate) fn is_mariadb(&self) -> bool {
        self.get("version").contains("MariaDB")
    }

    /// Returns true if the server is configured for a replication group, whether or not it has joined it.
    pub(crate) fn is_group(&self) -> bool {
        !self.get("group_replication_group_name").is_empty()
    }

    pub(crate) fn is_multi_primary_group(&self) -> bool {
        self.is_group() && !self.is_on("group_replication_single_primary_mode")
    }

    /// The session setting, with its value, that makes a member of a multi-primary cluster apply the others' commits
    /// before it reads.
    pub(crate) fn catch_up_setting(&self) -> Option<(&'static str, &'static str)> {
        if self.is_on("wsrep_on") {
            Some(("wsrep_sync_wait", "1"))
        } else {
            self.is_multi_primary_group().then_some(("group_replication_consistency", "'BEFORE'"))
        }
    }

    pub(crate) fn logs_statements(&self) -> bool {
        self.is_on("log_bin") && self.get("binlog_format").eq_ignore_ascii_case("statement")
    }
}

/// The condition for these names in `show variables` and `show status`.
pub(crate) fn named(names: &[&str]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("'{name}'")).collect();
    format!("where variable_name in ({})", names.join(", "))
}
