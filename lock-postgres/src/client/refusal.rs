//! Adds to a refused connection the causes that only the client knows, such as a file that it has ignored.
//!
//! A warning would not do: the command hides it without a terminal, and a program may have no log.

use lock_core::{Error, ErrorKind};
use lock_sql::is_tls_error;

use crate::config::PostgresConfig;
use crate::error;

/// The error of a failed attempt to connect to this host. `server` names it in the message.
pub(super) fn explain(config: &PostgresConfig, server: &str, host: &str, port: u16, failure: &sqlx::Error) -> Error {
    let password = config.password_for(host, port);
    if matches!(password, Ok(None)) && error::sqlstate(failure).as_deref() == Some("28P01") {
        // The user is not quoted, because a mistyped login such as `app;PASSWORD` includes the password.
        let text = "no password is given; set it in the URL, PGPASSWORD or a matching line of ~/.pgpass";
        return Error::refused(ErrorKind::Denied, format!("{server}: {text}"));
    }

    let mut causes = Vec::new();
    if error::may_refuse_login(failure) {
        if let Err(why) = password {
            causes.push(format!("the password file (passfile, PGPASSFILE or .pgpass) was ignored: {why}"));
        }
        if let Some(why) = &config.default_certificate_error {
            causes.push(format!("the client certificate postgresql.crt was ignored: {why}"));
        }
    }
    let wants_binding = config.libpq.get("channel_binding").is_some_and(|value| value.eq_ignore_ascii_case("require"));
    if wants_binding && is_tls_error(failure) {
        causes.push("channel_binding=require is not supported, so the server is verified instead".to_owned());
    }

    let error = error::classify_connect(server, failure);
    if causes.is_empty() {
        return error;
    }
    error.reworded(format!("{error}; {}", causes.join("; ")))
}
