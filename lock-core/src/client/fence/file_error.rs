//! Errors of a fence file.

use std::io::{self, ErrorKind as Io};
use std::path::Path;

use crate::types::{Effect, Error, ErrorKind};

/// Why a file could not be opened.
pub(super) enum OpenError {
    Missing,
    Other(Error),
}

impl From<Error> for OpenError {
    fn from(error: Error) -> OpenError {
        OpenError::Other(error)
    }
}

impl From<OpenError> for Error {
    fn from(error: OpenError) -> Error {
        match error {
            OpenError::Missing => {
                Error::invalid_config("the fence file was removed right after it was created; try again")
            }
            OpenError::Other(error) => error,
        }
    }
}

pub(super) fn missing(error: OpenError, path: &Path) -> Error {
    match error {
        OpenError::Missing => Error::invalid_config(format!(
            "the fence file {} was removed while in use; stop all lock holders, then open the fence again",
            path.display()
        )),
        OpenError::Other(error) => error,
    }
}

pub(super) fn interrupted() -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Effect::Unknown,
        "cannot enter the fence: its background task was cancelled; try again",
    )
}

pub(super) fn rolled_back(path: &Path) -> Error {
    Error::invalid_config(format!(
        "the fence file {} was replaced by an older copy, which would admit stale tokens; put the current file back, or \
         stop all lock holders and open the fence again",
        path.display()
    ))
}

pub(super) fn io_error(action: &str, path: &Path, error: io::Error) -> Error {
    let kind = match error.kind() {
        Io::PermissionDenied | Io::ReadOnlyFilesystem => ErrorKind::Denied,
        Io::IsADirectory | Io::NotADirectory | Io::InvalidInput | Io::InvalidFilename => ErrorKind::InvalidConfig,
        _ => ErrorKind::Unavailable,
    };
    Error::new(kind, Effect::Unknown, format!("cannot {action} the fence file {}: {error}", path.display()))
        .with_source(error)
}
