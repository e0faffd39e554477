//! Classification of failed calls.

use std::borrow::Borrow;
use std::error::Error as StdError;

use hyper::body::Bytes;
use hyper::{Response, StatusCode};
use lock_core::kit::{Cause, SERVER_FULL, UNKNOWN_ANSWER, certificate_refusal, with_unknown_effect};
use lock_core::{Effect, Error, ErrorKind};

use crate::layout::kv::TxnError;
use crate::layout::ttl::shortest_in;

/// The failure of one call to one agent.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// Another agent may succeed, or this one a moment later.
    pub(crate) fail_over: bool,
}

impl Failure {
    /// A failure that no other agent can avoid.
    pub(crate) fn permanent(error: Error) -> Failure {
        Failure { error, fail_over: false }
    }

    /// True for a transport failure in which a new connection ended or timed out before anything was sent.
    pub(crate) fn is_refused_connection(&self) -> bool {
        self.fail_over && self.error.is_retryable() && !self.error.may_have_taken_effect()
    }
}

impl Borrow<Error> for Failure {
    fn borrow(&self) -> &Error {
        &self.error
    }
}

/// Consul's error text for a session whose node is not in the catalog.
const MISSING_NODE: &str = "Missing node registration";
/// Consul's error text for a TTL outside its range.
const INVALID_TTL: &str = "Invalid Session TTL";
/// Consul's error text for a token that it does not know.
pub(crate) const UNKNOWN_TOKEN: &str = "ACL not found";
/// A client agent opens no session in another datacenter, but a server does.
const NEEDS_SERVER: &str = "cross datacenter lock";
/// The leader's rate limit, which applies through every agent.
const LEADER_RATE_LIMIT: &str = "rate limit exceeded for operation that can only be performed by the leader";

/// Consul's errors, identified by a substring because nearly all have the status 500.
const SERVER_ERRORS: [(&str, ErrorKind, Effect); 15] = [
    ("Permission denied", ErrorKind::Denied, Effect::None),
    (UNKNOWN_TOKEN, ErrorKind::Denied, Effect::None),
    ("ACL support disabled", ErrorKind::Denied, Effect::None),
    (INVALID_TTL, ErrorKind::InvalidConfig, Effect::None),
    (NEEDS_SERVER, ErrorKind::InvalidConfig, Effect::None),
    ("invalid key name", ErrorKind::InvalidConfig, Effect::None),
    ("must not begin with", ErrorKind::InvalidConfig, Effect::None),
    (MISSING_NODE, ErrorKind::Unavailable, Effect::None),
    (LEADER_RATE_LIMIT, ErrorKind::Unavailable, Effect::None),
    ("No path to datacenter", ErrorKind::Unavailable, Effect::None),
    ("No cluster leader", ErrorKind::Unavailable, Effect::None),
    ("not ready to serve consistent reads", ErrorKind::Unavailable, Effect::None),
    ("node is not the leader", ErrorKind::Unavailable, Effect::None),
    ("leadership lost", ErrorKind::Unavailable, Effect::Unknown),
    ("timed out", ErrorKind::TimedOut, Effect::Unknown),
];

/// True for the reply with which an agent closes a connection beyond its limit.
pub(crate) fn is_full(reply: &Response<Bytes>) -> bool {
    reply.status() == StatusCode::TOO_MANY_REQUESTS
        && String::from_utf8_lossy(reply.body()).contains("too many concurrent connections")
}

/// Returns the failure that this reply reports, if any.
pub(crate) fn classify_reply(action: &str, agent: &str, reply: &Response<Bytes>) -> Option<Failure> {
    let status = reply.status();
    if status.is_success() || status == StatusCode::NOT_FOUND || status == StatusCode::CONFLICT {
        return None;
    }
    let body = String::from_utf8_lossy(reply.body());
    let message = if is_full(reply) {
        &format!("{SERVER_FULL}; raise limits.http_max_conns_per_client")
    } else {
        body.trim().lines().next().unwrap_or_default()
    };
    let unquoted = without_quoted(&body);
    let known = SERVER_ERRORS.iter().find(|(pattern, ..)| unquoted.contains(pattern));
    let (kind, effect) = match (known, status) {
        (Some((_, kind, effect)), _) => (*kind, *effect),
        (None, StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED) => (ErrorKind::Denied, Effect::None),
        (None, StatusCode::TOO_MANY_REQUESTS) => (ErrorKind::Unavailable, Effect::None),
        (None, status) if status.is_client_error() || status.is_redirection() => (ErrorKind::Protocol, Effect::None),
        (None, _) => (ErrorKind::Unavailable, Effect::Unknown),
    };
    let fail_over = match known {
        Some((NEEDS_SERVER, ..)) => true,
        Some((LEADER_RATE_LIMIT, ..)) => false,
        _ => matches!(kind, ErrorKind::Unavailable | ErrorKind::TimedOut),
    };
    // Consul reports its own passing failures with these codes. Others come from a proxy, and may last.
    let is_passing = matches!(status, StatusCode::INTERNAL_SERVER_ERROR | StatusCode::TOO_MANY_REQUESTS);
    let is_unknown = known.is_none() && kind != ErrorKind::Denied && !is_passing;
    let message = if is_unknown { &format!("{UNKNOWN_ANSWER}: {message}") } else { message };
    let text = format!("{action} failed at Consul agent {agent}: {message} ({})", status.as_u16());
    let cause = match known {
        Some((UNKNOWN_TOKEN, ..)) => Some(Cause::UnknownToken),
        Some((MISSING_NODE, ..)) => Some(Cause::MissingNode),
        Some((INVALID_TTL, ..)) => Some(Cause::InvalidTtl { shortest: shortest_in(&body) }),
        _ if is_full(reply) => Some(Cause::ServerFull),
        _ if is_unknown => Some(Cause::UnknownAnswer),
        _ => None,
    };
    Some(Failure { error: Error::new(kind, effect, text).with_cause(cause), fail_over })
}

/// Makes an unknown answer temporary, for a handle that has worked. It probably comes from a proxy.
///
/// A rejection of a request's size or content stays final, because batches are split on it. Renewals and releases send
/// nothing that the agent has not accepted before, so only their size counts.
pub(crate) fn after_success(failure: Failure, status: StatusCode, is_for_holder: bool) -> Failure {
    let is_rejected = match status {
        StatusCode::PAYLOAD_TOO_LARGE | StatusCode::URI_TOO_LONG => true,
        StatusCode::BAD_REQUEST => !is_for_holder,
        _ => false,
    };
    if is_rejected || failure.error.kind() != ErrorKind::Protocol {
        return failure;
    }
    let error = Error::refused(ErrorKind::Unavailable, failure.error.to_string()).with_causes_of(&failure.error);
    Failure { error, fail_over: true }
}

/// Removes the quoted part of an error. Consul quotes keys, which can contain any text.
pub(crate) fn without_quoted(text: &str) -> String {
    match text.split_once('"') {
        Some((before, rest)) => format!("{before}{}", rest.rsplit_once('"').map_or("", |(_, after)| after)),
        None => text.to_owned(),
    }
}

/// True if the agent rejected a request for its size or content, so that a part of it may succeed.
pub(crate) fn is_rejection(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Protocol | ErrorKind::InvalidConfig) && !error.may_have_taken_effect()
}

/// Marks an error as having an unknown effect if an earlier step or attempt may have been applied.
pub(crate) fn with_effect(error: Error, is_unknown: bool) -> Error {
    if is_unknown && !error.may_have_taken_effect() { with_unknown_effect(error) } else { error }
}

/// The error for a read from which Consul left keys out.
pub(crate) fn unreadable() -> Error {
    let text = "Consul denied reading the lock keys; use an ACL token with key:read and key:write";
    Error::refused(ErrorKind::Denied, text)
}

/// The error for a transaction that should have been applied.
pub(crate) fn refused(action: &str, errors: &[TxnError]) -> Error {
    let what = errors.first().map_or("no reason given", |error| &error.what);
    Error::new(ErrorKind::Protocol, Effect::None, format!("Consul rejected {action}: {what}"))
}

pub(crate) fn not_a_lock(key: &str) -> Error {
    Error::invalid_config(format!("the Consul key {key} is in use for something other than a lock"))
}

/// Classifies a connection failure. A certificate is rejected before any request is read.
///
/// An agent that rejects a certificate without giving the reason counts as unavailable. Treating every unrecognized
/// refusal as final would end waits during a failover.
pub(crate) fn classify_transport(action: &str, agent: &str, why: &(dyn StdError + 'static), effect: Effect) -> Failure {
    // The innermost cause is the most actionable one.
    let mut cause = why;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    let why = cause.to_string();
    let (kind, effect, why) = match certificate_refusal(&why) {
        Some(refusal) => (ErrorKind::Denied, Effect::None, refusal),
        None => (ErrorKind::Unavailable, effect, why),
    };
    let text = format!("{action} failed at Consul agent {agent}: {why}");
    Failure { error: Error::new(kind, effect, text), fail_over: true }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(status: u16, body: &str) -> Option<Failure> {
        let reply = Response::builder().status(status).body(Bytes::from(body.to_owned())).unwrap();
        classify_reply("asking", "a:1", &reply)
    }

    #[test]
    fn rejected_client_certificate_is_denied() {
        let alert = std::io::Error::other("received fatal alert: UnknownCA");
        assert_eq!(classify_transport("asking", "a:1", &alert, Effect::Unknown).error.kind(), ErrorKind::Denied);
    }

    #[test]
    fn replies_are_classified_by_status_and_text() {
        for status in [200, 404, 409] {
            assert!(classified(status, "").is_none(), "{status}");
        }
        for (status, body, kind, unknown) in [
            (403, "Permission denied: token with AccessorID 'x' lacks permission", ErrorKind::Denied, false),
            (500, "rpc error making call: Permission denied", ErrorKind::Denied, false),
            (500, "No cluster leader", ErrorKind::Unavailable, false),
            (500, "rpc error making call: EOF", ErrorKind::Unavailable, true),
            (500, "raft apply failed: leadership lost while committing log", ErrorKind::Unavailable, true),
            (429, "Your IP is issuing too many concurrent connections", ErrorKind::Unavailable, false),
            (413, r#"Value for key "timed out" is too large (9 > 8 bytes)"#, ErrorKind::Protocol, false),
            (503, "no healthy upstream", ErrorKind::Unavailable, true),
            (400, "Invalid query parameter", ErrorKind::Protocol, false),
        ] {
            let failure = classified(status, body).expect(body);
            assert_eq!((failure.error.kind(), failure.error.may_have_taken_effect()), (kind, unknown), "{body}");
            assert_eq!(failure.fail_over, failure.error.is_retryable(), "{body}");
        }
    }
}
