//! Recognises a lease table that was emptied by hand, whose tokens the floor does not cover.
//!
//! A table is also empty when it is new or fully pruned, so tokens jump only on evidence that it had other rows. The
//! evidence must not outlive a pruning. Every pruning overwrites `pruned_to`, so this column carries the mark:
//!
//! | `pruned_to` | meaning |
//! |---|---|
//! | `x'00'` | The table is new or fully pruned. |
//! | ends in `x'0000'` | The table has had rows since it was last pruned. No name sorts between the position and this. |
//! | anything else | Unknown, except as in [`Marks::expand`] |

/// The SQL for the marks of one store.
#[derive(Clone, Copy)]
pub(crate) struct Marks {
    pub(crate) has_queue: bool,
}

/// Returns a row if the table has leases but no evidence of them, because they were stored without the mark.
pub(crate) const LACKS_MARK: &str = "select 1 from {m} where id = 1 and not {had_rows} and exists (select 1 from {t})";

pub(crate) const ADD_MARK: &str = "update {m} set pruned_to = {marked(pruned_to)} where id = 1";

impl Marks {
    /// Expands these placeholders, which refer to the row of the meta table:
    ///
    /// - `{had_rows}`: the evidence. Two cases need no mark. Every `init` that creates the queue table also writes
    ///   `x'00'`, so with a floor of zero only a first row can have cleared it. And after one jump, another is harmless.
    /// - `{marked(POSITION)}`: the value of `pruned_to` for a table that has rows.
    pub(crate) fn expand(self, sql: &str) -> String {
        let is_implied = format!("(floor = 0 and {})", self.has_queue);
        let had_rows =
            format!("(pruned_to <> x'00' and (right(pruned_to, 2) = x'0000' or {is_implied} or floor >= {{jump}}))");
        let mark = |sql: String, position: &str| {
            let marked =
                format!("concat(left(trim(trailing x'00' from {position}), 511), if({is_implied}, '', x'0000'))");
            sql.replace(&format!("{{marked({position})}}"), &marked)
        };
        let sql = ["pruned_to", "@last"].into_iter().fold(sql.to_owned(), mark);
        sql.replace("{had_rows}", &had_rows).replace("{jump}", "1000000000000")
    }
}
