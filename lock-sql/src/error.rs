//! The errors that do not depend on a server's error codes.
//!
//! While a store opens, and in `init`, these codes give a `Protocol` error and exit code 78, and `--wait` does not
//! retry:
//!
//! | Store | Codes |
//! |---|---|
//! | PostgreSQL | SQLSTATE classes 42 and 0A, but not for missing privileges or lock tables, or stale statements |
//! | MySQL | 1193 (an unknown variable), 4501 (MySQL Router) and 9006 (ProxySQL) |
//!
//! Any other unknown code on a new connection counts as an outage, because a proxy reports a lost server at the same
//! moment. The error then says "connecting failed" with the server's message, the exit code is 69, and `--wait`
//! retries. A store that is already open also retries a connection that is rejected with one of the codes above.

use std::fmt;

use lock_core::kit::{certificate_refusal, opening_error};
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Sequencer};

/// The client's or the server's message, in one line. No statement contains a secret. The server's details are left
/// out, because they can quote values.
pub fn message(error: &sqlx::Error) -> String {
    let text = error.as_database_error().map_or_else(|| error.to_string(), |reported| reported.message().to_owned());
    text.replace(['\n', '\r'], " ")
}

/// The server's own message, if `error` has one.
pub fn server_message(error: &Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}

/// The error of a connection attempt. `known` is its kind and cause, if the dialect recognises it.
pub fn connect_error(server: &str, error: &sqlx::Error, known: Option<(ErrorKind, &str)>) -> Error {
    if is_closed_by_peer(error) {
        let text = "the server or proxy closed the connection; check that the database is running";
        return Error::refused(ErrorKind::Unavailable, format!("{server}: cannot connect: {text}"));
    }
    let is_reported = error.as_database_error().is_some();
    let (kind, what) = known.unwrap_or(match error {
        _ if is_reported => (ErrorKind::Unavailable, "the server refused the connection"),
        _ if is_tls_error(error) => (ErrorKind::Denied, "the TLS handshake failed"),
        sqlx::Error::Configuration(_) => (ErrorKind::InvalidConfig, "invalid connection settings"),
        _ => (ErrorKind::Unavailable, "cannot connect"),
    });
    let mut text = message(error);
    if is_reported {
        text = without_user(&text, kind == ErrorKind::Denied);
    }
    // A server's message can quote the user's text.
    let text = if is_reported { text } else { explain_tls(text) };
    Error::refused(kind, format!("{server}: {what}: {text}"))
}

/// Adds the remedy to the client's message, if that is about TLS.
fn explain_tls(text: String) -> String {
    if text.ends_with("server does not support TLS") {
        return format!("{text}; enable it there, or remove the settings that require it, such as sslmode and ca");
    }
    match certificate_refusal(&text) {
        Some(refusal) if refusal.ends_with("UnknownIssuer") => {
            format!("{refusal}; ca= must name the CA that issued it")
        }
        Some(refusal) => refusal,
        None => text,
    }
}

/// Hides the user in a server's message, because a mistyped login such as `app;PASSWORD` includes the password.
///
/// The server may cut the name, and does not escape its quotes, so everything up to the last quote goes. In a translated
/// refusal of a login, any quoted text may be the user.
fn without_user(text: &str, is_refused_login: bool) -> String {
    const QUOTES: [char; 6] = ['"', '\'', '«', '»', '„', '“'];
    let after_word = ["user \"", "role \"", "user '", "User '"]
        .iter()
        .filter_map(|word| Some(text.find(word)? + word.len() - 1))
        .min();
    let start = if is_refused_login { after_word.or(text.find(QUOTES)) } else { after_word };
    // MySQL adds the client's host, as in 'app'@'10.0.0.1'.
    let end = text.rfind("'@'").or(text.rfind(QUOTES));
    match (start, end) {
        (Some(start), Some(end)) if start < end => {
            format!("{}***{}", &text[..text.ceil_char_boundary(start + 1)], &text[end..])
        }
        _ => text.to_owned(),
    }
}

/// Returns true if the peer closed a new connection without a message, as HAProxy does while it has no primary.
fn is_closed_by_peer(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Io(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
            // A peer that has agreed to TLS is running, so the TLS library's own message is the better hint.
            !error.to_string().to_ascii_lowercase().contains("tls")
        }
        // After asking PostgreSQL for TLS, sqlx takes the end of the stream for a zero byte.
        sqlx::Error::Protocol(text) => text.contains("SSLRequest: 0x00"),
        _ => false,
    }
}

/// The error of a new connection whose first statements failed with an unlisted `code`. A pooler connects to its
/// server only then, so this may well be an outage, and must not read as an incompatible server.
pub fn connecting_failed(server: &str, code: impl fmt::Display, error: &sqlx::Error) -> Error {
    Error::refused(
        ErrorKind::Unavailable,
        format!("{server}: connecting failed ({code}): {}", without_user(&message(error), false)),
    )
}

/// The server's message about a statement that it rejected. As an error's source, it also identifies that error.
#[derive(Debug)]
struct Rejection(String);

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Rejection {}

fn is_rejection(error: &Error) -> bool {
    std::error::Error::source(error).is_some_and(|source| source.is::<Rejection>())
}

/// The error of a statement that the server or a proxy does not support, as its `code` shows.
pub fn rejected(kind: ErrorKind, server: &str, action: &str, code: impl fmt::Display, error: &sqlx::Error) -> Error {
    let words = message(error);
    let text =
        format!("{server}: {action}: the server or proxy rejected a statement that leasehold needs ({code}): {words}");
    Error::refused(kind, text).with_source(Rejection(words))
}

/// Converts the error of an ordinary statement that `init` has sent. An unsupported statement is final there.
pub fn init_error(error: Error) -> Error {
    if is_rejection(&error) { opening_error(error) } else { error }
}

/// The error of a connection attempt by a store that has logged in before. A refused login is then temporary, as
/// while a password is rotated. The refusal stays as the source, so that the core limits the retries.
///
/// A rejected statement is temporary too. It has worked at this URL, and a holder must outlast a proxy's wrong rule.
pub fn reconnect_error(error: Error) -> Error {
    if is_rejection(&error) {
        return Error::refused(ErrorKind::Unavailable, error.to_string());
    }
    if error.kind() != ErrorKind::Denied {
        return error;
    }
    Error::refused(ErrorKind::Unavailable, error.to_string()).with_source(error)
}

/// Returns true if the TLS handshake failed. sqlx can report that as invalid data.
pub fn is_tls_error(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Tls(_) => true,
        sqlx::Error::Io(error) => error.kind() == std::io::ErrorKind::InvalidData,
        _ => false,
    }
}

/// The error of a statement whose connection broke without a message from the server.
pub fn connection_broke(server: &str, action: &str, error: &sqlx::Error) -> Error {
    let text = format!("{server}: the connection broke while {action}; the outcome is unknown");
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text).with_source(message(error))
}

/// The error of a statement whose connection the server closed with the error `code`.
pub fn connection_closed(server: &str, action: &str, code: impl fmt::Display, error: &sqlx::Error) -> Error {
    let text = format!("{server}: the server closed the connection while {action} ({code}); the outcome is unknown");
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text).with_source(message(error))
}

/// The kind of an error that the dialect does not list. It is temporary, unless its SQLSTATE class blames the
/// statement, its values, or a constraint or trigger.
pub fn unlisted_kind(error: &sqlx::Error) -> ErrorKind {
    const PERMANENT_CLASSES: [&str; 11] = ["21", "22", "23", "2F", "38", "39", "42", "44", "45", "54", "P0"];
    let sqlstate = error.as_database_error().and_then(|reported| reported.code()).unwrap_or_default();
    if PERMANENT_CLASSES.iter().any(|class| sqlstate.starts_with(class)) {
        ErrorKind::Protocol
    } else {
        ErrorKind::Unavailable
    }
}

/// The error of a reply that the statement cannot have produced.
pub fn unexpected_reply(server: &str, action: &str) -> Error {
    Error::unexpected_reply(format!("{server}: {action}: unexpected response"))
}

/// The error of a transaction that a fence does not admit.
pub fn fenced(holder: &Sequencer) -> Error {
    let name = holder.name();
    let token = holder.token().number();
    let text = format!("\"{name}\" is no longer held with token {token}; roll back the transaction");
    Error::new(ErrorKind::Fenced, Effect::None, text)
}

/// Checks that a store's own fence can protect this holder.
///
/// # Errors
///
/// [`InvalidConfig`](ErrorKind::InvalidConfig) during a move: a row lock in one store does not stop the other's grants.
pub fn require_one_store(holder: &Sequencer) -> lock_core::Result<()> {
    if holder.token().in_new_store().is_none() {
        return Ok(());
    }
    Err(Error::invalid_config(format!(
        "\"{}\" is held in the two stores of a move, which one store's fence cannot protect; use enter_fence from \
         fence.sql until the move has ended",
        holder.name()
    )))
}
