//! Tables and paragraphs that fit the terminal.

use std::io;
use std::os::fd::AsFd;

use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

const GAP: &str = "  ";
/// A column is not narrowed below this width.
const MIN_WIDTH: usize = 8;

/// The width of a terminal, or `None` for a pipe or file.
pub(crate) fn columns(out: impl AsFd) -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(out).ok()?;
    Some(if size.ws_col == 0 { 80 } else { usize::from(size.ws_col) })
}

/// The width available to a result: unlimited unless standard output is a terminal.
pub(crate) fn available() -> usize {
    columns(io::stdout()).unwrap_or(usize::MAX)
}

/// The width of the table if no cell is wrapped.
pub(crate) fn table_width(rows: &[Vec<String>]) -> usize {
    total(&natural_widths(rows))
}

fn natural_widths(rows: &[Vec<String>]) -> Vec<usize> {
    let width = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or_default();
    (0..rows.first().map_or(0, Vec::len)).map(width).collect()
}

fn total(widths: &[usize]) -> usize {
    widths.iter().sum::<usize>() + GAP.len() * widths.len().saturating_sub(1)
}

/// Aligns the rows in columns. If they are wider than `available`, the widest columns are wrapped.
pub(crate) fn table(rows: &[Vec<String>], available: usize) -> String {
    let mut widths = natural_widths(rows);
    while total(&widths) > available
        && let Some(widest) = widths.iter_mut().max().filter(|width| **width > MIN_WIDTH)
    {
        *widest -= 1;
    }
    let mut lines = Vec::new();
    for row in rows {
        let cells: Vec<_> = row.iter().zip(&widths).map(|(cell, width)| wrap(cell, *width)).collect();
        for at in 0..cells.iter().map(Vec::len).max().unwrap_or_default() {
            let padded = cells.iter().zip(&widths).map(|(cell, width)| {
                let text = cell.get(at).copied().unwrap_or_default();
                text.to_owned() + &" ".repeat(width.saturating_sub(text.width()))
            });
            lines.push(padded.collect::<Vec<_>>().join(GAP).trim_end().to_owned());
        }
    }
    lines.join("\n")
}

/// Wraps text that starts in column `indent`, and indents its further lines to match.
pub(crate) fn paragraph(text: &str, indent: usize, available: usize) -> String {
    wrap(text, available.saturating_sub(indent).max(MIN_WIDTH)).join(&format!("\n{:indent$}", ""))
}

/// Breaks lines at spaces, and within a word only if it is wider than a line.
fn wrap(mut text: &str, width: usize) -> Vec<&str> {
    if text.width() <= width {
        return vec![text];
    }
    let mut lines = Vec::new();
    while !text.is_empty() {
        let fitting = truncate(text, width);
        let is_whole = fitting.len() == text.len() || text[fitting.len()..].starts_with(' ');
        let line = match fitting.rsplit_once(' ') {
            Some((whole_words, _)) if !is_whole => whole_words,
            _ => fitting,
        };
        lines.push(line);
        text = text[line.len()..].trim_start_matches(' ');
    }
    lines
}

/// The longest start of `text` that fits in `width` columns.
pub(crate) fn truncate(text: &str, width: usize) -> &str {
    let mut used = 0;
    let beyond = text.char_indices().find(|(_, letter)| {
        used += letter.width().unwrap_or_default();
        used > width
    });
    beyond.map_or(text, |(at, _)| &text[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(rows: &[[&str; 2]]) -> Vec<Vec<String>> {
        rows.iter().map(|row| row.map(str::to_owned).to_vec()).collect()
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        assert_eq!(table(&rows(&[["a", "bb"], ["ccc", "–"]]), 80), "a    bb\nccc  –");
        assert_eq!(table(&rows(&[["日本", "a"], ["b", "c"]]), 80), "日本  a\nb     c");
    }

    #[test]
    fn the_widest_column_is_wrapped_between_words() {
        assert_eq!(table(&rows(&[["one two three", "x"], ["a", "y"]]), 12), "one two    x\nthree\na          y");
        assert_eq!(paragraph("abcdefghijk l", 2, 10), "abcdefgh\n  ijk l");
    }

    #[test]
    fn truncate_counts_display_columns() {
        assert_eq!(
            [truncate("waiting", 79), truncate("waiting", 4), truncate("日本語", 5)],
            ["waiting", "wait", "日本"]
        );
    }
}
