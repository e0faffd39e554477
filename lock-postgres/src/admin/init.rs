//! Checking and creating the tables, and starting a new realm.
//!
//! `init` waits only a second for a table, since lock operations would queue behind it.

use lock_core::kit::Cause;
use lock_core::{Error, ErrorKind, Realm, Result};
use lock_sql::{BoxFuture, init_error, server_message};
use sqlx::Row as _;

use crate::admin::row_security;
use crate::admin::standbys::record_hidden_sign;
use crate::client::Client;
use crate::client::reply::Reply;
use crate::config::{Mode, PostgresConfig};
use crate::error;
use crate::layout::realm::{RealmId, origin};
use crate::layout::schema;
use crate::layout::statement::{Statement, Value};
use crate::protocol::realm::RealmCache;

/// `$2` is the lease table, and `$3` the shares table, which may be inaccessible to this user. Layout 1 has no
/// `standby_seen` column.
const META: &str = "select m.version, m.mode, m.realm, to_jsonb(m) ->> 'standby_seen' is not null as standby_seen,
    {origin} as origin,
    (select c.relpersistence::text from pg_class c join pg_namespace n on n.oid = c.relnamespace
     where n.nspname = $1 and c.relname = $2) as persistence,
    (select has_table_privilege(c.oid, 'select') and has_table_privilege(c.oid, 'insert')
         and has_table_privilege(c.oid, 'update') and has_table_privilege(c.oid, 'delete')
     from pg_class c join pg_namespace n on n.oid = c.relnamespace
     where n.nspname = $1 and c.relname = $3) as may_share,
    (select bool_and(has_table_privilege(to_regclass('{q}'), p))
     from unnest(array['select', 'insert', 'update', 'delete']) as p) is true as may_queue,
    has_table_privilege(to_regclass('{s}'), 'select') is true as may_read_shares,
    has_table_privilege(to_regclass('{t}'), 'insert, update') is false as is_read_only,
    to_regclass('{q}') is not null as has_queue_table,
    coalesce((select c.relpersistence = 'p' from pg_class c join pg_namespace n on n.oid = c.relnamespace
     where n.nspname = $1 and c.relname = $3), true) as shares_logged,
    (row_security_active(to_regclass('{t}')) or row_security_active(to_regclass('{m}'))
        or row_security_active(to_regclass('{s}'))) is true as has_row_security
    from (select) as one left join {m} m on m.id = 1";

/// Replaces the realm's ID with `$1`, if it is `$2` or `$2` is empty.
const NEW_REALM: &str = "update {m} set realm = $1 where id = 1 and $2 in (realm, '') returning realm";

/// The facts about the tables.
#[derive(Debug)]
pub(crate) struct TableInfo {
    pub(crate) realm: Realm,
    id: String,
    system: String,
    origin: u32,
    /// The tables are WAL-logged.
    pub(crate) is_logged: bool,
    pub(crate) has_seen_standby: bool,
    pub(crate) shares: SharesTable,
    /// The queue table exists, and this user may use it.
    may_queue: bool,
    has_queue_table: bool,
    pub(crate) may_read_shares: bool,
    /// This user cannot take any lock.
    is_read_only: bool,
}

impl TableInfo {
    /// The state of the shares table for the guarantees. A read-only user needs no privileges to write.
    pub(crate) fn described_shares(&self) -> SharesTable {
        if self.is_read_only && self.may_read_shares { SharesTable::Ready } else { self.shares }
    }

    /// Returns true if this user's waiters are queued. For a read-only user, it describes those of the others.
    pub(crate) fn has_queue(&self) -> bool {
        if self.is_read_only {
            return self.has_queue_table;
        }
        // The statements for the queue also read the shares.
        self.may_queue && self.shares == SharesTable::Ready
    }

    /// The error for an operation that needs the shares table, if that cannot be used.
    pub(crate) fn shares_error(&self, config: &PostgresConfig) -> Option<Error> {
        let (kind, remedy) = match self.shares {
            SharesTable::Ready => return None,
            SharesTable::Missing => (ErrorKind::InvalidConfig, "run `leasehold init URL`"),
            SharesTable::Denied => (ErrorKind::Denied, "grant select, insert, update, delete on it"),
        };
        let place = config.location();
        let table = &config.table;
        Some(Error::refused(kind, format!("{place}: run records need the table {table}_shares; {remedy}")))
    }

    pub(crate) fn realm_cache(&self) -> RealmCache {
        RealmCache::new(self.realm.clone(), self.origin)
    }

    /// Writes a new ID, if the current one is `expected` or that is empty. Returns it if it was written.
    async fn replace_id(&self, client: &Client, expected: &str) -> Result<Option<String>> {
        let id = RealmId::fresh(&self.id, &self.system, self.origin).to_string();
        let statement = Statement::write(NEW_REALM_ACTION, &client.config().table, NEW_REALM);
        let reply = client.run(&statement, &[Value::text(&id), Value::text(expected)]).await?;
        Ok((!reply.rows.is_empty()).then_some(id))
    }
}

const NEW_REALM_ACTION: &str = "starting a new realm";

/// Starts a new realm if the data is a copy, whose tokens the original also issues. Returns the facts after that.
pub(crate) async fn adopt(client: &Client, table: TableInfo) -> Result<TableInfo> {
    if !RealmId::has_moved(&table.id, &table.system, table.origin) {
        return Ok(table);
    }
    if table.replace_id(client, &table.id).await?.is_some() {
        let text = "the lock tables were restored, copied or upgraded, so a new realm began; fences must adopt it";
        tracing::warn!(target: "leasehold", store = "postgres", "{text}");
    }
    read(client).await
}

/// Starts a new realm.
pub(crate) fn new_realm<'a>(client: &'a Client, cache: &'a RealmCache) -> BoxFuture<'a, Result<Realm>> {
    Box::pin(async move {
        let table = read(client).await?;
        match table.replace_id(client, "").await? {
            Some(id) => Ok(cache.update(&table.system, &id)),
            None => Err(error::unexpected_reply(&client.config().location(), NEW_REALM_ACTION)),
        }
    })
}

/// The state of the shares table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SharesTable {
    /// The table is usable, or the mode needs none.
    Ready,
    /// The table does not exist, for example because it was dropped.
    Missing,
    /// This user lacks privileges on it.
    Denied,
}

/// Checks that the tables exist and match the configuration.
pub(crate) async fn read(client: &Client) -> Result<TableInfo> {
    let statement = Statement::new(READ_ACTION, query(client.config()));
    decode(client, client.run(&statement, &[]).await?).await
}

const READ_ACTION: &str = "inspecting the tables";

/// The query whose reply [`decode`] takes.
pub(crate) fn query(config: &PostgresConfig) -> String {
    let table = &config.table;
    let statement = Statement::new(READ_ACTION, table.with_names(&META.replace("{origin}", &origin())));
    statement.inlined(&[table.schema().to_owned(), table.name().to_owned(), table.shares_name()].map(Value::Text))
}

/// The second half of [`read`].
pub(crate) fn decode(client: &Client, reply: Reply) -> BoxFuture<'_, Result<TableInfo>> {
    Box::pin(async move {
        let table = &client.config().table;
        let mode = client.config().mode;
        let refuse = |text: String| Error::invalid_config(format!("{}: {text}", reply.server));
        let row = reply.first()?;
        if reply.get(row, "has_row_security")? {
            row_security::check(client).await?;
        }
        let Some(version) = reply.get::<Option<i32>>(row, "version")? else {
            return Err(refuse(format!("the table {table} is not fully initialized; run `leasehold init URL`")));
        };
        let text = |column: &str| reply.get::<String>(row, column);
        if let Some(mismatch) = schema::mismatch(table, mode, version, &text("mode")?) {
            return Err(refuse(mismatch));
        }
        let persistence: Option<String> = reply.get(row, "persistence")?;
        let Some(persistence) = persistence else {
            return Err(refuse(format!("the table {table} is missing; run `leasehold init URL`"))
                .with_cause(Cause::UnusedStore));
        };
        let origin = row.try_get::<i64, _>("origin").ok().and_then(|origin| u32::try_from(origin).ok());
        let id = text("realm")?;
        let origin = origin.ok_or_else(|| reply.unexpected())?;
        Ok(TableInfo {
            realm: Realm::new(RealmId::realm_text(&id, &reply.system, origin)),
            id,
            system: reply.system.to_string(),
            origin,
            may_queue: reply.get(row, "may_queue")?,
            may_read_shares: reply.get(row, "may_read_shares")?,
            is_read_only: reply.get(row, "is_read_only")?,
            has_queue_table: reply.get(row, "has_queue_table")?,
            has_seen_standby: reply.get(row, "standby_seen")?,
            is_logged: persistence == "p" && reply.get(row, "shares_logged")?,
            shares: match (mode, reply.get::<Option<bool>>(row, "may_share")?) {
                (Mode::Advisory(_), _) | (Mode::Rows, Some(true)) => SharesTable::Ready,
                (Mode::Rows, Some(false)) => SharesTable::Denied,
                (Mode::Rows, None) => SharesTable::Missing,
            },
        })
    })
}

/// Creates any missing tables, as `leasehold init` does. It is idempotent, and waits up to a minute for
/// concurrent calls.
///
/// # Errors
///
/// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for invalid settings, or tables from a newer
/// version or for the other mode; [`Denied`](lock_core::ErrorKind::Denied) if this user may not create
/// tables; [`Protocol`](lock_core::ErrorKind::Protocol) for an incompatible server or proxy;
/// [`Unavailable`](lock_core::ErrorKind::Unavailable) or
/// [`TimedOut`](lock_core::ErrorKind::TimedOut).
///
/// # Cancel safety
///
/// The tables are created atomically.
pub async fn init(config: PostgresConfig) -> Result<()> {
    config.check()?;
    let client = Client::open(&config).await?;
    let created = client.script("creating the tables", &schema::script(&config), schema::QUEUE_TIMEOUT).await;
    created.map_err(|failed| match failed.kind() {
        ErrorKind::Denied => {
            let text = format!(
                "{}: creating the table {}: {}; init needs CREATE on the schema, or on the database if the schema is \
                 missing, and must own existing tables; choose another schema with table=SCHEMA.leasehold",
                client.config().location(),
                config.table,
                server_message(&failed)
            );
            Error::refused(ErrorKind::Denied, text)
        }
        _ => failed,
    })?;
    let table = read(&client).await.map_err(init_error)?;
    adopt(&client, table).await.map_err(init_error)?;
    record_hidden_sign(&client).await;
    Ok(())
}
