//! [`Statement`]: the SQL of a step; [`Step`]: the same with its values.

use std::ops::Deref;
use std::sync::Arc;

use lock_sql::with_literals;

use crate::config::table::Table;

/// The SQL of one step: one statement, or several with `;` between them.
///
/// It has the parameters `$1`, `$2`, …, the conditions of [`UNFENCED`], and the placeholders of
/// [`Table::with_names`]. Table names are inserted last, so that they are never parsed here.
#[derive(Clone, Debug)]
pub(crate) struct Statement {
    /// The action, for messages.
    pub(crate) action: &'static str,
    sql: Arc<str>,
    /// Number of statements; the server replies to each.
    pub(crate) statements: usize,
    /// An error leaves a transaction open, which must be rolled back.
    pub(crate) is_transaction: bool,
    /// False if it only reads.
    pub(crate) writes: bool,
    /// If it changes nothing, its caller reads next, which checks that the server is still the primary.
    pub(crate) is_followed_by_read: bool,
    /// It is a poll whose reply only prompts a request, so it needs no primary check.
    pub(crate) is_hint: bool,
    prepared: Option<Prepared>,
    pub(super) list_form: Option<Arc<ListForm>>,
}

/// The form in which a statement about one name takes a [list](crate::layout::list) of concurrent calls. All their
/// callers get its reply.
#[derive(Debug)]
pub(crate) struct ListForm {
    pub(crate) sql: String,
    /// Returns true if two calls for the same name, with these values, may be in one list.
    pub(crate) may_share_name: fn(&[Value], &[Value]) -> bool,
    /// The steps run before all others of their message.
    pub(crate) goes_first: bool,
}

/// Conditions for a change of a lease row or a share row, which are false while a transaction is fenced by it.
/// Without them the change would wait for that transaction, and block the connection for all other names.
const UNFENCED: [(&str, &str); 2] = [
    (
        "{name_is_unfenced}",
        "((select count(*) from {tf} f where f.name = {t}.name for update skip locked) > 0
            or not exists (select 1 from {tf} f where f.name = {t}.name))",
    ),
    (
        "{share_is_unfenced}",
        "((select count(*) from {sf} f where f.name = {s}.name and f.token = {s}.token and f.holder = {s}.holder
                for update skip locked) > 0
            or not exists (select 1 from {sf} f where f.name = {s}.name and f.token = {s}.token))",
    ),
];

/// Expands the conditions of [`UNFENCED`]. A logged statement must wait instead, because a replica that
/// repeats it has other rows locked.
fn with_conditions(sql: &str, is_logged: bool) -> String {
    let expand = |sql: String, (name, condition)| sql.replace(name, if is_logged { "true" } else { condition });
    UNFENCED.into_iter().fold(sql.to_owned(), expand)
}

/// A statement as the server prepares it.
#[derive(Clone, Debug)]
struct Prepared {
    /// With `?` for each value.
    sql: Arc<str>,
    /// The index of the parameter for each `?`.
    parameters: Arc<[usize]>,
}

/// The value of a parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Bytes(Vec<u8>),
    Number(u64),
    #[default]
    Null,
}

/// A statement with its values.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    statement: Statement,
    values: Vec<Value>,
}

impl Statement {
    pub(crate) fn new(action: &'static str, sql: impl Into<Arc<str>>) -> Statement {
        let sql = sql.into();
        // No literal of ours has a semicolon.
        let statements = 1 + sql.matches(';').count();
        // Only updates are prepared: they return no rows, which the binary protocol encodes differently.
        let prepared = (statements == 1 && sql.starts_with("update") && sql.contains('$')).then(|| Prepared::of(&sql));
        let is_transaction = sql.contains("start transaction");
        let writes =
            !sql.split(';').all(|one| ["select", "show"].iter().any(|word| one.trim_start().starts_with(word)));
        Statement {
            action,
            statements,
            is_transaction,
            writes,
            is_followed_by_read: false,
            is_hint: false,
            prepared,
            list_form: None,
            sql,
        }
    }

    pub(crate) fn followed_by_read(self) -> Statement {
        Statement { is_followed_by_read: true, ..self }
    }

    pub(crate) fn hint(self) -> Statement {
        Statement { is_hint: true, ..self }
    }

    pub(crate) fn with_list_form(self, form: Option<ListForm>) -> Statement {
        Statement { list_form: form.map(Arc::new), ..self }
    }

    pub(crate) fn with(&self, values: &[Value]) -> Step {
        Step { statement: self.clone(), values: values.to_vec() }
    }
}

/// Returns a list of placeholders, such as `$1, $2, $3`.
pub(crate) fn places(numbers: impl Iterator<Item = usize>) -> String {
    numbers.map(|number| format!("${number}")).collect::<Vec<_>>().join(", ")
}

impl Prepared {
    fn of(sql: &str) -> Prepared {
        let mut parameters = Vec::new();
        let sql = with_literals(&with_conditions(sql, false), |index, text| {
            parameters.push(index);
            text.push('?');
        });
        Prepared { sql: sql.into(), parameters: parameters.into() }
    }
}

impl Step {
    /// Returns the step without its [`ListForm`].
    pub(crate) fn alone(mut self) -> Step {
        self.statement.list_form = None;
        self
    }

    pub(super) fn has_list_form(&self, form: &Arc<ListForm>) -> bool {
        self.list_form.as_ref().is_some_and(|own| Arc::ptr_eq(own, form))
    }

    pub(crate) fn goes_first(&self) -> bool {
        self.list_form.as_ref().is_some_and(|form| form.goes_first)
    }

    pub(super) fn values(&self) -> &[Value] {
        &self.values
    }

    /// Returns the step as text, which can be batched. Strings are hex-encoded, so they are never parsed as SQL,
    /// whatever the server's string settings.
    pub(crate) fn text(&self, table: &Table, is_logged: bool) -> String {
        let sql = with_conditions(&self.sql, is_logged);
        table.with_names(&with_literals(&sql, |index, sql| self.values[index].write_literal(sql)))
    }

    /// The approximate length of its [`text`](Step::text).
    pub(crate) fn text_bytes(&self) -> usize {
        let mut digits = 0;
        with_literals(&self.sql, |index, _| digits += 2 * self.values[index].bytes()).len() + digits
    }

    /// The total length of its values.
    pub(crate) fn value_bytes(&self) -> usize {
        self.values.iter().map(Value::bytes).sum()
    }

    /// Returns the step as a prepared statement and its values, if it is a single change. This is cheaper for
    /// the server than text, but cannot be batched. The statement ends with its `where` clause.
    pub(crate) fn prepared(&self) -> Option<(&str, impl Iterator<Item = &Value>)> {
        let prepared = self.prepared.as_ref()?;
        Some((&*prepared.sql, prepared.parameters.iter().map(|index| &self.values[*index])))
    }
}

impl Deref for Step {
    type Target = Statement;

    fn deref(&self) -> &Statement {
        &self.statement
    }
}

impl Value {
    pub(crate) fn text(text: impl ToString) -> Value {
        Value::Bytes(text.to_string().into_bytes())
    }

    /// The highest token of a lease that this claim may end.
    pub(crate) fn token_of(claim: &lock_core::Claim) -> Value {
        Value::Number(claim.token().unwrap_or(u64::MAX))
    }

    fn bytes(&self) -> usize {
        if let Value::Bytes(bytes) = self { bytes.len() } else { size_of::<u64>() }
    }

    pub(crate) fn literal(&self) -> String {
        let mut sql = String::new();
        self.write_literal(&mut sql);
        sql
    }

    fn write_literal(&self, sql: &mut String) {
        match self {
            Value::Bytes(bytes) => write_bytes(bytes, sql),
            Value::Number(number) => sql.push_str(&number.to_string()),
            Value::Null => sql.push_str("null"),
        }
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value::Bytes(text.into_bytes())
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Value {
        Value::Number(number)
    }
}

impl From<lock_core::Holder> for Value {
    fn from(holder: lock_core::Holder) -> Value {
        Value::Bytes(holder.as_u128().to_be_bytes().to_vec())
    }
}

fn write_bytes(bytes: &[u8], sql: &mut String) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    sql.push_str("x'");
    for byte in bytes {
        sql.push(char::from(DIGITS[usize::from(byte >> 4)]));
        sql.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
    sql.push('\'');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inlined_values_cannot_inject_sql() {
        let statement = Statement::new("", "start transaction; select $1, $2, $10, $1; commit");
        let mut values = vec![Value::text("'; drop $2"), Value::Number(7)];
        values.extend((0..7).map(Value::Number));
        values.push(Value::Null);
        let step = statement.with(&values);
        assert_eq!(
            step.text(&Table::parse("d.t", None).unwrap(), false),
            "start transaction; select x'273b2064726f70202432', 7, null, x'273b2064726f70202432'; commit"
        );
        assert_eq!((step.statements, step.is_transaction), (3, true));
        assert!(step.prepared().is_none());
    }

    #[test]
    fn single_update_is_prepared_with_ordered_values() {
        let step = Statement::new("", "update t set a = $2, b = $1 where a = $2").with(&[1, 2].map(Value::Number));
        let (prepared, values) = step.prepared().unwrap();
        assert_eq!(prepared, "update t set a = ?, b = ? where a = ?");
        assert_eq!(
            values.map(|value| format!("{value:?}")).collect::<Vec<_>>(),
            ["Number(2)", "Number(1)", "Number(2)"]
        );
        assert!(Statement::new("", "select $1").with(&[Value::Null]).prepared().is_none());
    }
}
