//! Statements about one name, whose concurrent calls can be sent as one.
//!
//! The SQL is written once, for a list of calls. It has two forms, which differ in these placeholders:
//!
//! | placeholder | single form | batch form |
//! |---|---|---|
//! | `{calls: name, ttl bigint}` | one row, from the parameters | one row for each element of their arrays |
//! | `{skip_locked}` | nothing, so the statement waits for a locked row | `skip locked` |
//!
//! A column without a type is text. The calls also have the column `entry`, which numbers them from 1.
//!
//! Each statement follows these rules:
//!
//! 1. Every row of its reply has the `entry` of its call.
//! 2. It locks a row in a separate step before it changes it. A batch skips a locked row, which would delay the other
//!    names and could deadlock. The column `locked` then has that call repeated.
//! 3. An insert cannot skip a conflicting row, so all inserts are ordered by name, in the database's collation. A
//!    deadlock would show in the server's log as a lock timeout, because that ends it first.
//! 4. It reaches a table through a subquery for one name, or joins it with `l.name = any (array[w.name])`. After a
//!    vacuum that found the table empty, the planner expects one row there. With a plain `=`, it could then read the
//!    whole index first, for a merge join. With the array, it can only look up each name.
//! 5. If its reply can be large, it answers only the first calls. The column `postponed` has the others sent again.
//! 6. Without calls, it changes nothing.

use std::sync::Arc;

use crate::layout::statement::{BatchForm, Key, Statement, Value};

/// A batch form sees no calls in a transaction that has set this to `true`.
pub(crate) const LATE_SETTING: &str = "leasehold.is_late";

const CALLS_START: &str = "{calls: ";

impl Statement {
    /// Makes both forms from this statement's SQL.
    pub(crate) fn batched(self, key: Key) -> Statement {
        let sql = self.sql.clone();
        self.batched_as(&sql, key)
    }

    /// Like [`batched`](Statement::batched), but makes the batch form from other SQL.
    pub(crate) fn batched_as(self, batch_sql: &str, key: Key) -> Statement {
        let single = with_calls(&self.sql, one_call).replace("{skip_locked}", "");
        let batch = with_calls(batch_sql, many_calls).replace("{skip_locked}", "skip locked");
        let statement = Statement { sql: batch.into(), ..self.clone() };
        Statement { sql: single.into(), batch: Some(Arc::new(BatchForm { statement, key })), ..self }
    }

    pub(crate) fn batch_form(&self) -> &BatchForm {
        self.batch.as_ref().expect("BUG: only a batched statement is sent in a batch")
    }
}

struct Column<'a> {
    name: &'a str,
    kind: &'a str,
}

impl Column<'_> {
    /// A literal has the collation "C", and a parameter the database's. Left at that, pooled and direct connections
    /// would sort names differently, and a literal could not use the index on a share's holder.
    fn collation(&self) -> &'static str {
        if self.kind == "text" { " collate \"default\"" } else { "" }
    }
}

fn with_calls(sql: &str, make: fn(&[Column<'_>]) -> String) -> String {
    let Some((before, rest)) = sql.split_once(CALLS_START) else { return sql.to_owned() };
    let (list, after) = rest.split_once('}').expect("BUG: a placeholder ends with a brace");
    let mut columns = Vec::new();
    for column in list.split(", ") {
        let (name, kind) = column.split_once(' ').unwrap_or((column, "text"));
        columns.push(Column { name, kind });
    }
    format!("{before}{}{after}", make(&columns))
}

/// The planner replaces these columns by the parameters, so that one call costs the server little.
fn one_call(columns: &[Column<'_>]) -> String {
    let mut values = Vec::new();
    for (number, column) in (1..).zip(columns) {
        values.push(format!("${number}::{}{} as {}", column.kind, column.collation(), column.name));
    }
    format!("not materialized (select {}, 1::bigint as entry)", values.join(", "))
}

fn many_calls(columns: &[Column<'_>]) -> String {
    let mut arrays = Vec::new();
    let mut names = Vec::new();
    for (number, column) in (1..).zip(columns) {
        arrays.push(format!("${number}::{}[]{}", column.kind, column.collation()));
        names.push(column.name);
    }
    format!(
        "materialized (select * from unnest({}) with ordinality as w({}, entry)
         where current_setting('{LATE_SETTING}', true) is distinct from 'true')",
        arrays.join(", "),
        names.join(", ")
    )
}

/// Turns the values of a statement's calls into the arrays for its batch form.
pub(crate) fn to_arrays<'a>(calls: impl IntoIterator<Item = &'a [Value]>) -> Vec<Value> {
    let mut arrays: Vec<Value> = Vec::new();
    for values in calls {
        for (index, value) in values.iter().enumerate() {
            match (arrays.get_mut(index), value) {
                (None, Value::Text(text)) => arrays.push(Value::Texts(vec![text.clone()])),
                (None, Value::Number(number)) => arrays.push(Value::Numbers(vec![*number])),
                (Some(Value::Texts(texts)), Value::Text(text)) => texts.push(text.clone()),
                (Some(Value::Numbers(numbers)), Value::Number(number)) => numbers.push(*number),
                _ => unreachable!("BUG: the calls of a statement have single values of the same types"),
            }
        }
    }
    arrays
}

/// Ends a statement whose calls `w` each change one row of `$table`, which meets `$condition` under the alias `l`.
/// `$change` joins the locked calls `c`, and returns their `entry`. Each call learns whether it has `changed` a row.
macro_rules! change_rows {
    ($table:literal, $condition:literal, $change:literal) => {
        concat!(
            "c as materialized (select w.* from w where (select true from ",
            $table,
            " l where ",
            $condition,
            " for no key update {skip_locked})),
             u as (",
            $change,
            ")
             select u.entry, true as changed, false as locked from u
             union all
             select w.entry, false, (select true from ",
            $table,
            " l where ",
            $condition,
            ") is not null from w where w.entry not in (select u.entry from u)"
        )
    };
}
pub(crate) use change_rows;
