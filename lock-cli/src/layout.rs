//! Tables and paragraphs that fit the terminal.

use std::io;
use std::os::fd::AsFd;

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};
use textwrap::{Options, WordSplitter};
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

/// The spaces between two columns.
const GAP: u16 = 2;
/// A column is not narrowed below this width.
const MIN_WIDTH: u16 = 8;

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
    table(rows, usize::MAX).lines().map(|line| line.width()).max().unwrap_or_default()
}

/// Aligns the rows in columns. If they are wider than `available`, the widest columns are wrapped.
pub(crate) fn table(rows: &[Vec<String>], available: usize) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).add_rows(rows);
    if let Ok(available) = u16::try_from(available) {
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(available);
    }
    let widths = table.column_max_content_widths();
    for (column, &width) in table.column_iter_mut().zip(&widths) {
        let gap = if column.index + 1 < widths.len() { GAP } else { 0 };
        column.set_padding((0, gap));
        column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(width.min(MIN_WIDTH) + gap)));
    }
    table.trim_fmt()
}

/// Wraps text that starts in column `indent`, and indents its further lines to match.
pub(crate) fn paragraph(text: &str, indent: usize, available: usize) -> String {
    let width = available.saturating_sub(indent).max(MIN_WIDTH.into());
    // An option or a name that was broken at a hyphen could not be copied.
    let options = Options::new(width).word_splitter(WordSplitter::NoHyphenation);
    textwrap::wrap(text, options).join(&format!("\n{:indent$}", ""))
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
        assert_eq!(table(&rows(&[["one two three", "x"], ["a", "y"]]), 12), "one two   x\nthree\na         y");
        assert_eq!(paragraph("abcdefghijk l", 2, 10), "abcdefgh\n  ijk l");
    }

    #[test]
    fn words_that_fit_stay_whole() {
        assert_eq!(paragraph("add --lock-delay", 0, 12), "add\n--lock-delay");
        let long = "word ".repeat(1000) + "end";
        assert_eq!(paragraph(&long, 2, usize::MAX), long);
        assert_eq!(table(&rows(&[[&long, "x"]]), usize::MAX), format!("{long}  x"));
    }

    #[test]
    fn table_that_just_fits_is_not_wrapped() {
        let rows = rows(&[["one two three four five six", "x"], ["a", "seven eight"]]);
        assert_eq!(table_width(&rows), 40);
        assert_eq!(table(&rows, 40), table(&rows, usize::MAX));
        assert_eq!(table(&rows, 39).lines().count(), 3);
    }

    #[test]
    fn truncate_counts_display_columns() {
        assert_eq!(
            [truncate("waiting", 79), truncate("waiting", 4), truncate("日本語", 5)],
            ["waiting", "wait", "日本"]
        );
    }
}
