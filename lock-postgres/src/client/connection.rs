//! [`Connection`]: one connection to the primary.
//!
//! A statement is prepared at its second use on a connection, because preparing takes a round trip. A message with
//! several batches uses SQL's `prepare` and `execute` instead, which take none.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use lock_core::Error;
use lock_sql::BoxFuture;
use sqlx::postgres::PgRow;
use tokio::time::Instant;

use crate::client::abandoned;
use crate::client::failover::{CurrentPrimary, PrimaryCheck};
use crate::client::message::{Prepared, Progress, SharedMessage, Step};
use crate::client::socket::{Results, Socket};
use crate::client::tls::Endpoint;
use crate::config::Mode;
use crate::error;
use crate::layout::statement::{Form, Statement, Value};

/// How a connection reaches the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionKind {
    /// A dedicated server connection, which keeps its settings and prepared statements.
    Direct,
    /// A pooler may route each transaction to another server connection: each step is one
    /// self-contained message.
    Pooled,
}

/// One connection to the primary.
pub(crate) struct Connection {
    pub(crate) client: Socket,
    /// The system identifier from `pg_control_system()`; empty if this user may not read it.
    pub(crate) system: Arc<str>,
    /// The server and the database, for messages.
    pub(crate) server: Arc<str>,
    /// How it was opened, for a listening connection that replaces it.
    pub(crate) endpoint: Endpoint,
    /// The mark in the endpoint's options.
    pub(crate) mark: String,
    pub(crate) backend: Backend,
}

/// The server's side of a connection.
pub(crate) struct Backend {
    pub(crate) check: PrimaryCheck,
    checked: Instant,
    /// When a statement last succeeded.
    answered: Instant,
    /// The start of each message through a pooler.
    preamble: String,
    /// The condition that finds this backend in `pg_stat_activity`.
    condition: String,
    is_busy: bool,
    /// The statements that it has run. `None` if each is prepared at its first use.
    used: Option<HashSet<Arc<str>>>,
    /// The statements that it has prepared for shared messages.
    prepared: Prepared,
}

impl Backend {
    pub(crate) fn new(check: PrimaryCheck, preamble: String, condition: String, mode: Mode) -> Backend {
        // The statements for advisory locks are not written to take literals.
        let used = (mode == Mode::Rows).then(HashSet::new);
        let now = Instant::now();
        Backend {
            check,
            checked: now,
            answered: now,
            preamble,
            condition,
            is_busy: false,
            used,
            prepared: Prepared::new(),
        }
    }

    /// Notes a use of the statement, and returns true if it is to be prepared.
    ///
    /// Preparing takes a round trip, and a short-lived process uses most statements once. So that waits for the second
    /// use.
    fn should_prepare(&mut self, statement: &Statement, values: &[Value]) -> bool {
        if statement.form == Form::Unprepared {
            return false;
        }
        let Some(used) = &mut self.used else { return true };
        if used.contains(&statement.sql) {
            return true;
        }
        used.insert(statement.sql.clone());
        !values.iter().all(Value::is_small)
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        // A commit that waits for a standby notices neither a timeout nor a closed connection.
        if self.is_busy {
            self.check.primary.abandon(std::mem::take(&mut self.condition));
        }
    }
}

/// The minimum interval between checks that a connection's server is still the primary.
const PRIMARY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A grant checks a connection in advance if it was silent for this long. Unlike a release, it is not sent again if the
/// connection turns out to be broken. A waiter refreshes its queue entry more often than this.
const MAX_SILENCE_BEFORE_GRANT: Duration = Duration::from_secs(4);

/// The search path of all statements. It excludes the user's schemas, whose functions or operators could shadow
/// built-in ones such as the clock. The temporary schema, which is otherwise searched first, comes last.
pub(crate) const SEARCH_PATH: (&str, &str) = ("search_path", "pg_catalog,pg_temp");

/// The settings of every statement, which override the database's and the user's defaults.
///
/// `synchronous_commit` makes a grant durable before its reply. `lock_timeout` limits the wait for a row.
pub(crate) const SETTINGS: [(&str, &str); 4] =
    [SEARCH_PATH, ("synchronous_commit", "on"), ("lock_timeout", "1s"), ("idle_in_transaction_session_timeout", "10s")];

/// The statement that sets this for the rest of a transaction.
pub(crate) fn set_local(setting: (&str, &str)) -> String {
    format!("set local {}", assignment(setting))
}

/// The statement that sets this for the rest of a session.
pub(crate) fn set_session(setting: (&str, &str)) -> String {
    format!("set session {}", assignment(setting))
}

fn assignment((name, value): (&str, &str)) -> String {
    let words: Vec<_> = value.split(',').map(|word| format!("'{word}'")).collect();
    format!("{name} = {}", words.join(", "))
}

impl Connection {
    /// The server's timeline, if this session can only read.
    pub(crate) fn read_only_timeline(&self) -> Option<i64> {
        self.backend.check.read_only.map(|session| session.timeline)
    }

    /// Makes the server of this new connection the store's primary, and terminates the backends that earlier
    /// connections abandoned. It refuses a read-only session for a store that could write before.
    pub(crate) fn register<'a>(
        &'a mut self,
        primary: &'a Arc<CurrentPrimary>,
        host: usize,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            if self.backend.check.state.is_read_only && primary.was_writable() {
                return Err(error::read_only_server(&self.server));
            }
            self.backend.check.primary = primary.clone();
            let conditions = primary.reached(host, self.backend.check.state);
            if let Err(error) = abandoned::terminate(&mut self.client, primary, conditions).await {
                tracing::debug!(target: "leasehold", store = "postgres", %error,
                    "could not terminate abandoned backends");
            }
            Ok(())
        })
    }

    /// Returns whether the server is still the writable primary. It has no time limit.
    pub(crate) fn is_primary(&mut self) -> BoxFuture<'_, Result<bool, sqlx::Error>> {
        Box::pin(async move {
            if self.client.is_closed() {
                return Ok(false);
            }
            let Backend { check, checked, .. } = &mut self.backend;
            if !check.is_current() || checked.elapsed() < PRIMARY_CHECK_INTERVAL {
                return Ok(check.is_current());
            }
            let row = self.client.fetch_one(check.sql.clone()).await?;
            let is_primary = check.update(&row)?;
            if is_primary {
                *checked = Instant::now();
            }
            Ok(is_primary)
        })
    }

    /// Returns true if [`run`](Connection::run) makes a check that is due, so that none has to precede it.
    pub(crate) fn checks_with(&self, statement: &Statement, values: &[Value]) -> bool {
        let Backend { check, checked, answered, .. } = &self.backend;
        let may_skip_ping = match statement.form {
            Form::Release => true,
            // If this limit passes just after the caller has asked, the grant is sent without any check. That takes a
            // switchover to matter, and delays its discovery by one statement.
            Form::Handover => answered.elapsed() < MAX_SILENCE_BEFORE_GRANT,
            Form::Single | Form::Status | Form::Unprepared => false,
        };
        let is_due = may_skip_ping && checked.elapsed() >= PRIMARY_CHECK_INTERVAL;
        is_due && check.read_only.is_none() && values.iter().all(Value::is_small)
    }

    /// Returns false if the connection is known to have ended, or to lead to a former primary.
    pub(crate) fn may_be_primary(&self) -> bool {
        !self.client.is_closed() && self.backend.check.is_current()
    }

    /// Checks the primary and runs the statement, in one message.
    async fn run_guarded(
        &mut self,
        kind: ConnectionKind,
        statement: &Statement,
        values: &[Value],
    ) -> Result<Vec<PgRow>, sqlx::Error> {
        let mut text = format!("{}; {}", self.backend.check.guard, statement.inlined(values));
        if kind == ConnectionKind::Pooled {
            text = format!("{}; {text}", self.backend.preamble);
        }
        let mut rows = self.client.send(text.into(), None).await?.into_iter();
        let state = rows.next().ok_or(sqlx::Error::RowNotFound)?;
        if self.backend.check.update(&state)? {
            self.backend.checked = Instant::now();
        }
        Ok(rows.collect())
    }

    /// Runs one statement, without a time limit.
    pub(crate) fn run<'a>(
        &'a mut self,
        kind: ConnectionKind,
        statement: &'a Statement,
        values: &'a [Value],
    ) -> BoxFuture<'a, Result<Vec<PgRow>, sqlx::Error>> {
        Box::pin(async move {
            self.backend.is_busy = true;
            let rows = match kind {
                _ if self.checks_with(statement, values) => self.run_guarded(kind, statement, values).await,
                ConnectionKind::Direct if self.backend.should_prepare(statement, values) => {
                    self.client.send(statement.sql.clone(), Some(values)).await
                }
                ConnectionKind::Direct => self.client.send(statement.inlined(values).into(), None).await,
                ConnectionKind::Pooled => {
                    // This message is one transaction, and one transaction is on one server connection.
                    // The settings are local to it.
                    let text = format!("{}; {}", self.backend.preamble, statement.inlined(values));
                    self.client.send(text.into(), None).await
                }
            };
            self.backend.is_busy = false;
            if rows.is_ok() {
                self.backend.answered = Instant::now();
            }
            rows
        })
    }

    /// Runs the steps in one message, without a time limit. Several steps must all be batch forms, and start only
    /// within the `window`.
    pub(super) async fn run_steps(&mut self, kind: ConnectionKind, steps: &[Step<'_>], window: Duration) -> Progress {
        if let [only] = steps {
            return match self.run(kind, only.statement, &only.values).await {
                Ok(rows) => Progress { ended: vec![Some(rows)], ..Progress::default() },
                Err(failure) => Progress { failure: Some(failure), ..Progress::default() },
            };
        }
        let message = match kind {
            ConnectionKind::Direct => SharedMessage::direct(steps, window, &self.backend.prepared),
            ConnectionKind::Pooled => SharedMessage::pooled(steps, window, &self.backend.preamble),
        };
        self.backend.is_busy = true;
        let Results { completed, failure } = self.client.exchange(message.text.clone(), None).await;
        self.backend.is_busy = false;
        if failure.is_none() {
            self.backend.answered = Instant::now();
        }
        message.read(completed, failure, &mut self.backend.prepared)
    }
}
