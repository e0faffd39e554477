//! [`SharedMessage`]: several batches in one round trip, each in its own transaction.
//!
//! They must not share a transaction. A release turns `synchronous_commit` off for its transaction, so a crash could
//! undo a grant beside it, and the token would be issued again. One failure would also undo all batches, and their row
//! locks would add up in no particular order.
//!
//! sqlx cannot pipeline prepared statements, so this is one simple message. It has these statements for each batch:
//!
//! | statement | purpose |
//! |---|---|
//! | `set local …` | The settings, behind a pooler |
//! | `select set_config(…)` | Decides whether the batch is *late* |
//! | `prepare …` | Only once on a direct connection, which then keeps the plan |
//! | `execute …` | The batch. Behind a pooler, this is its SQL. |
//! | `begin; commit` | Ends the transaction |
//!
//! `begin` adopts the transaction that the message has started implicitly. It comes last, because the server rolls back
//! an implicit transaction after an error, but would leave an explicit one open. `commit` alone would log a warning.
//!
//! The server stops at the first error. The batches before it are committed, and those after it have not run.
//!
//! The server replies only at the end of the message, so slow commits would add up to a timeout, and keep renewals from
//! the connection. Therefore a batch that cannot start within a *window* after the message's arrival is late. It then
//! sees no calls, and is sent again.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use sha1::{Digest as _, Sha1};
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::layout::batched::LATE_SETTING;
use crate::layout::statement::{Statement, Value};

/// One execution of a statement.
pub(crate) struct Step<'a> {
    pub(crate) statement: &'a Statement,
    pub(crate) values: Cow<'a, [Value]>,
}

/// How far the server got with a message.
#[derive(Default)]
pub(crate) struct Progress {
    /// The rows of each step that has ended without an error, or `None` if it was late.
    pub(crate) ended: Vec<Option<Vec<PgRow>>>,
    /// The error that ended the message.
    pub(crate) failure: Option<sqlx::Error>,
    /// The error came between `begin` and `commit`, so the connection may be left in a failed transaction.
    pub(crate) may_be_in_transaction: bool,
}

/// The names of the statements that a direct connection has prepared with `prepare`, by their SQL. The SQL is long, so
/// it is not hashed for each message.
pub(super) type Prepared = BTreeMap<Arc<str>, String>;

/// A message with the batch forms of several statements.
pub(super) struct SharedMessage {
    pub(super) text: Arc<str>,
    /// For each step, the SQL that it prepares.
    prepares: Vec<Option<Arc<str>>>,
}

impl SharedMessage {
    pub(super) fn direct(steps: &[Step<'_>], window: Duration, prepared: &Prepared) -> SharedMessage {
        let mut text = String::new();
        let mut prepares = Vec::new();
        for step in steps {
            let sql = &step.statement.sql;
            let known_name = prepared.get(sql);
            let name = known_name.cloned().unwrap_or_else(|| prepared_name(sql));
            write_start(&mut text, prepares.is_empty(), window);
            // Two statements can have the same SQL.
            let is_new = known_name.is_none() && !prepares.iter().flatten().any(|earlier| earlier == sql);
            if is_new {
                let _ = write!(text, "prepare {name} as {sql}; ");
            }
            prepares.push(is_new.then(|| sql.clone()));
            let _ = write!(text, "execute {name}(");
            Value::write_list(&step.values, &mut text);
            text.push_str("); begin; commit; ");
        }
        SharedMessage { text: text.into(), prepares }
    }

    /// `preamble` has the settings for one transaction.
    pub(super) fn pooled(steps: &[Step<'_>], window: Duration, preamble: &str) -> SharedMessage {
        let mut text = String::new();
        for (index, step) in steps.iter().enumerate() {
            let _ = write!(text, "{preamble}; ");
            write_start(&mut text, index == 0, window);
            let _ = write!(text, "{}; begin; commit; ", step.statement.inlined(&step.values));
        }
        SharedMessage { text: text.into(), prepares: vec![None; steps.len()] }
    }

    /// Reads the `results` of the SQL statements that the server has completed, and notes what it has prepared.
    pub(super) fn read(
        self,
        results: Vec<Vec<PgRow>>,
        failure: Option<sqlx::Error>,
        prepared: &mut Prepared,
    ) -> Progress {
        let mut progress = Progress { failure, ..Progress::default() };
        let steps = self.prepares.len();
        let mut results = results.into_iter();
        for prepares in self.prepares {
            // The settings return no rows.
            let Some(start) = results.find_map(|mut rows| rows.pop()) else { break };
            let Ok(is_late) = start.try_get::<bool, _>("is_late") else { break };
            if let Some(sql) = prepares {
                let Some(_prepare) = results.next() else { break };
                // A rollback does not undo this.
                let name = prepared_name(&sql);
                prepared.insert(sql, name);
            }
            let Some(rows) = results.next() else { break };
            let Some(_begin) = results.next() else { break };
            let Some(_commit) = results.next() else {
                progress.may_be_in_transaction = true;
                break;
            };
            progress.ended.push((!is_late).then_some(rows));
        }
        if progress.ended.len() < steps && progress.failure.is_none() {
            progress.failure = Some(sqlx::Error::Protocol("the reply lacks the result of a statement".to_owned()));
        }
        progress
    }
}

/// Writes the statement that decides whether a step is late. The first never is, so every message makes progress.
fn write_start(text: &mut String, is_first: bool, window: Duration) {
    if is_first {
        text.push_str("select false as is_late; ");
        return;
    }
    // `statement_timestamp()` is the arrival of the whole message.
    let is_late = format!("clock_timestamp() > statement_timestamp() + interval '{} ms'", window.as_millis());
    let _ = write!(text, "select set_config('{LATE_SETTING}', ({is_late})::text, true)::boolean as is_late; ");
}

/// The name depends only on the SQL. So even if an undetected pooler swaps sessions, it never means another statement.
fn prepared_name(sql: &str) -> String {
    let mut name = "leasehold_".to_owned();
    for byte in &Sha1::digest(sql)[..8] {
        let _ = write!(name, "{byte:02x}");
    }
    name
}
