//! [`classify`]: maps failures of the etcd client to the core's errors.

use std::borrow::Borrow;

use lock_core::kit::{Cause, UNKNOWN_ANSWER, certificate_refusal};
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind};

/// The failure of one attempt at one member, or of a whole call.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// Another member may succeed, or this one a moment later.
    pub(crate) fail_over: bool,
    /// The member was reached.
    pub(crate) reached: bool,
    /// The member sent this error, so the connection works.
    pub(crate) is_reply: bool,
    /// The lease that the call was to use is gone.
    pub(crate) lease_is_gone: bool,
    /// The cluster has reached its quota.
    pub(crate) is_out_of_space: bool,
    /// The login of the call has expired: the call may be repeated with a new one.
    pub(crate) login_expired: bool,
}

impl Failure {
    /// Makes the effect unknown if an earlier attempt may have been applied, or may still be.
    pub(crate) fn in_doubt_if(mut self, in_doubt: bool) -> Failure {
        if in_doubt && !self.error.may_have_taken_effect() {
            self.error =
                Error::new(self.error.kind(), Effect::Unknown, self.error.to_string()).with_causes_of(&self.error);
        }
        self
    }
}

impl From<Error> for Failure {
    /// A failure that no other member can avoid.
    fn from(error: Error) -> Failure {
        Failure {
            error,
            fail_over: false,
            reached: true,
            is_reply: false,
            lease_is_gone: false,
            is_out_of_space: false,
            login_expired: false,
        }
    }
}

impl Borrow<Error> for Failure {
    fn borrow(&self) -> &Error {
        &self.error
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        failure.error
    }
}

/// The etcd errors that need distinct handling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ServerError {
    /// The lease that the call was to use is gone.
    LeaseNotFound,
    LoginExpired,
    /// The member is temporarily unavailable. The call may still have been applied.
    Unavailable(Effect),
    /// The member gave up before it knew the outcome.
    TimedOut,
    /// The member cannot write until an operator frees space.
    OutOfSpace,
    /// The request exceeds the member's size limit.
    TooLarge,
    /// A client-side error: no trusted CA was found.
    NoSystemCas,
    Denied,
}

/// etcd's errors, identified by a substring. The gRPC code is not enough: it is "unknown" for many errors, and a proxy
/// discards it for the others.
const SERVER_ERRORS: [(&str, ServerError); 27] = [
    ("requested lease not found", ServerError::LeaseNotFound),
    // A JWT contains the revision of the auth store, so any change to users or roles invalidates it.
    ("revision of auth store is old", ServerError::LoginExpired),
    ("revision in header is old", ServerError::LoginExpired),
    ("invalid auth token", ServerError::LoginExpired),
    // Rejected before it was proposed.
    ("too many requests", ServerError::Unavailable(Effect::None)),
    ("no leader", ServerError::Unavailable(Effect::None)),
    ("not leader", ServerError::Unavailable(Effect::None)),
    ("raft proposal dropped", ServerError::Unavailable(Effect::None)),
    ("unhealthy cluster", ServerError::Unavailable(Effect::None)),
    ("not supported for learner", ServerError::Unavailable(Effect::None)),
    ("learner can only serve", ServerError::Unavailable(Effect::None)),
    // Only reads wait for the leader's confirmation, so only reads get this error.
    ("leader changed", ServerError::Unavailable(Effect::None)),
    ("server stopped", ServerError::Unavailable(Effect::Unknown)),
    ("raft: stopped", ServerError::Unavailable(Effect::Unknown)),
    ("not primary lessor", ServerError::Unavailable(Effect::Unknown)),
    ("request cancelled", ServerError::Unavailable(Effect::Unknown)),
    ("context canceled", ServerError::Unavailable(Effect::Unknown)),
    // Also "possibly due to previous leader failure", and "waiting for the applied index took too
    // long".
    ("request timed out", ServerError::TimedOut),
    ("deadline exceeded", ServerError::TimedOut),
    ("database space exceeded", ServerError::OutOfSpace),
    ("request is too large", ServerError::TooLarge),
    ("received message larger than max", ServerError::TooLarge),
    ("no native certs found", ServerError::NoSystemCas),
    ("permission denied", ServerError::Denied),
    ("authentication failed", ServerError::Denied),
    ("user name", ServerError::Denied),
    ("password", ServerError::Denied),
];

/// Errors that the same request would get again. They are listed because a proxy discards their gRPC codes.
const INVALID_REQUESTS: [&str; 5] = ["too many operations", "duplicate key", "too large", "mvcc: ", "not provided"];

// gRPC status codes.
const CANCELLED: i32 = 1;
const UNKNOWN: i32 = 2;
const DEADLINE_EXCEEDED: i32 = 4;
const PERMISSION_DENIED: i32 = 7;
const RESOURCE_EXHAUSTED: i32 = 8;
const UNIMPLEMENTED: i32 = 12;
const INTERNAL: i32 = 13;
const UNAVAILABLE: i32 = 14;
const UNAUTHENTICATED: i32 = 16;

/// Classifies a failure of `action` at `member`.
///
/// A member that rejects a certificate without giving the reason counts as unavailable. Treating every unrecognized
/// refusal as final would end waits during a failover.
pub(crate) fn classify(action: &str, member: &str, failure: &etcd_client::Error) -> Failure {
    let (code, causes) = match failure {
        etcd_client::Error::GRpcStatus(status) => (status.code() as i32, causes(status.message(), status)),
        etcd_client::Error::TransportError(error) => (UNAVAILABLE, causes("", error)),
        etcd_client::Error::WatchError(text)
        | etcd_client::Error::LeaseKeepAliveError(text)
        | etcd_client::Error::Internal(text) => (UNAVAILABLE, vec![text.clone()]),
        other => (UNAVAILABLE, vec![other.to_string()]),
    };
    classify_text(action, member, code, &causes)
}

fn classify_text(action: &str, member: &str, code: i32, causes: &[String]) -> Failure {
    let status = Status::new(code, causes);
    let refusal = causes.iter().find_map(|cause| certificate_refusal(cause));
    let (kind, effect, scope) = match refusal {
        // Another member may have other certificates.
        Some(_) => (ErrorKind::Denied, Effect::None, Scope::Member),
        None => status.consequences(),
    };
    let mut reason = refusal.unwrap_or_else(|| message(causes));
    if status.is_unknown() {
        reason = format!("{UNKNOWN_ANSWER}: {reason}");
    }
    let text = format!("{action} failed at etcd member {member}: {reason}{}", status.hint(member));
    Failure {
        error: Error::new(kind, effect, text).with_cause(status.cause()),
        fail_over: scope == Scope::Member,
        reached: kind != ErrorKind::Denied && !status.was_never_sent(),
        is_reply: status.is_reply(),
        lease_is_gone: status.server_error == Some(ServerError::LeaseNotFound),
        is_out_of_space: status.server_error == Some(ServerError::OutOfSpace),
        login_expired: status.is_login_expired(),
    }
}

/// Where a failure applies.
#[derive(PartialEq, Eq)]
enum Scope {
    /// The call fails over to the other members.
    Member,
    /// Another member would not do better.
    Cluster,
}

/// What the client has reported about a failed attempt.
struct Status {
    /// The gRPC status code.
    code: i32,
    /// The messages of the error and of all its causes.
    text: String,
    /// The first of the [`SERVER_ERRORS`] that the text contains.
    server_error: Option<ServerError>,
}

impl Status {
    fn new(code: i32, causes: &[String]) -> Status {
        let text = causes.join(": ");
        let listed = SERVER_ERRORS.iter().find(|(pattern, _)| text.contains(pattern));
        Status { code, server_error: listed.map(|(_, server_error)| *server_error), text }
    }

    /// The first arm that matches decides, so the text outweighs the code.
    fn consequences(&self) -> (ErrorKind, Effect, Scope) {
        match (self.server_error, self.code) {
            (Some(ServerError::Unavailable(effect)), _) => (ErrorKind::Unavailable, effect, Scope::Member),
            (Some(ServerError::TimedOut), _) => (ErrorKind::TimedOut, Effect::Unknown, Scope::Member),
            (Some(ServerError::OutOfSpace), _) => (ErrorKind::Unavailable, Effect::None, Scope::Cluster),
            (Some(ServerError::Denied | ServerError::LoginExpired), _) => {
                (ErrorKind::Denied, Effect::None, Scope::Cluster)
            }
            (Some(ServerError::NoSystemCas), _) => (ErrorKind::InvalidConfig, Effect::None, Scope::Cluster),
            (Some(ServerError::LeaseNotFound | ServerError::TooLarge), _) => {
                (ErrorKind::Protocol, Effect::None, Scope::Cluster)
            }
            (None, UNAUTHENTICATED | PERMISSION_DENIED) => (ErrorKind::Denied, Effect::None, Scope::Cluster),
            // Never sent: nothing listens at the address, or the handshake did not complete.
            (None, UNAVAILABLE) if self.was_never_sent() => (ErrorKind::Unavailable, Effect::None, Scope::Member),
            (None, DEADLINE_EXCEEDED) => (ErrorKind::TimedOut, Effect::Unknown, Scope::Member),
            (None, UNAVAILABLE) if self.text.contains("timed out") => {
                (ErrorKind::TimedOut, Effect::Unknown, Scope::Member)
            }
            (None, UNAVAILABLE | CANCELLED) => (ErrorKind::Unavailable, Effect::Unknown, Scope::Member),
            (None, RESOURCE_EXHAUSTED) => (ErrorKind::Unavailable, Effect::None, Scope::Cluster),
            (None, _) if self.is_unknown() => (ErrorKind::Unavailable, Effect::Unknown, Scope::Cluster),
            (None, _) if self.is_from_server() => (ErrorKind::Protocol, Effect::None, Scope::Cluster),
            // A broken connection is reported with various codes.
            (None, _) => (ErrorKind::Unavailable, Effect::Unknown, Scope::Member),
        }
    }

    /// True if the text has etcd's prefix, which proves that a member sent it.
    fn is_reply(&self) -> bool {
        self.text.contains("etcdserver: ")
    }

    /// Also true for a listed error without that prefix.
    fn is_from_server(&self) -> bool {
        self.is_reply() || self.server_error.is_some()
    }

    fn was_never_sent(&self) -> bool {
        !self.is_from_server() && never_sent(&self.text)
    }

    /// True for a reply that neither its text nor its code explains.
    fn is_unknown(&self) -> bool {
        if !self.is_reply() || self.server_error.is_some() {
            return false;
        }
        let is_invalid_request = INVALID_REQUESTS.iter().any(|pattern| self.text.contains(pattern));
        matches!(self.code, UNKNOWN | INTERNAL) && !is_invalid_request
    }

    fn is_login_expired(&self) -> bool {
        match self.server_error {
            Some(server_error) => server_error == ServerError::LoginExpired,
            None => self.code == UNAUTHENTICATED,
        }
    }

    fn cause(&self) -> Option<Cause> {
        if self.text.contains("user name is empty") {
            Some(Cause::LoginRequired)
        } else if self.is_unknown() {
            Some(Cause::UnknownAnswer)
        } else {
            None
        }
    }

    /// The remedy to append to the message, if one is known.
    fn hint(&self, member: &str) -> &'static str {
        if self.server_error == Some(ServerError::NoSystemCas) {
            return "; set ca to a CA file";
        }
        match self.cause() {
            Some(Cause::LoginRequired) if member.starts_with("https:") => {
                "; etcd requires a login, use etcds://USER:PASSWORD@HOST"
            }
            Some(Cause::LoginRequired) => "; etcd requires a login, use etcd://USER:PASSWORD@HOST",
            _ if self.text.contains("etcdserver: permission denied") => "; the user needs readwrite on the prefix",
            _ if self.code == UNIMPLEMENTED => "; the server or a proxy rejected a call that leasehold needs",
            _ => "",
        }
    }
}

/// True for etcd's reply to a login while its authentication is off.
pub(crate) fn is_authentication_off(failure: &etcd_client::Error) -> bool {
    matches!(failure, etcd_client::Error::GRpcStatus(status) if status.message().contains("authentication is not enabled"))
}

/// The failure for a call that got no reply within `limit`.
pub(crate) fn no_answer(action: &str, member: &str, limit: std::time::Duration) -> Failure {
    let error = Error::no_answer(format_args!("etcd member {member}: {action}"), limit, Effect::Unknown);
    Failure { fail_over: true, ..error.into() }
}

pub(crate) fn unexpected_results() -> Error {
    Error::unexpected_reply("an etcd transaction returned unexpected results")
}

fn never_sent(text: &str) -> bool {
    ["tcp connect error", "dns error", "Connection refused", "tls handshake", "HTTP/2 connect"]
        .iter()
        .any(|pattern| text.contains(pattern))
}

/// The messages of an error and its causes, without duplicates. None of them contains request data.
fn causes(message: &str, error: &(dyn std::error::Error + 'static)) -> Vec<String> {
    let mut causes = if message.is_empty() { Vec::new() } else { vec![message.to_owned()] };
    let mut cause = if message.is_empty() { Some(error) } else { error.source() };
    while let Some(error) = cause {
        let text = error.to_string();
        if !causes.iter().any(|known| known.contains(&text)) {
            causes.push(text);
        }
        cause = error.source();
    }
    causes
}

/// The user-facing message: etcd's own text, or the innermost cause, which is the actionable one.
fn message(causes: &[String]) -> String {
    // The client puts the innermost cause first, so its generic "transport error" may come last.
    let specific = causes.iter().rfind(|cause| *cause != "transport error");
    let Some(last) = specific.or(causes.last()) else { return "no reason given".to_owned() };
    if causes.iter().any(|cause| cause.contains("dns error")) {
        format!("cannot resolve the host name: {last}")
    } else {
        last.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(code: i32, text: &str) -> Failure {
        classify_text("asking", "m", code, &[text.to_owned()])
    }

    #[test]
    fn transient_errors_are_retryable_with_any_code() {
        for (text, effect) in [
            ("etcdserver: too many requests", Effect::None),
            ("etcdserver: no leader", Effect::None),
            ("etcdserver: not leader", Effect::None),
            ("etcdserver: leader changed", Effect::None),
            ("etcdserver: unhealthy cluster", Effect::None),
            ("etcdserver: rpc not supported for learner", Effect::None),
            ("raft proposal dropped", Effect::None),
            ("raft: stopped", Effect::Unknown),
            ("etcdserver: server stopped", Effect::Unknown),
            ("etcdserver: request timed out", Effect::Unknown),
            ("etcdserver: request timed out, possibly due to previous leader failure", Effect::Unknown),
            ("etcdserver: request timed out, waiting for the applied index took too long", Effect::Unknown),
            ("context deadline exceeded", Effect::Unknown),
        ] {
            for code in [UNKNOWN, UNAVAILABLE, RESOURCE_EXHAUSTED, DEADLINE_EXCEEDED] {
                let failure = classified(code, text);
                assert!(failure.error.is_retryable() && failure.fail_over && failure.reached, "{text} under {code}");
                assert_eq!(failure.error.may_have_taken_effect(), effect == Effect::Unknown, "{text} under {code}");
            }
        }
    }

    #[test]
    fn missing_login_error_shows_the_url_syntax() {
        let error = classified(UNKNOWN, "etcdserver: user name is empty").error;
        assert_eq!(error.kind(), ErrorKind::Denied);
        assert!(error.to_string().ends_with("etcd requires a login, use etcd://USER:PASSWORD@HOST"), "{error}");
    }

    #[test]
    fn missing_login_error_keeps_tls() {
        let causes = ["etcdserver: user name is empty".to_owned()];
        let error = classify_text("asking", "https://m:2379", UNKNOWN, &causes).error;
        assert!(error.to_string().ends_with("use etcds://USER:PASSWORD@HOST"), "{error}");
    }

    #[test]
    fn unimplemented_call_is_reported_as_rejected() {
        let error = classified(UNIMPLEMENTED, "unknown service").error;
        assert!(error.to_string().contains("unknown service; the server or a proxy rejected"), "{error}");
        // A proxy without a route gives the same code.
        assert!(error.is_retryable());
    }

    #[test]
    fn expired_login_is_distinguished_from_a_wrong_one() {
        for text in ["etcdserver: revision of auth store is old", "auth: revision in header is old"] {
            assert!(classified(UNKNOWN, text).login_expired, "{text}");
        }
        assert!(classified(UNAUTHENTICATED, "etcdserver: invalid auth token").login_expired);
        for text in [
            "etcdserver: authentication failed, invalid user ID or password",
            "etcdserver: permission denied",
            "etcdserver: user name is empty",
        ] {
            let failure = classified(UNKNOWN, text);
            assert!(!failure.login_expired && !failure.fail_over, "{text}");
            assert_eq!(failure.error.kind(), ErrorKind::Denied, "{text}");
        }
    }

    #[test]
    fn oversized_request_is_not_retried() {
        for (code, text) in [
            (3, "etcdserver: request is too large"),
            (RESOURCE_EXHAUSTED, "grpc: received message larger than max (2097400 vs. 2097152)"),
        ] {
            let failure = classified(code, text);
            assert!(!failure.error.is_retryable() && !failure.fail_over && !failure.error.may_have_taken_effect());
        }
    }

    #[test]
    fn unknown_server_error_is_temporary_unless_the_request_is_invalid() {
        assert!(classified(UNKNOWN, "etcdserver: something new").error.is_retryable());
        assert!(!classified(UNKNOWN, "etcdserver: too many operations in txn request").error.is_retryable());
    }

    #[test]
    fn transport_error_reports_its_cause() {
        assert_eq!(message(&["tls handshake eof".to_owned(), "transport error".to_owned()]), "tls handshake eof");
    }

    #[test]
    fn missing_lease_is_recognized_with_any_code() {
        assert!(classified(UNKNOWN, "etcdserver: requested lease not found").lease_is_gone);
    }
}
