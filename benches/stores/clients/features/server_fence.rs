//! [`ServerFence`]: the fence for data in PostgreSQL, MySQL or Redis, on the server that also has the locks.

use std::sync::Arc;

use redis::Script;
use redis::aio::MultiplexedConnection;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, PgConnection};

use crate::clients::pool::Pool;
use crate::worker::Result;

pub(super) enum ServerFence {
    Postgres(Arc<Pool<PgConnection>>),
    MySql(Arc<Pool<MySqlConnection>>),
    Redis(MultiplexedConnection, Script),
}

/// Each worker has a separate schema, so that a baseline is measured with its own fence.
fn schema() -> String {
    format!("fence_{}", std::process::id())
}

impl ServerFence {
    pub(super) async fn install(url: &str) -> Result<ServerFence> {
        let schema = schema();
        match url.split(':').next() {
            Some("postgres") => {
                let fence = leasehold::postgres::FENCE_SQL;
                let script = format!("create schema {schema}; set search_path = {schema};\n{fence}");
                PgConnection::connect(url).await?.execute(sqlx::raw_sql(AssertSqlSafe(script))).await?;
                Ok(ServerFence::Postgres(Pool::new(url)))
            }
            Some("mysql") => {
                let script = format!("create database {schema};\nuse {schema};\n{}", leasehold::mysql::FENCE_SQL);
                let mut connection = MySqlConnection::connect(url).await?;
                for statement in mysql_statements(&script) {
                    connection.execute(sqlx::raw_sql(AssertSqlSafe(statement))).await?;
                }
                Ok(ServerFence::MySql(Pool::new(url)))
            }
            Some("redis") => {
                let connection = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
                Ok(ServerFence::Redis(connection, Script::new(leasehold::redis::FENCE_SCRIPT)))
            }
            _ => Err("this store's server has no fence".into()),
        }
    }

    /// One statement. A program would run it in a transaction that it needs anyway.
    pub(super) async fn enter(&self, name: &str, sequencer: &str) -> Result<()> {
        match self {
            ServerFence::Postgres(pool) => {
                let enter = sqlx::query(AssertSqlSafe(format!("select {}.enter_fence($1, $2)", schema())));
                enter.bind(name).bind(sequencer).execute(pool.borrow().await?.connection()).await?;
            }
            ServerFence::MySql(pool) => {
                let enter = sqlx::query(AssertSqlSafe(format!("call {}.enter_fence(?, ?)", schema())));
                enter.bind(name).bind(sequencer).execute(pool.borrow().await?.connection()).await?;
            }
            ServerFence::Redis(connection, script) => {
                let mut write = script.key(format!("data:{name}"));
                write.key(format!("fence:{name}")).arg(("LOCK", name, sequencer)).arg("SET").arg(1);
                write.invoke_async::<()>(&mut connection.clone()).await?;
            }
        }
        Ok(())
    }
}

/// Splits a script as the command-line client does, because the server does not know `delimiter`.
fn mysql_statements(script: &str) -> Vec<String> {
    let mut statements = Vec::new();
    let mut statement = String::new();
    let mut delimiter = ";";
    for line in script.lines().filter(|line| !line.starts_with("--")) {
        if let Some(next) = line.strip_prefix("delimiter ") {
            delimiter = next;
        } else if let Some(end) = line.strip_suffix(delimiter) {
            statements.push(std::mem::take(&mut statement) + end);
        } else {
            statement.push_str(line);
            statement.push('\n');
        }
    }
    statements
}
