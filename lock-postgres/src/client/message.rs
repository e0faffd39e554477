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
//! | `select set_config(…)` | Decides whether the batch is *late*. A direct connection prepares this too. |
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
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use sha1::{Digest as _, Sha1};
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::layout::batched::LATE_SETTING;
use crate::layout::statement::{Statement, Value};

/// Starts the first step, which is never late, so that every message makes progress.
const FIRST_START: &str = "select false as is_late; ";

/// Starts each further step, and decides whether it is late. `$1` is the window in milliseconds, and
/// `statement_timestamp()` is the arrival of the whole message.
static LATER_START: LazyLock<Arc<str>> = LazyLock::new(|| {
    let is_late = "clock_timestamp() > statement_timestamp() + $1::bigint * interval '1 ms'";
    format!("select set_config('{LATE_SETTING}', ({is_late})::text, true)::boolean as is_late").into()
});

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
    prepares: Vec<Vec<Arc<str>>>,
}

impl SharedMessage {
    pub(super) fn direct(steps: &[Step<'_>], window: Duration, prepared: &Prepared) -> SharedMessage {
        let name_of = |sql: &Arc<str>| prepared.get(sql).cloned().unwrap_or_else(|| prepared_name(sql));
        let mut text = String::new();
        let mut prepares: Vec<Vec<Arc<str>>> = Vec::new();
        for step in steps {
            let mut needed = vec![&step.statement.sql];
            if prepares.is_empty() {
                text.push_str(FIRST_START);
                needed.push(&LATER_START);
            } else {
                let _ = write!(text, "execute {}({}); ", name_of(&LATER_START), window.as_millis());
            }
            // Two statements can have the same SQL.
            needed.retain(|sql| !prepared.contains_key(*sql) && !prepares.iter().any(|earlier| earlier.contains(sql)));
            for sql in &needed {
                let _ = write!(text, "prepare {} as {sql}; ", name_of(sql));
            }
            prepares.push(needed.into_iter().cloned().collect());
            let _ = write!(text, "execute {}(", name_of(&step.statement.sql));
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
            if index == 0 {
                text.push_str(FIRST_START);
            } else {
                let _ = write!(text, "{}; ", LATER_START.replace("$1", &window.as_millis().to_string()));
            }
            let _ = write!(text, "{}; begin; commit; ", step.statement.inlined(&step.values));
        }
        SharedMessage { text: text.into(), prepares: vec![Vec::new(); steps.len()] }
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
        'steps: for prepares in self.prepares {
            // The settings return no rows.
            let Some(start) = results.find_map(|mut rows| rows.pop()) else { break };
            let Ok(is_late) = start.try_get::<bool, _>("is_late") else { break };
            for sql in prepares {
                let Some(_prepare) = results.next() else { break 'steps };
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

/// The name depends only on the SQL. So even if an undetected pooler swaps sessions, it never means another statement.
fn prepared_name(sql: &str) -> String {
    let mut name = "leasehold_".to_owned();
    for byte in &Sha1::digest(sql)[..8] {
        let _ = write!(name, "{byte:02x}");
    }
    name
}
