//! [`Socket`]: carries statements, and tells the server when it closes.

use futures_util::{FutureExt as _, StreamExt as _};
use lock_sql::BoxFuture;
use sqlx::mysql::{MySqlArguments, MySqlQueryResult};
use sqlx::pool::PoolConnection;
use sqlx::query::Query;
use sqlx::{AssertSqlSafe, Connection as _, Either, MySql, MySqlConnection};

use crate::client::reply::StatementResult;

/// A connection of sqlx, dedicated or borrowed.
pub(crate) type RawConnection = lock_sql::Client<MySqlConnection, PoolConnection<MySql>>;

/// The client's side of a connection. Dropping it [closes](quit) the connection.
///
/// Each call owns the connection until its reply has arrived. Dropping the call's future therefore aborts the
/// connection, and sends nothing that could complete a partly sent statement.
pub(crate) struct Socket(Option<RawConnection>);

impl Socket {
    pub(crate) fn new(client: RawConnection) -> Socket {
        Socket(Some(client))
    }

    /// Sends `;`-separated statements as one message, without a timeout, and appends each reply to `results`.
    /// Statements after a failed one are not run.
    pub(crate) fn run<'a>(
        &'a mut self,
        sql: String,
        results: &'a mut Vec<StatementResult>,
    ) -> BoxFuture<'a, sqlx::Result<()>> {
        Box::pin(async move {
            let mut client = self.take()?;
            let ended = run(&mut client, sql, results).await;
            self.0 = Some(client);
            ended
        })
    }

    /// Runs a prepared statement, without a timeout.
    pub(crate) async fn execute(&mut self, query: Query<'_, MySql, MySqlArguments>) -> sqlx::Result<MySqlQueryResult> {
        let mut client = self.take()?;
        let done = query.execute(&mut *client).await;
        self.0 = Some(client);
        done
    }

    /// Checks that the server answers, without a timeout.
    pub(crate) fn ping(&mut self) -> BoxFuture<'_, sqlx::Result<()>> {
        Box::pin(async move {
            let mut client = self.take()?;
            let answer = client.ping().await;
            self.0 = Some(client);
            answer
        })
    }

    fn take(&mut self) -> sqlx::Result<RawConnection> {
        self.0.take().ok_or_else(|| sqlx::Error::Io(std::io::ErrorKind::ConnectionAborted.into()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The application's pool closes a borrowed connection.
        if let Some(RawConnection::Own(client)) = self.0.take() {
            quit(client);
        }
    }
}

/// Closes an idle connection with `COM_QUIT`. Otherwise the server counts it as aborted, and MariaDB logs a warning.
///
/// This never waits, even for a silent server. The message has no reply, and an idle socket has room for it, so one
/// poll sends it.
pub(crate) fn quit(client: MySqlConnection) {
    drop(client.close().now_or_never());
}

async fn run(client: &mut MySqlConnection, sql: String, results: &mut Vec<StatementResult>) -> sqlx::Result<()> {
    let mut rows = Vec::new();
    let mut replies = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_many(client);
    while let Some(reply) = replies.next().await {
        match reply? {
            Either::Right(row) => rows.push(row),
            Either::Left(done) => results.push(StatementResult::new(std::mem::take(&mut rows), &done)),
        }
    }
    Ok(())
}
