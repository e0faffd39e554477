//! [`Forwarded`]: which processes keep the lock after a signalled command has ended.

use std::collections::HashSet;

use rustix::process::{Pid, Signal};

use super::descendants::{self, Member, ProcessId};
use super::frame::Report;
use super::signals::{KEYBOARD_SIGNALS, STOP_SIGNALS};
use super::terminal::Terminal;

/// The signals that a terminal sends to the command's group directly.
const TERMINAL_SIGNALS: [Signal; 3] = [Signal::INT, Signal::QUIT, Signal::HUP];

/// The signals that were forwarded to a command's process group.
#[derive(Debug, Default)]
pub(super) struct Forwarded {
    signals: Vec<Signal>,
    /// The processes that were asked to stop.
    stopping: HashSet<ProcessId>,
}

impl Forwarded {
    /// Notes a signal that is about to be sent to these processes.
    pub(super) fn add(&mut self, signal: Signal, members: &[Member]) {
        if !self.signals.contains(&signal) {
            self.signals.push(signal);
        }
        if !STOP_SIGNALS.contains(&signal) {
            return;
        }
        for member in members {
            if must_end(member, signal) {
                self.stopping.insert(member.id());
            }
        }
    }

    /// The forwarded signal that ended the command. A shell reports it as 128 plus its number.
    pub(super) fn fatal(&self, end: Report) -> Option<Signal> {
        let is_fatal = |number| end == Report::Killed(number) || end == Report::Exited(128 + number);
        self.signals.iter().copied().find(|signal| is_fatal(signal.as_raw()))
    }

    /// The signal, forwarded or from a terminal, that ended the command of this group.
    pub(super) fn cause(&self, end: Report, group: Pid) -> Option<Signal> {
        if let Some(signal) = self.fatal(end) {
            return Some(signal);
        }
        if let Report::Killed(number) = end {
            return TERMINAL_SIGNALS.into_iter().find(|signal| signal.as_raw() == number);
        }
        // Where background jobs cannot be found and stopped, waiting for them would block the terminal.
        if !descendants::are_visible() {
            return None;
        }
        // Only the foreground group gets a key's signal. If a script traps it, the exit code is its only trace.
        let signal = KEYBOARD_SIGNALS.into_iter().find(|signal| end == Report::Exited(128 + signal.as_raw()))?;
        let terminal = Terminal::open()?;
        terminal.is_at(group).then_some(signal)
    }

    /// True if other processes of the group may keep the lock after an end with this [cause](Forwarded::cause).
    pub(super) fn awaits_group(&self, cause: Option<Signal>) -> bool {
        cause.is_some() || self.signals.iter().any(|signal| STOP_SIGNALS.contains(signal))
    }

    /// Returns true if the lock is kept until this process exits. If the command exited by itself, that applies only to
    /// processes that were asked to stop: a helper that started later, or handled a reload signal, may never exit.
    pub(super) fn awaits(&self, member: &Member, cause: Option<Signal>) -> bool {
        self.stopping.contains(&member.id()) || cause.is_some_and(|signal| must_end(member, signal))
    }
}

/// A process that ignores SIGTERM is finishing its work. One that ignores another signal may never exit.
fn must_end(member: &Member, signal: Signal) -> bool {
    signal == Signal::TERM || !member.ignores(signal)
}
