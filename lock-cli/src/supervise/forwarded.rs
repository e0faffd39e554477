//! [`Forwarded`]: which processes keep the lock after a signalled command has ended.

use std::collections::HashSet;

use rustix::process::Signal;

use super::descendants::{Member, ProcessId};
use super::frame::Report;
use super::signals::STOP_SIGNALS;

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
                self.stopping.insert(member.id);
            }
        }
    }

    /// The forwarded signal that ended the command. A shell reports it as 128 plus its number.
    pub(super) fn fatal(&self, end: Report) -> Option<Signal> {
        let is_fatal = |number| end == Report::Killed(number) || end == Report::Exited(128 + number);
        self.signals.iter().copied().find(|signal| is_fatal(signal.as_raw()))
    }

    /// The signal, forwarded or from a terminal, that ended the command.
    fn cause(&self, end: Report) -> Option<Signal> {
        self.fatal(end).or_else(|| TERMINAL_SIGNALS.into_iter().find(|signal| end == Report::Killed(signal.as_raw())))
    }

    /// True if other processes of the group may keep the lock after this end of the command.
    pub(super) fn awaits_group(&self, end: Report) -> bool {
        self.cause(end).is_some() || self.signals.iter().any(|signal| STOP_SIGNALS.contains(signal))
    }

    /// Returns true if the lock is kept until this process exits. If the command exited by itself, that applies only to
    /// processes that were asked to stop: a helper that started later, or handled a reload signal, may never exit.
    pub(super) fn awaits(&self, member: &Member, end: Report) -> bool {
        self.stopping.contains(&member.id) || self.cause(end).is_some_and(|signal| must_end(member, signal))
    }
}

/// Background jobs ignore SIGINT, and `nohup` ignores SIGHUP, in order to outlive the command. A process that
/// ignores SIGTERM is finishing its work.
fn must_end(member: &Member, signal: Signal) -> bool {
    signal == Signal::TERM || !member.ignores(signal)
}
