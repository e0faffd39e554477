//! [`Table`]: the name of the lease table.

use std::fmt;

use lock_core::{Error, Result};

/// The name of the lease table. Related tables add the suffixes `_meta`, `_shares` and `_queue`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    schema: String,
    name: String,
}

impl Table {
    /// `public.leasehold`.
    pub const DEFAULT: &str = "public.leasehold";
    /// `public.leasehold_advisory`.
    pub const DEFAULT_ADVISORY: &str = "public.leasehold_advisory";

    /// PostgreSQL truncates names to 63 bytes; `_shares` and the name of its index add up to twelve.
    const MAX_NAME_BYTES: usize = 50;

    /// Parses a table name: either `schema.name`, or `name` in the `public` schema. The search path is
    /// ignored, because behind a pooler it may belong to another client.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the name is not 1 to 50 ASCII letters,
    /// digits and `_`.
    pub fn parse(text: &str) -> Result<Table> {
        let (schema, name) = text.split_once('.').unwrap_or(("public", text));
        if name.contains('.') {
            return Err(Error::invalid_config(format!("table={text} is invalid: expected name or schema.name")));
        }
        let is_name = |name: &str| {
            !name.is_empty()
                && name.len() <= Self::MAX_NAME_BYTES
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        if !is_name(schema) || !is_name(name) {
            return Err(Error::invalid_config(format!(
                "table={text} is invalid: a name must be 1 to {} ASCII letters, digits and _",
                Self::MAX_NAME_BYTES
            )));
        }
        Ok(Table { schema: schema.to_owned(), name: name.to_owned() })
    }

    /// The schema.
    pub fn schema(&self) -> &str {
        &self.schema
    }

    /// The name within the schema.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The quoted name of the lease table.
    pub(crate) fn leases(&self) -> String {
        format!("\"{}\".\"{}\"", self.schema, self.name)
    }

    /// The quoted name of the meta table.
    pub(crate) fn meta(&self) -> String {
        format!("\"{}\".\"{}_meta\"", self.schema, self.name)
    }

    /// The unqualified name of the shares table.
    pub(crate) fn shares_name(&self) -> String {
        format!("{}_shares", self.name)
    }

    /// The quoted name of the shares table.
    pub(crate) fn shares(&self) -> String {
        format!("\"{}\".\"{}\"", self.schema, self.shares_name())
    }

    /// The channel for notifications of releases, one for the whole table. A channel name has at
    /// most 63 bytes.
    pub(crate) fn channel(&self) -> String {
        format!("leasehold_{:08x}", crc32fast::hash(self.to_string().as_bytes()))
    }

    /// Inserts the table names for `{t}`, `{m}`, `{s}` and `{q}`, and the `{channel}`. `{far}` becomes the expiry of a
    /// shared name's row: a time in the far future, so that the row counts as held.
    pub(crate) fn with_names(&self, sql: &str) -> String {
        let sql = sql.replace("{t}", &self.leases()).replace("{m}", &self.meta()).replace("{s}", &self.shares());
        sql.replace("{q}", &format!("\"{}\".\"{}_queue\"", self.schema, self.name))
            .replace("{channel}", &format!("'{}'", self.channel()))
            .replace("{far}", "timestamptz '9999-12-31 00:00:00+00'")
    }
}

impl Default for Table {
    fn default() -> Table {
        Table { schema: "public".to_owned(), name: "leasehold".to_owned() }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}
