//! What the `enter_fence` functions of both databases share: the routine's name, and the meaning of its errors.

use lock_core::kit::note_fence_result;
use lock_core::{Error, ErrorKind, Result, Sequencer};

use crate::error::message;

/// The SQLSTATE with which every version of the routine refuses a token.
const REFUSED: &str = "LATE0";
/// The SQLSTATE with which an outdated routine rejects the form of a sequencer.
const INVALID_ARGUMENT: &str = "22023";

/// A failure of the routine that each database reports with its own codes.
#[derive(Clone, Copy, Debug)]
pub enum FenceFailure {
    /// A serialization failure, a deadlock or a lock timeout. The current holder gets these too.
    Conflict,
    /// The routine, its table or its schema does not exist.
    NotInstalled,
    /// The user lacks a privilege.
    Denied,
}

/// Returns the name of the routine in `schema`, which is enclosed in the database's identifier `quote`.
///
/// # Errors
///
/// [`InvalidConfig`](ErrorKind::InvalidConfig) for a name that no schema can have.
pub fn fence_routine(schema: &str, quote: &str) -> Result<String> {
    if schema.is_empty() || schema.contains('\0') {
        let text = format!("{schema:?} is no schema name; pass that of the schema in which fence.sql was run");
        return Err(Error::invalid_config(text));
    }
    let escaped = schema.replace(quote, &quote.repeat(2));
    Ok(format!("{quote}{escaped}{quote}.enter_fence"))
}

/// Converts the result of the routine, and counts a refusal. `classify` gets the errors that `recognize` does not know.
///
/// # Errors
///
/// If the routine has failed.
pub fn fence_result(
    holder: &Sequencer,
    called: sqlx::Result<()>,
    recognize: fn(&sqlx::Error) -> Option<FenceFailure>,
    classify: fn(sqlx::Error) -> Error,
) -> Result<()> {
    let result = called.map_err(|error| match diagnose(&error, recognize(&error)) {
        Some((kind, remedy)) => {
            let text = format!("cannot enter the fence of \"{}\": {}{remedy}", holder.name(), message(&error));
            Error::refused(kind, text).with_source(error)
        }
        None => classify(error),
    });
    note_fence_result(holder.name(), &result);
    result
}

/// The kind of a known error, and the remedy to append to the server's message.
fn diagnose(error: &sqlx::Error, failure: Option<FenceFailure>) -> Option<(ErrorKind, &'static str)> {
    match error.as_database_error()?.code().as_deref() {
        // The routine's own message has the cause and the remedy.
        Some(REFUSED) => return Some((ErrorKind::Fenced, "")),
        Some(INVALID_ARGUMENT) => return Some((ErrorKind::InvalidConfig, "; run the current fence.sql")),
        _ => {}
    }
    Some(match failure? {
        FenceFailure::Conflict => (ErrorKind::Unavailable, "; roll back, and repeat the transaction"),
        FenceFailure::NotInstalled => {
            (ErrorKind::InvalidConfig, "; run fence.sql, or name its schema with enter_fence_in")
        }
        FenceFailure::Denied => (ErrorKind::Denied, "; grant the privileges that the top of fence.sql lists"),
    })
}
