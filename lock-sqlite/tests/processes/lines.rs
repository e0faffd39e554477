//! The lines with which a child reports its steps, and is told to continue.

use std::io::Write as _;

pub(crate) fn print_line(line: impl std::fmt::Display) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).unwrap();
}

pub(crate) fn read_line() {
    std::io::stdin().read_line(&mut String::new()).unwrap();
}
