//! [`with_literals`]: statements for a protocol without parameters.

/// Replaces the parameters `$1`, `$2`, … with literals. `write` appends the literal for a zero-based index.
///
/// A message with literals is one transaction, even if a pooler routes the next message to another session.
///
/// # Panics
///
/// If a `$` is not followed by a number.
pub fn with_literals(sql: &str, mut write: impl FnMut(usize, &mut String)) -> String {
    let mut text = String::with_capacity(2 * sql.len());
    let mut rest = sql;
    while let Some(at) = rest.find('$') {
        text.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        let digits = rest.len() - rest.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let number = rest[..digits].parse::<usize>().expect("BUG: a $ in a statement must be followed by a number");
        write(number - 1, &mut text);
        rest = &rest[digits..];
    }
    text.push_str(rest);
    text
}
