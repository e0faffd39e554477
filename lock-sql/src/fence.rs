//! What the `enter_fence` functions of both databases share: the routine's name, the wait for it, and the meaning of
//! its errors.

pub(crate) mod holder;

use std::time::Duration;

use lock_core::kit::note_fence_result;
use lock_core::{Error, ErrorKind, Result, Sequencer, runtime};

use crate::client::task::BoxFuture;
use crate::error::message;

/// The SQLSTATE with which every version of the routine refuses a token.
const REFUSED: &str = "LATE0";
/// The SQLSTATE with which an outdated routine rejects the form of a sequencer.
const INVALID_ARGUMENT: &str = "22023";

/// A call that takes this long is logged. The routine does little itself, so it is then waiting for the mark's row.
const LONG_WAIT: Duration = Duration::from_secs(5);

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

/// Awaits the `call` of the routine, converts its result, and counts a refusal. `classify` gets the errors that
/// `recognize` does not know.
///
/// # Errors
///
/// If the routine has failed.
///
/// # Cancel safety
///
/// As `call`.
pub async fn await_fence(
    holder: &Sequencer,
    call: BoxFuture<'_, sqlx::Result<()>>,
    recognize: fn(&sqlx::Error) -> Option<FenceFailure>,
    classify: fn(sqlx::Error) -> Error,
) -> Result<()> {
    let called = log_long_wait(holder, call).await;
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

/// Logs while the wait lasts, because behind a paused holder it may never end.
async fn log_long_wait(holder: &Sequencer, mut call: BoxFuture<'_, sqlx::Result<()>>) -> sqlx::Result<()> {
    // The caller's runtime may have no timers, and a missing log line is no reason to fail its transaction.
    let Ok(timers) = runtime::background() else { return call.await };
    let limited = {
        let _inside = timers.enter();
        tokio::time::timeout(LONG_WAIT, &mut call)
    };
    if let Ok(called) = limited.await {
        return called;
    }
    tracing::warn!(
        name = %holder.name(),
        "enter_fence has waited {LONG_WAIT:?}, probably for the open transaction of an earlier holder; if that holder \
         is paused, end its database session, and set the server's timeout for idle transactions"
    );
    call.await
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
