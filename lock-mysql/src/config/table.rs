//! [`Table`]: the name of the lease table.

use std::fmt;

use lock_core::{Error, Result};

/// The name of the lease table. Related tables add the suffixes `_shares`, `_fence`, `_shares_fence`,
/// `_meta` and `_queue`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    database: String,
    name: String,
}

impl Table {
    /// `leasehold`, in the database of the URL.
    pub const DEFAULT: &str = "leasehold";

    /// The server accepts names of 64 characters, including the suffix.
    const MAX_NAME_BYTES: usize = 50;

    /// Parses a table name: either `database.name`, or `name` within `database`.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the name is not 1 to 50 ASCII letters,
    /// digits and `_`, or if no database is given.
    pub fn parse(text: &str, database: Option<&str>) -> Result<Table> {
        let (database, name) = match text.split_once('.') {
            Some((database, name)) => (database, name),
            None => (database.unwrap_or_default(), text),
        };
        if name.contains('.') {
            let text = format!("table={text} is invalid: expected name or database.name");
            return Err(Error::invalid_config(text));
        }
        if database.is_empty() {
            let text = "no database is given; add it to the URL, as in mysql://host/database";
            return Err(Error::invalid_config(text));
        }
        let is_word = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if name.is_empty() || name.len() > Self::MAX_NAME_BYTES || !is_word(name) {
            return Err(Error::invalid_config(format!(
                "table={text} is invalid: a name must be 1 to {} ASCII letters, digits and _",
                Self::MAX_NAME_BYTES
            )));
        }
        // An existing database may have any name. Only a backtick is special inside a quoted identifier.
        if database.len() > 64 || database.contains(['`', '\0']) {
            let text =
                format!("the database name {database:?} is invalid: it must be at most 64 characters, without `");
            return Err(Error::invalid_config(text));
        }
        Ok(Table { database: database.to_owned(), name: name.to_owned() })
    }

    /// The database.
    pub fn database(&self) -> &str {
        &self.database
    }

    /// The name within the database.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The suffix of each table, with its placeholder in the SQL.
    const TABLES: [(&str, &str); 5] =
        [("", "t"), ("_shares", "s"), ("_fence", "tf"), ("_shares_fence", "sf"), ("_meta", "m")];

    /// The names of the required tables within the database.
    pub(crate) fn names(&self) -> [String; 5] {
        Self::TABLES.map(|(suffix, _)| format!("{}{suffix}", self.name))
    }

    /// Inserts the table names and `{database}` into `sql`. `{far}` becomes the far-future expiry of a shared name's
    /// row. It makes one pass, since a database name may contain braces.
    pub(crate) fn with_names(&self, sql: &str) -> String {
        let mut text = String::with_capacity(sql.len() + 256);
        let mut rest = sql;
        while let Some((before, after)) = rest.split_once('{') {
            let (placeholder, after) = after.split_once('}').expect("BUG: a placeholder is closed");
            text.push_str(before);
            match placeholder {
                "far" => text.push_str("'9999-12-31 00:00:00'"),
                "database" => text.extend(["`", &self.database, "`"]),
                "q" => text.extend(["`", &self.database, "`.`", &self.name, "_queue`"]),
                _ => {
                    let table = Self::TABLES.iter().find(|(_, known)| *known == placeholder);
                    let (suffix, _) = table.expect("BUG: a placeholder is known");
                    text.extend(["`", &self.database, "`.`", &self.name, suffix, "`"]);
                }
            }
            rest = after;
        }
        text + rest
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_database_defaults_to_the_urls() {
        assert_eq!(Table::parse("lease", Some("orders")).unwrap().to_string(), "orders.lease");
        assert_eq!(Table::parse("locks.lease", Some("orders")).unwrap().to_string(), "locks.lease");
        let table = Table::parse("lease", Some("my-orders")).unwrap();
        assert_eq!(
            table.with_names("{t} {s} {m}"),
            "`my-orders`.`lease` `my-orders`.`lease_shares` `my-orders`.`lease_meta`"
        );
        for (name, database, expected_text) in [
            ("lease", None, "no database is given"),
            ("a.b.c", None, "database.name"),
            ("x`; drop", Some("d"), "letters"),
            ("x", Some("d`d"), "without `"),
        ] {
            let error = Table::parse(name, database).unwrap_err().to_string();
            assert!(error.contains(expected_text), "{error}");
        }
    }
}
