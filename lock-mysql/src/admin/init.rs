//! Checking and creating the tables, and starting a new realm.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::Connector as _;
use lock_core::kit::{Cause, opening_error};
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Realm, Result};
use lock_sql::{BoxFuture, init_error};
use tokio::time::{sleep, timeout};

use crate::admin::fence_rows;
use crate::client::Client;
use crate::client::connection::Connection;
use crate::client::pool::PrimaryConnector;
use crate::config::MySqlConfig;
use crate::config::table::Table;
use crate::error;
use crate::layout::record::{number, text};
use crate::layout::schema;
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::emptied::{ADD_MARK, LACKS_MARK, Marks};
use crate::protocol::Context;

/// The timeout for creating the tables, which takes seconds on a busy disk.
const INIT_TIMEOUT: Duration = Duration::from_secs(30);
const INIT_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Reads the meta row, and counts the transactional tables.
const META: &str = "select version, realm, {with_queue} as with_queue, {without_queue} as without_queue, (
        select count(*) from information_schema.tables
        where table_schema = convert($1 using utf8mb4) and engine = 'InnoDB'
            and table_name in (convert($2 using utf8mb4), convert($3 using utf8mb4), convert($4 using utf8mb4),
                convert($5 using utf8mb4), convert($6 using utf8mb4))
        ) as transactional
    from {m} where id = 1";

/// What the meta row says.
pub(crate) struct Meta {
    pub(crate) realm: Realm,
    /// Whether it has the evidence that the lease table has had rows. That depends on the queue table, which is
    /// probed later.
    had_rows_with_queue: bool,
    had_rows_without_queue: bool,
}

impl Meta {
    pub(crate) fn had_rows(&self, has_queue: bool) -> bool {
        if has_queue { self.had_rows_with_queue } else { self.had_rows_without_queue }
    }
}

/// Checks that the tables exist and are compatible, and returns their meta row.
pub(crate) fn read(client: &Arc<Client>) -> BoxFuture<'_, Result<Meta>> {
    Box::pin(async move {
        let table = &client.config().table;
        let had_rows = |has_queue| Marks { has_queue }.expand("{had_rows}");
        let sql = META.replace("{with_queue}", &had_rows(true)).replace("{without_queue}", &had_rows(false));
        let statement = Statement::new("inspecting the tables", sql);
        let values: Vec<_> =
            std::iter::once(Value::text(table.database())).chain(table.names().map(Value::text)).collect();
        let reply = client.run(statement.with(&values)).await?;
        let refuse = |text: String| Error::invalid_config(format!("{}: {text}", reply.server));
        let Some(row) = reply.rows().next() else {
            return Err(refuse(format!("the table {table} is not fully initialized; run `leasehold init URL`")));
        };
        let unexpected = || reply.unexpected();
        schema::check_version(table, number(row, "version").ok_or_else(unexpected)?)?;
        let transactional: usize = number(row, "transactional").ok_or_else(unexpected)?;
        if transactional < table.names().len() {
            return Err(refuse(format!(
                "some of the tables {table}, _shares, _fence, _shares_fence and _meta are missing, not InnoDB, or not \
                 accessible to this user; run `leasehold init URL`, and grant the privileges select, insert, \
                 update and delete on them"
            ))
            .with_cause(Cause::UnusedStore));
        }
        Ok(Meta {
            realm: Realm::new(text(row, "realm").flatten().ok_or_else(unexpected)?),
            had_rows_with_queue: number(row, "with_queue") == Some(1_u8),
            had_rows_without_queue: number(row, "without_queue") == Some(1_u8),
        })
    })
}

/// Records that the lease table has rows, if they were stored without that mark. A read-only user cannot.
pub(crate) async fn mark_as_used(cx: &Context) {
    let run = |sql| cx.client.run(Statement::new("marking the tables", cx.statements.marks.expand(sql)).with(&[]));
    let marked = match run(LACKS_MARK).await {
        Ok(reply) if reply.rows().next().is_some() => run(ADD_MARK).await,
        checked => checked,
    };
    if let Err(error) = marked {
        tracing::debug!(target: "leasehold", store = "mysql", %error, "could not mark the lease table as used");
    }
}

/// Creates any missing tables and repairs the fence tables, as `leasehold init` does. It is idempotent.
///
/// # Errors
///
/// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for invalid settings or incompatible tables;
/// [`Denied`](lock_core::ErrorKind::Denied) if this user may not create tables;
/// [`Protocol`](lock_core::ErrorKind::Protocol) for an incompatible server or proxy;
/// [`Unavailable`](lock_core::ErrorKind::Unavailable) or [`TimedOut`](lock_core::ErrorKind::TimedOut).
///
/// # Cancel safety
///
/// Some of the tables may be created. Another call creates the rest.
pub async fn init(config: MySqlConfig) -> Result<()> {
    const ACTION: &str = "creating the tables";
    config.check()?;
    let config = MySqlConfig { response_timeout: INIT_TIMEOUT, ..config };
    let mut connection = PrimaryConnector::new(Arc::new(config.clone()), None)?.connect().await?;
    match timeout(INIT_TIMEOUT, create_tables(&mut connection, &config.table)).await {
        Ok(Ok(())) => {}
        Ok(Err(failed)) if error::is_denied(&failed) => {
            let text = format!(
                "{}: {ACTION}: permission denied; grant CREATE, REFERENCES, SELECT, INSERT, UPDATE and DELETE on the \
                 database {}, or give the output of `leasehold init --print` to its owner",
                connection.server,
                config.table.database()
            );
            return Err(Error::refused(ErrorKind::Denied, text).with_source(failed));
        }
        Ok(Err(failed)) => return Err(opening_error(error::classify(&connection.server, ACTION, &failed))),
        Err(_) => {
            let what = format_args!("{}: {ACTION}", connection.server);
            return Err(Error::no_answer(what, INIT_TIMEOUT, Effect::Unknown));
        }
    }
    let client = Client::dedicated(&config)?;
    read(&client).await.map_err(init_error)?;
    fence_rows::repair(&client).await.map_err(init_error)?;
    client.close().await;
    Ok(())
}

/// Runs the schema's script. If the user is denied, and no existing row needs an update, it runs the script once more
/// without its updates: creating new tables needs no `UPDATE` privilege.
async fn create_tables(connection: &mut Connection, table: &Table) -> sqlx::Result<()> {
    let mut script = schema::script(table);
    let mut has_updates = true;
    loop {
        match connection.run(script.clone(), &mut Vec::new()).await {
            // Another `init` is running, and the script can be repeated.
            Err(failed) if error::is_row_locked(&failed) || error::is_conflict(&failed) => {
                sleep(INIT_RETRY_INTERVAL).await;
            }
            Err(failed) if error::is_denied(&failed) => {
                let mut needed = Vec::new();
                let checked = connection.run(schema::needs_updates(table), &mut needed).await;
                let can_skip = checked.is_ok() && needed.iter().all(|result| result.rows.is_empty());
                if !has_updates || !can_skip {
                    return Err(failed);
                }
                script = schema::script_without_updates(table);
                has_updates = false;
            }
            ended => return ended,
        }
    }
}

/// Begins a new realm, and repairs what a restore may have done to the fence tables.
pub(crate) async fn new_realm(cx: &Context) -> Result<Realm> {
    let realm = Realm::fresh("mysql");
    let statement = &cx.statements.new_realm;
    let reply = cx.client.run(statement.with(&[Value::text(&realm)])).await?;
    if !reply.changed() {
        return Err(reply.unexpected());
    }
    cx.decoder.realm.update(realm.as_str());
    if let Err(error) = fence_rows::repair(&cx.client).await {
        tracing::warn!(target: "leasehold", store = "mysql", %error,
            "the fence tables were not repaired; run `leasehold init URL` as their owner");
    }
    Ok(realm)
}
