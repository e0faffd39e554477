//! One HTTP call and its purpose.

use hyper::Method;
use hyper::body::Bytes;

/// The purpose of a call. Each has a separate limit, so that renewals and releases never wait for requests, nor
/// any of them for blocking queries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    Request,
    Release,
    Heartbeat,
    Wait,
}

pub(crate) struct Call {
    pub(super) kind: CallKind,
    /// What the call does, for error messages.
    pub(super) action: &'static str,
    pub(super) method: Method,
    /// The encoded path and query.
    pub(super) path: String,
    pub(super) body: Bytes,
    /// It may be sent again after its reply was lost.
    pub(super) is_repeatable: bool,
}

impl Call {
    pub(crate) fn get(kind: CallKind, action: &'static str, path: impl Into<String>) -> Call {
        Call { kind, action, method: Method::GET, path: path.into(), body: Bytes::new(), is_repeatable: true }
    }

    /// A read that needs no privilege.
    pub(super) fn ping(kind: CallKind, action: &'static str) -> Call {
        Call::get(kind, action, "/v1/status/leader")
    }

    /// Returns false if an agent answers this call whatever the token is.
    pub(super) fn checks_token(&self) -> bool {
        !self.path.starts_with("/v1/status/")
    }

    pub(super) fn put(kind: CallKind, action: &'static str, path: impl Into<String>, body: Vec<u8>) -> Call {
        Call { method: Method::PUT, body: body.into(), ..Call::get(kind, action, path) }
    }
}
