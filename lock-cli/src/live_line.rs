//! A terminal line that is updated in place.

use std::io::{self, Write};
use std::os::fd::AsFd;

use crate::{layout, secrets};

/// Writes `before`, then redraws the line. The text is truncated to the terminal's width, because a wrapped line cannot
/// be erased.
pub(crate) fn redraw(mut out: impl Write + AsFd, before: &str, text: &str) -> io::Result<()> {
    let text = secrets::in_message(text);
    let text = layout::truncate(&text, layout::columns(&out).unwrap_or(80) - 1);
    write!(out, "{before}\r\x1b[K{text}").and_then(|()| out.flush())
}
