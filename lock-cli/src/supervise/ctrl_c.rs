//! Ends this process by SIGINT after a Ctrl-C that arrived before any command was started.
//!
//! Bash continues a script after a program that merely exits with 130. The script would skip its locked step, and run
//! the next one.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::deadline_file::OuterDeadline;
use super::signals;
use super::terminal::Terminal;

/// Returns only if there was no such Ctrl-C, or if there is no shell to execute.
pub(crate) fn end_after_ctrl_c() {
    if signals::had_early_sigint() && can_receive_keys() {
        // `exec` removes the signal handler, which safe code cannot. A container's first process survives the signal.
        let _ = Command::new("/bin/sh").args(["-c", "kill -INT $$; exit 130"]).env_clear().exec();
    }
}

/// A key's signal reaches the terminal's foreground, from where an enclosing run forwards it.
fn can_receive_keys() -> bool {
    let Some(terminal) = Terminal::open() else { return false };
    terminal.is_ours() || OuterDeadline::from_env().is_some()
}
