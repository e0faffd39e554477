//! [`step_of`]: turns concurrent calls of a statement into one step of its [`ListForm`].
//!
//! A call's first value is its name, and its second is its holder. MySQL has no arrays, so the SQL of a list gets them
//! through these placeholders:
//!
//! | placeholder | meaning |
//! |---|---|
//! | `{names}`, `{holders}` | The distinct names, and the holders, with commas between them |
//! | `{calls: name, holder}` | A table of the calls, in key order, whose first values have these column names |
//! | `{bits}` | The branches of a `case` that maps each name to the bits of its calls |
//! | `{each $3}` | The branches of a `case` that maps each name to this value of its first call |
//!
//! Each call has one bit, so that a variable can carry a set of calls from one statement to the next. A temporary
//! table would need another privilege. The calls of a name have adjacent bits, and the earliest has the lowest. The
//! table of calls also has the columns `call_bit`, and `place`, which numbers each name's calls from 1.
//!
//! [`ListForm`]: crate::layout::statement::ListForm

use std::borrow::Cow;

use crate::layout::statement::{Statement, Step, Value};

/// The number of bits in a positive `bigint`.
pub(crate) const MAX_LIST_CALLS: usize = 63;

/// The positions of `$1` and `$2` among a call's values.
pub(crate) const NAME: usize = 0;
pub(crate) const HOLDER: usize = 1;

/// Returns true if the step can be added to this list, which is not empty.
pub(crate) fn can_join<'s>(step: &Step, list: impl ExactSizeIterator<Item = &'s Step>) -> bool {
    let Some(form) = &step.list_form else { return false };
    if list.len() == MAX_LIST_CALLS {
        return false;
    }
    for member in list {
        if !member.has_list_form(form) {
            return false;
        }
        let is_same_name = member.values()[NAME] == step.values()[NAME];
        if is_same_name && !(form.may_share_name)(member.values(), step.values()) {
            return false;
        }
    }
    true
}

/// Returns one step for these, each of which [could join](can_join) those before it.
pub(crate) fn step_of<'s>(steps: &[&'s Step]) -> Cow<'s, Step> {
    let first = steps[0];
    match &first.list_form {
        Some(form) if steps.len() > 1 => {
            let sql = List::of(steps).fill(&form.sql);
            Cow::Owned(Statement::new(first.action, sql).with(&[]))
        }
        _ => Cow::Borrowed(first),
    }
}

/// Calls, by name and then in their order of arrival.
struct List {
    calls: Vec<Call>,
}

struct Call {
    literals: Vec<String>,
    bit: u64,
}

impl List {
    fn of(steps: &[&Step]) -> List {
        let mut steps = steps.to_vec();
        steps.sort_by_key(|step| &step.values()[NAME]);
        let call = |(index, step): (usize, &Step)| {
            let literals = step.values().iter().map(Value::literal).collect();
            Call { literals, bit: 1 << index }
        };
        List { calls: steps.into_iter().enumerate().map(call).collect() }
    }

    /// Expands this module's placeholders, and keeps the others.
    fn fill(&self, sql: &str) -> String {
        let names = self.by_name().map(|calls| &*calls[0].literals[NAME]).collect::<Vec<_>>().join(",");
        let bits = self.branches(|calls| calls.iter().map(|call| call.bit).sum::<u64>().to_string());
        let mut text = String::new();
        let mut rest = sql;
        while let Some((before, after)) = rest.split_once('{') {
            let (placeholder, after) = after.split_once('}').expect("BUG: a placeholder is closed");
            text.push_str(before);
            if placeholder == "names" {
                text.push_str(&names);
            } else if placeholder == "bits" {
                text.push_str(&bits);
            } else if placeholder == "holders" {
                text.push_str(&self.calls.iter().map(|call| &*call.literals[HOLDER]).collect::<Vec<_>>().join(","));
            } else if let Some(columns) = placeholder.strip_prefix("calls: ") {
                text.push_str(&self.table(columns));
            } else if let Some(number) = placeholder.strip_prefix("each $") {
                let number: usize = number.parse().expect("BUG: a $ is followed by a number");
                text.push_str(&self.branches(|calls| calls[0].literals[number - 1].clone()));
            } else {
                text.extend(["{", placeholder, "}"]);
            }
            rest = after;
        }
        text + rest
    }

    fn by_name(&self) -> impl Iterator<Item = &[Call]> {
        self.calls.chunk_by(|one, next| one.literals[NAME] == next.literals[NAME])
    }

    fn branches(&self, result_of: impl Fn(&[Call]) -> String) -> String {
        self.by_name().map(|calls| format!(" when {} then {}", calls[0].literals[NAME], result_of(calls))).collect()
    }

    fn table(&self, columns: &str) -> String {
        let columns: Vec<_> = columns.split(", ").collect();
        let mut rows = Vec::new();
        for calls in self.by_name() {
            let mut placed: Vec<(usize, &Call)> = (1..).zip(calls).collect();
            // A renewal locks a name's shares by holder. A release in another order could deadlock with it.
            placed.sort_by_key(|(_, call)| call.literals.get(HOLDER));
            for (place, Call { literals, bit }) in placed {
                if rows.is_empty() {
                    let named = literals.iter().zip(&columns).map(|(value, column)| format!(", {value} as {column}"));
                    rows.push(format!("select {bit} as call_bit, {place} as place{}", named.collect::<String>()));
                } else {
                    rows.push(format!("select {bit},{place},{}", literals[..columns.len()].join(",")));
                }
            }
        }
        rows.join(" union all ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_in_key_order_and_bits_in_order_of_arrival() {
        let statement = Statement::new("", "select 1");
        let steps =
            [("b", 5), ("a", 7), ("a", 6)].map(|(name, holder)| statement.with(&[Value::text(name), holder.into()]));
        let list = List::of(&steps.each_ref());
        assert_eq!(list.fill("{t}: {names}; {holders}"), "{t}: x'61',x'62'; 7,6,5");
        assert_eq!(
            list.fill("{bits};{each $2}"),
            " when x'61' then 3 when x'62' then 4; when x'61' then 7 when x'62' then 5"
        );
        assert_eq!(
            list.fill("{calls: name, holder}"),
            "select 2 as call_bit, 2 as place, x'61' as name, 6 as holder \
             union all select 1,1,x'61',7 union all select 4,1,x'62',5"
        );
    }
}
