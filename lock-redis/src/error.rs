//! Classification of the client crate's errors: their kind, and whether anything was done.

use std::error::Error as _;
use std::fmt::Display;
use std::sync::Arc;

use lock_core::kit::certificate_refusal;
use lock_core::{Effect, Error, ErrorKind};
use redis::RedisError;

/// The failure of a call.
pub(crate) enum CallError {
    /// From the server or the connection.
    Redis(RedisError),
    /// An error of the contract already.
    Converted(Error),
}

impl From<Error> for CallError {
    fn from(error: Error) -> CallError {
        CallError::Converted(error)
    }
}

impl CallError {
    /// The server's error code; empty for any other failure.
    pub(crate) fn code(&self) -> &str {
        match self {
            CallError::Redis(error) => code(error),
            CallError::Converted(_) => "",
        }
    }

    /// The host and port in a `MOVED` or `ASK` reply.
    pub(crate) fn redirection(&self) -> Option<(&str, u16)> {
        let CallError::Redis(error) = self else { return None };
        let (host, port) = error.redirect_node()?.0.rsplit_once(':')?;
        Some((host, port.parse().ok()?))
    }
}

/// The error code, which is the first word of the server's error; empty if it has none.
fn code(error: &RedisError) -> &str {
    error.code().unwrap_or_default()
}

/// The server's own words in an error. They end at the first quotation, which may repeat a name or a login.
fn own_words(error: &RedisError) -> &str {
    error.detail().and_then(|detail| detail.split(['\'', '`', '"']).next()).unwrap_or_default()
}

/// The report of a script's failure on a server before 7.0, which has the cause inside it.
fn old_script_failure(error: &RedisError) -> Option<&str> {
    own_words(error).strip_prefix("Error running script")
}

/// Error codes of a server that did nothing and may do it later.
const RETRYABLE_CODES: [&str; 10] = [
    "LOADING",
    "BUSY",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "TRYAGAIN",
    "READONLY",
    "OOM",
    "MISCONF",
    "NOREPLICAS",
    "UNBLOCKED",
];
/// Phrases of an overloaded server or proxy, whatever the error code.
const OVERLOAD_PHRASES: [&str; 7] =
    ["max number of clients", "too many", "too busy", "overload", "try again", "not ready", "max clients"];

/// The code of [`RETRYABLE_CODES`] in an error. Servers before 7.0 have it after a dash, within the
/// sentence that reports the failure of a script.
fn retryable_code(error: &RedisError) -> Option<&'static str> {
    let known = |word: &str| RETRYABLE_CODES.into_iter().find(|known| *known == word);
    let embedded = || old_script_failure(error)?.split_whitespace().find_map(|word| known(word.strip_prefix('-')?));
    known(code(error)).or_else(embedded)
}

/// True if the server, or a proxy before it, reports that it is overloaded.
fn is_overloaded(error: &RedisError) -> bool {
    let detail = own_words(error).to_ascii_lowercase();
    OVERLOAD_PHRASES.iter().any(|words| detail.contains(words))
}

/// True if the connection is of no more use: it broke, or its server may not write.
pub(crate) fn ends_connection(error: &RedisError) -> bool {
    code(error).is_empty() || matches!(retryable_code(error), Some("READONLY" | "MASTERDOWN" | "LOADING"))
}

/// `READONLY`: the server has become a replica, and nothing was written.
pub(crate) fn is_read_only(error: &RedisError) -> bool {
    retryable_code(error) == Some("READONLY")
}

/// True if the server is no cluster node.
pub(crate) fn is_cluster_disabled(error: &RedisError) -> bool {
    own_words(error).contains("cluster support disabled")
}

const NOT_NOW: &str = "the server is temporarily unavailable";
const DENIED: &str = "permission denied; grant the user the keys and channels of the prefix (by default ~lock:* &lock:*) \
    and the commands that `ACL LOG` shows as refused";

/// True if a script did what its user may not. There is no error code for it, and the wording changed
/// in 7.0 and in 7.2.
fn is_denied_in_script(error: &RedisError) -> bool {
    const BEFORE_7_2: &str = "The user executing the script can";
    [BEFORE_7_2, "ACL failure in script"].iter().any(|start| own_words(error).starts_with(start))
        || old_script_failure(error).is_some_and(|report| report.contains(BEFORE_7_2))
}

/// The error of a call. A refusal with an error code means that nothing was done; without a code
/// the connection broke, and the outcome is unknown.
pub(crate) fn classify(server: &str, action: &str, error: RedisError) -> Error {
    let (kind, what) = match code(&error) {
        "" => {
            let text = format!("{server}: the connection broke while {action}; the outcome is unknown");
            return Error::new(ErrorKind::Unavailable, Effect::Unknown, text).with_source(error);
        }
        _ if is_denied_in_script(&error) => (ErrorKind::Denied, DENIED),
        "NOPERM" | "NOAUTH" | "WRONGPASS" => (ErrorKind::Denied, DENIED),
        "MOVED" | "ASK" => (ErrorKind::Unavailable, NOT_NOW),
        _ => match retryable_code(&error) {
            Some("READONLY") => (ErrorKind::Unavailable, "the server is now a read-only replica"),
            Some("OOM") => (ErrorKind::Unavailable, "the server is out of memory"),
            Some("MISCONF") => (ErrorKind::Unavailable, "the server cannot write to its disk"),
            Some("NOREPLICAS") => (ErrorKind::Unavailable, "the server has too few replicas to accept writes"),
            Some("TRYAGAIN") => {
                (ErrorKind::Unavailable, "the slot is migrating to another node; retry when the migration finishes")
            }
            Some(_) => (ErrorKind::Unavailable, NOT_NOW),
            // A proxy may say the first after the server has done it. A migrating slot stops a script halfway.
            None if is_overloaded(&error) || own_words(&error).contains("access a non local key") => {
                let text = format!("{server}: {action}: {NOT_NOW}; the outcome is unknown");
                return Error::new(ErrorKind::Unavailable, Effect::Unknown, text).with_source(error);
            }
            None => (ErrorKind::Protocol, "unexpected response"),
        },
    };
    Error::refused(kind, format!("{server}: {action}: {what}")).with_source(error)
}

/// The error of connecting. Only the error code is shown of the server's text, since old servers
/// repeat the words of a login that they do not know.
///
/// An error is final only if it is known to need an operator. A plain `ERR` can be anything, such
/// as no connection left.
pub(crate) fn classify_connect(server: &str, error: &RedisError) -> Error {
    const LOGIN: &str = "invalid user name or password";
    let says = |words: &str| own_words(error).contains(words);
    let is_login = error.kind() == redis::ErrorKind::AuthenticationFailed;
    let (kind, what) = match code(error) {
        "NOAUTH" => (
            ErrorKind::Denied,
            "the server requires a password; use redis://:PASSWORD@HOST or redis://USER:PASSWORD@HOST, or set \
             REDISCLI_AUTH"
                .to_owned(),
        ),
        "WRONGPASS" | "NOPERM" => (ErrorKind::Denied, LOGIN.to_owned()),
        _ if is_login => (ErrorKind::Denied, LOGIN.to_owned()),
        "ERR" if says("AUTH") || says("invalid password") => (ErrorKind::Denied, LOGIN.to_owned()),
        "ERR" if says("DB index") => (ErrorKind::InvalidConfig, "the database does not exist".to_owned()),
        "NOPROTO" => (ErrorKind::InvalidConfig, TOO_OLD.to_owned()),
        "ERR" if says("unknown command") => (ErrorKind::InvalidConfig, TOO_OLD.to_owned()),
        "" if error.kind() == redis::ErrorKind::RESP3NotSupported => (ErrorKind::InvalidConfig, TOO_OLD.to_owned()),
        "ERR" if says("max number of clients") => (ErrorKind::Unavailable, lock_core::internal::SERVER_FULL.to_owned()),
        _ if retryable_code(error).is_some() => (ErrorKind::Unavailable, "the server is not ready".to_owned()),
        "" => match tls_failure(error) {
            Some(what) => (ErrorKind::Denied, what),
            None if error.kind() == redis::ErrorKind::InvalidClientConfig => (
                ErrorKind::InvalidConfig,
                "invalid TLS settings or address; check the host name, ca, certificate and key".to_owned(),
            ),
            None if error.is_connection_dropped() && !error.is_connection_refusal() => {
                let text = format!("the server closed the connection: {error}; if it requires TLS, use rediss:");
                (ErrorKind::Unavailable, text)
            }
            None => (ErrorKind::Unavailable, format!("cannot connect: {error}")),
        },
        other => (ErrorKind::Unavailable, format!("the server responded with {other}")),
    };
    Error::refused(kind, format!("{server}: {what}"))
}

const TOO_OLD: &str = "Redis 6 or later is required";

/// True if the server refused the user name or password.
pub(crate) fn is_wrong_password(error: &RedisError) -> bool {
    code(error) == "WRONGPASS" || error.kind() == redis::ErrorKind::AuthenticationFailed
}

/// The cause of a failed TLS handshake; `None` for another failure.
pub(crate) fn tls_cause(error: &RedisError) -> Option<&rustls::Error> {
    // The client wraps the cause in a shared pointer.
    let cause = error.source()?.downcast_ref::<Arc<dyn std::error::Error + Send + Sync>>()?;
    let io_cause = cause.downcast_ref::<std::io::Error>().and_then(|error| error.get_ref());
    io_cause.and_then(|error| error.downcast_ref()).or_else(|| cause.downcast_ref())
}

/// The reason for which a TLS handshake failed, and on which side; `None` for another failure.
fn tls_failure(error: &RedisError) -> Option<String> {
    let tls = tls_cause(error)?;
    Some(match tls {
        rustls::Error::InvalidCertificate(_) => {
            certificate_refusal(&tls.to_string()).unwrap_or_else(|| tls.to_string())
        }
        rustls::Error::AlertReceived(why) => {
            format!("the server rejected the client certificate or TLS settings: {why:?}")
        }
        rustls::Error::InvalidMessage(_) => "the server did not respond with TLS".to_owned(),
        other => format!("the TLS handshake failed: {other}"),
    })
}

/// The error for a reply that no script gives.
pub(crate) fn unexpected_reply(server: impl Display, action: &str) -> Error {
    Error::unexpected_reply(format!("{server}: {action}: unexpected response"))
}

#[cfg(test)]
mod tests {
    use redis::Value;

    use super::*;

    /// The client's error for a server's error reply.
    fn server_error(words: &str) -> RedisError {
        redis::parse_redis_value(format!("-{words}\r\n").as_bytes()).and_then(Value::extract_error).unwrap_err()
    }

    #[test]
    fn what_a_server_cannot_do_now_is_asked_again() {
        for words in [
            "OOM command not allowed when used memory > 'maxmemory'. script: 0, on @user_script:20.",
            "ERR Error running script (call to f_0): @user_script:20: @user_script: 20: -OOM command not allowed",
            "ERR Error running script (call to f_0): @user_script:20: @user_script: 20: -READONLY You can't write",
            "LOADING Redis is loading the dataset in memory",
            "BUSY Redis is busy running a script.",
            "MASTERDOWN Link with MASTER is down",
            "CLUSTERDOWN The cluster is down",
            "TRYAGAIN Multiple keys request during rehashing of slot",
            "MISCONF Redis is configured to save RDB snapshots",
            "NOREPLICAS Not enough good replicas to write.",
        ] {
            let error = classify("redis", "asking", server_error(words));
            assert!(error.is_retryable() && !error.may_have_taken_effect(), "{words}: {error:?}");
        }
        for words in ["ERR max number of clients reached", "ERR too many requests", "PROXY overloaded, try again"] {
            let error = classify("redis", "asking", server_error(words));
            assert!(error.is_retryable() && error.may_have_taken_effect(), "{words}: {error:?}");
        }
        for words in ["ERR increment or decrement would overflow", "ERR wrong number of arguments", "WRONGTYPE x"] {
            let error = classify("redis", "asking", server_error(words));
            assert!(!error.is_retryable() && !error.may_have_taken_effect(), "{words}: {error:?}");
        }
    }

    #[test]
    fn only_what_needs_a_hand_is_final_while_connecting() {
        for (words, kind) in [
            ("ERR max number of clients reached", ErrorKind::Unavailable),
            ("ERR max number of clients + cluster connections reached", ErrorKind::Unavailable),
            ("ERR something that nobody has thought of", ErrorKind::Unavailable),
            ("LOADING Redis is loading the dataset in memory", ErrorKind::Unavailable),
            ("BUSY Redis is busy running a script.", ErrorKind::Unavailable),
            ("ERR DB index is out of range", ErrorKind::InvalidConfig),
            ("NOPROTO unsupported protocol version", ErrorKind::InvalidConfig),
            ("ERR unknown command 'HELLO', with args beginning with: '3'", ErrorKind::InvalidConfig),
            ("ERR AUTH <password> called without any password configured", ErrorKind::Denied),
            ("WRONGPASS invalid username-password pair", ErrorKind::Denied),
            ("NOAUTH HELLO must be called with the client already authenticated", ErrorKind::Denied),
        ] {
            let error = classify_connect("redis", &server_error(words));
            assert_eq!(error.kind(), kind, "{words}: {error}");
            assert!(!error.may_have_taken_effect(), "{words}");
        }
    }

    #[test]
    fn words_of_a_name_or_a_login_are_not_read_as_the_servers() {
        for name in ["too many", "x -READONLY x", "x -OOM x", "cluster support disabled"] {
            let error = server_error(&format!("ERR unknown command 'EVALSHA', with args beginning with: '{name}'"));
            assert!(!ends_connection(&error) && !is_cluster_disabled(&error), "{name}");
            assert_eq!(classify("redis", "asking", error).kind(), ErrorKind::Protocol, "{name}");
        }
        assert!(!ends_connection(&server_error("ERR ACL failure in script: User -READONLY has no permissions")));
        let old = server_error("ERR unknown command `HELLO`, with args beginning with: `3`, `AUTH`, `DB index`");
        assert!(classify_connect("redis", &old).to_string().contains(TOO_OLD));
    }

    #[test]
    fn a_server_that_is_not_there_is_not_said_to_want_tls() {
        let text = |kind: std::io::ErrorKind| classify_connect("redis", &std::io::Error::from(kind).into()).to_string();
        assert_eq!(text(std::io::ErrorKind::ConnectionRefused), "redis: cannot connect: connection refused");
        assert!(text(std::io::ErrorKind::ConnectionReset).contains("if it requires TLS, use rediss:"));
    }

    #[test]
    fn who_is_no_more_a_master_is_left() {
        for words in ["READONLY You can't write", "MASTERDOWN x", "LOADING x", "ERR Error running script: -READONLY x"]
        {
            assert!(ends_connection(&server_error(words)), "{words}");
        }
        assert!(!ends_connection(&server_error("OOM x")));
    }
}
