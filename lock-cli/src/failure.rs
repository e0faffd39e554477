//! [`Failure`]: the exit code and message of a failed command.

use std::fmt::Write as _;
use std::io;
use std::process::ExitCode;

use leasehold::store::kit::is_denial;
use leasehold::{Error, ErrorKind};

/// Exit codes, following `sysexits.h` where possible.
pub(crate) mod status {
    /// There was nothing to break.
    pub(crate) const NOTHING_DONE: u8 = 1;
    /// A job is unknown, or failed its check.
    pub(crate) const CHECK_FAILED: u8 = 1;
    /// The command line is invalid.
    pub(crate) const USAGE: u8 = 64;
    /// The previous holder ended without a release, and `--on-abandoned fail` refused to start.
    pub(crate) const ABANDONED: u8 = 65;
    /// The store cannot be reached.
    pub(crate) const UNAVAILABLE: u8 = 69;
    /// The operating system refused something that this command needs.
    pub(crate) const OS_ERROR: u8 = 71;
    /// Output could not be written.
    pub(crate) const IO_ERROR: u8 = 74;
    /// The lock was not free in time.
    pub(crate) const NOT_FREE: u8 = 75;
    /// The lease was lost, and the command was stopped.
    pub(crate) const LOST: u8 = 76;
    /// A fence refused the token.
    pub(crate) const FENCED: u8 = 77;
    /// The configuration is invalid, or the store refuses access or lacks a required guarantee.
    pub(crate) const CONFIG: u8 = 78;
    /// The command was found, but cannot be executed.
    pub(crate) const NOT_EXECUTABLE: u8 = 126;
    /// The command was not found.
    pub(crate) const NOT_FOUND: u8 = 127;
    /// Added to the number of the signal that ended a command.
    pub(crate) const SIGNALLED: u8 = 128;
}

/// An exit code and a one-line message.
#[derive(Debug)]
pub(crate) struct Failure {
    status: u8,
    message: String,
}

impl Failure {
    /// Creates a failure. An empty message prints nothing.
    pub(crate) fn new(status: u8, message: impl Into<String>) -> Failure {
        Failure { status, message: message.into() }
    }

    pub(crate) fn usage(message: impl Into<String>) -> Failure {
        Failure::new(status::USAGE, message)
    }

    pub(crate) fn config(message: impl Into<String>) -> Failure {
        Failure::new(status::CONFIG, message)
    }

    pub(crate) fn system(message: impl Into<String>) -> Failure {
        Failure::new(status::OS_ERROR, message)
    }

    /// A signal arrived before there was a command to forward it to.
    pub(crate) fn ended_by(signal: i32) -> Failure {
        Failure::new(status::SIGNALLED.saturating_add(u8::try_from(signal).unwrap_or_default()), "")
    }

    /// Output could not be written. A broken pipe counts as success, because the reader chose to stop.
    pub(crate) fn output(error: &io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::new(0, ""),
            _ => Failure::new(status::IO_ERROR, format!("cannot write the output: {error}")),
        }
    }

    /// Replaces the exit code if the lock was not free in time.
    pub(crate) fn with_conflict_status(self, status: u8) -> Failure {
        Failure { status: if self.status == status::NOT_FREE { status } else { self.status }, ..self }
    }

    /// Returns true for an early exit with code 0.
    pub(crate) fn is_success(&self) -> bool {
        self.status == 0
    }

    /// Returns the message, which may be empty.
    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) fn code(&self) -> u8 {
        self.status
    }

    pub(crate) fn status(&self) -> ExitCode {
        ExitCode::from(self.status)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let status = match error.kind() {
            _ if is_denial(&error) => status::CONFIG,
            ErrorKind::InvalidName => status::USAGE,
            ErrorKind::Contended => status::NOT_FREE,
            ErrorKind::Lost => status::LOST,
            ErrorKind::Fenced => status::FENCED,
            ErrorKind::Unavailable | ErrorKind::TimedOut | ErrorKind::Closed => status::UNAVAILABLE,
            // A rejected login or an unexpected reply usually means that the wrong store is configured.
            _ => status::CONFIG,
        };
        Failure::new(status, with_causes(&error))
    }
}

/// The text of an error and of its causes, without repetitions.
pub(crate) fn with_causes(error: &Error) -> String {
    let mut message = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(error) = cause {
        let text = error.to_string();
        if !message.contains(&text) {
            let _ = write!(message, ": {text}");
        }
        cause = error.source();
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_pipe_is_not_a_failure() {
        assert_eq!(Failure::output(&io::ErrorKind::BrokenPipe.into()).status, 0);
        assert_eq!(Failure::output(&io::ErrorKind::StorageFull.into()).status, status::IO_ERROR);
    }

    #[test]
    fn cause_is_not_repeated() {
        let error = Error::refused(ErrorKind::Unavailable, "no answer").with_source("connection refused");
        assert_eq!(Failure::from(error).message, "no answer: connection refused");
        let error = Error::refused(ErrorKind::Unavailable, "no answer: refused").with_source("refused");
        assert_eq!(Failure::from(error).message, "no answer: refused");
    }
}
