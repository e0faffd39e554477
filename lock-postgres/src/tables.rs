//! [`read`] and [`init`]: check the tables, and create them.

use lock_core::{Error, Realm, Result};
use sqlx::Row as _;

use crate::config::{Mode, PostgresConfig};
use crate::database::Database;
use crate::statement::Value;
use crate::statements::Statements;
use crate::{error, realm_cache, schema};

/// The facts about the tables.
#[derive(Debug)]
pub(crate) struct TableInfo {
    pub(crate) realm: Realm,
    /// Writes to them go to the server's log (WAL).
    pub(crate) is_logged: bool,
    pub(crate) shares: SharesTable,
}

/// The state of the table of shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SharesTable {
    /// It is there, or the mode needs none.
    Ready,
    /// The tables are of an earlier version.
    Missing,
    /// This user lacks rights on it.
    Denied,
}

/// Checks that the tables exist, and are those that this configuration needs.
pub(crate) async fn read(database: &Database) -> Result<TableInfo> {
    let (table, mode) = (&database.config().table, database.config().mode);
    let statement = Statements::new(table).meta;
    let values = [table.schema().to_owned(), table.name().to_owned(), table.shares_name()].map(Value::Text);
    let reply = database.run(&statement, &values).await?;
    let unexpected = || error::unexpected_reply(&reply.server, statement.action);
    let refuse = |text: String| Error::invalid_config(format!("{}: {text}", reply.server));
    let Some(row) = reply.rows.first() else {
        return Err(refuse(format!("the table {table} is not fully initialized; run `leasehold init URL`")));
    };
    let text = |column: &str| row.try_get::<String, _>(column).map_err(|_| unexpected());
    let version: i32 = row.try_get("version").map_err(|_| unexpected())?;
    if let Some(mismatch) = schema::mismatch(table, mode, version, &text("mode")?) {
        return Err(refuse(mismatch));
    }
    let persistence: Option<String> = row.try_get("persistence").map_err(|_| unexpected())?;
    let Some(persistence) = persistence else {
        return Err(refuse(format!("the table {table} is missing; run `leasehold init URL`")));
    };
    Ok(TableInfo {
        realm: Realm::new(realm_cache::realm_text(&reply.system, &text("realm")?)),
        is_logged: persistence == "p" && row.try_get("shares_logged").map_err(|_| unexpected())?,
        shares: match (mode, row.try_get::<Option<bool>, _>("may_share").map_err(|_| unexpected())?) {
            (Mode::Advisory(_), _) | (Mode::Rows, Some(true)) => SharesTable::Ready,
            (Mode::Rows, Some(false)) => SharesTable::Denied,
            (Mode::Rows, None) => SharesTable::Missing,
        },
    })
}

/// Creates any missing tables, as `leasehold init` does. It is idempotent.
///
/// # Errors
///
/// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for invalid settings, or tables from a newer
/// version or for the other mode; [`Denied`](lock_core::ErrorKind::Denied) if this user may not create
/// tables; [`Unavailable`](lock_core::ErrorKind::Unavailable) or
/// [`TimedOut`](lock_core::ErrorKind::TimedOut).
///
/// # Cancel safety
///
/// The tables are created atomically.
pub async fn init(config: PostgresConfig) -> Result<()> {
    config.check()?;
    let database = Database::open(&config).await?;
    database.script("creating the tables", schema::script(&config)).await?;
    read(&database).await.map(|_| ())
}
