//! The requests to Consul that the store is made of.

use std::time::Duration;

use hyper::body::Bytes;
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use lock_core::{Effect, Error, ErrorKind, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::client::{Call, CallKind, Client, encode};
use crate::error::{is_rejection, without_quoted};
use crate::layout::kv::{KvOp, Pair};
use crate::layout::record::with_lasting_hold;

/// The outcome of a transaction.
#[derive(Debug)]
pub(crate) enum TxnOutcome {
    /// Every operation was applied; the entries that they read or wrote.
    Applied(Vec<Pair>),
    /// Nothing was changed.
    Refused(Vec<TxnError>),
}

/// The reason why an operation of a transaction could not be applied.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct TxnError {
    /// Position of the operation.
    pub(crate) op_index: usize,
    /// Consul's text.
    pub(crate) what: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TxnReply {
    results: Option<Vec<TxnResult>>,
    errors: Option<Vec<TxnError>>,
}

#[derive(Deserialize)]
struct TxnResult {
    #[serde(rename = "KV")]
    kv: Option<Pair>,
}

#[derive(Serialize)]
struct TxnRequest<'a> {
    #[serde(rename = "KV")]
    kv: &'a KvOp,
}

/// A session, as it is created.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NewSession {
    pub(crate) name: String,
    /// `None` for the agent's node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<&'static str>,
    #[serde(rename = "TTL")]
    ttl: String,
    lock_delay: String,
    /// Keys are deleted with the session, so that nothing is left of a crashed holder.
    behavior: &'static str,
    /// No health check may end the session: only its TTL tells how long a holder may believe.
    node_checks: [&'static str; 0],
}

/// A session, as Consul knows it.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct SessionInfo {
    #[serde(rename = "ID", default)]
    pub(crate) id: String,
    #[serde(default)]
    pub(crate) name: String,
    /// A text of Go, such as `30s` or `1m0s`.
    #[serde(rename = "TTL", default)]
    pub(crate) ttl: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SessionId {
    #[serde(rename = "ID")]
    id: String,
}

impl NewSession {
    pub(crate) fn new(name: String, node: Option<&'static str>, ttl: Duration, lock_delay: Duration) -> NewSession {
        let (ttl, lock_delay) = (format!("{}ms", ttl.as_millis()), format!("{}ms", lock_delay.as_millis()));
        NewSession { name, node, ttl, lock_delay, behavior: "delete", node_checks: [] }
    }

    /// Leaves the session's keys in place when it ends.
    pub(crate) fn keeping_keys(mut self) -> NewSession {
        self.behavior = "release";
        self
    }

    /// This session with a TTL in Go's words.
    pub(crate) fn with_ttl(mut self, ttl: &str) -> NewSession {
        ttl.clone_into(&mut self.ttl);
        self
    }
}

impl Client {
    /// Applies all operations in one step, or none. `is_repeatable` says that a second application
    /// does no harm.
    pub(crate) async fn transact(
        &self,
        kind: CallKind,
        action: &'static str,
        ops: &[KvOp],
        is_repeatable: bool,
    ) -> Result<TxnOutcome> {
        let body = serde_json::to_vec(&ops.iter().map(|kv| TxnRequest { kv }).collect::<Vec<_>>());
        let body = Bytes::from(body.expect("BUG: text and numbers are JSON"));
        // A read decides something: only the leader may answer it, after a majority has confirmed it.
        let is_read = ops.iter().all(KvOp::is_read);
        let path = if is_read { "/v1/txn?consistent" } else { "/v1/txn" }.to_owned();
        let call = Call { kind, action, method: Method::PUT, path, body, is_repeatable: is_repeatable || is_read };
        let reply = self.call(&call).await?;
        let reply: TxnReply = parse(action, reply.body())?;
        match reply.errors.filter(|errors| !errors.is_empty()) {
            Some(errors) => match errors.iter().find_map(|error| denied(action, &error.what)) {
                Some(denied) => Err(self.explain_denial(denied)),
                None => Ok(TxnOutcome::Refused(errors)),
            },
            None => {
                Ok(TxnOutcome::Applied(reply.results.into_iter().flatten().filter_map(|result| result.kv).collect()))
            }
        }
    }

    /// Reads these keys as they are now, in this order; those that do not exist have the index 0.
    ///
    /// It is for as many keys as a transaction takes.
    pub(crate) async fn read(&self, kind: CallKind, keys: &[String]) -> Result<Vec<Pair>> {
        let pairs = self.read_permitted(kind, keys).await?;
        if pairs.len() == keys.len() { Ok(pairs) } else { Err(self.explain_denial(unreadable())) }
    }

    /// Like [`read`](Client::read), without the keys that the token may not read or the agent rejects. The
    /// rejection of the first key is an error.
    pub(crate) async fn read_permitted(&self, kind: CallKind, keys: &[String]) -> Result<Vec<Pair>> {
        let (mut pairs, mut parts) = (Vec::new(), vec![keys]);
        while let Some(part) = parts.pop() {
            let ops: Vec<_> = part.iter().map(|key| KvOp::get(key)).collect();
            match self.read_ops(kind, "reading keys", &ops).await {
                Ok(read) => pairs.extend(read.into_iter().map(with_lasting_hold)),
                // The request is too large for this agent, or has a key that it does not accept.
                Err(error) if is_rejection(&error) && part.len() > 1 => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                Err(error) if is_rejection(&error) && !pairs.is_empty() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(pairs)
    }

    async fn read_ops(&self, kind: CallKind, action: &'static str, ops: &[KvOp]) -> Result<Vec<Pair>> {
        match self.transact(kind, action, ops, true).await? {
            TxnOutcome::Applied(pairs) => Ok(pairs),
            TxnOutcome::Refused(errors) => Err(refused(action, &errors)),
        }
    }

    /// Reads one key as it is now.
    pub(crate) async fn read_key(&self, kind: CallKind, key: &str) -> Result<Pair> {
        let read = self.read(kind, &[key.to_owned()]).await?;
        read.into_iter().next().ok_or_else(|| Error::unexpected_reply("Consul returned an empty read result"))
    }

    /// Creates a session; its id.
    pub(crate) async fn create_session(&self, kind: CallKind, session: &NewSession) -> Result<String> {
        let body = Bytes::from(serde_json::to_vec(session).expect("BUG: texts are JSON"));
        let (action, path) = ("opening a session", "/v1/session/create".to_owned());
        // A session whose reply is lost has no key, and ends by itself.
        let call = Call { kind, action, method: Method::PUT, path, body, is_repeatable: true };
        Ok(parse::<SessionId>(action, self.call(&call).await?.body())?.id)
    }

    /// Renews a session; false if there is none.
    pub(crate) async fn renew_session(&self, id: &str) -> Result<bool> {
        let action = "renewing a session";
        let reply = self.put(CallKind::Heartbeat, action, format!("/v1/session/renew/{id}")).await?;
        if reply.status() != StatusCode::NOT_FOUND {
            return Ok(true);
        }
        // A leader that has just been elected may not know it yet. The loss of a session is final.
        match self.session_info(CallKind::Heartbeat, id).await? {
            None => Ok(false),
            Some(_) => {
                let text = "renewing a session failed: the Consul leader was just elected";
                Err(Error::refused(ErrorKind::Unavailable, text))
            }
        }
    }

    /// Ends a session. If this fails, it ends by itself.
    pub(crate) async fn destroy_session(&self, id: &str) {
        if let Err(error) = self.put(CallKind::Release, "ending a session", format!("/v1/session/destroy/{id}")).await {
            tracing::debug!(%error, "could not destroy an unused session; it will expire");
        }
    }

    async fn put(&self, kind: CallKind, action: &'static str, path: String) -> Result<hyper::Response<Bytes>> {
        let (method, body) = (Method::PUT, Bytes::new());
        self.call(&Call { kind, action, method, path, body, is_repeatable: true }).await
    }

    /// A session as it is now; `None` if there is none, or the token may not read it.
    pub(crate) async fn session_info(&self, kind: CallKind, id: &str) -> Result<Option<SessionInfo>> {
        let path = format!("/v1/session/info/{id}?consistent");
        let found: Option<Vec<SessionInfo>> = self.get(kind, "reading a session", path).await?;
        Ok(found.unwrap_or_default().into_iter().next())
    }

    /// All sessions that the token may read, as they are now.
    pub(crate) async fn list_sessions(&self) -> Result<Vec<SessionInfo>> {
        let path = "/v1/session/list?consistent".to_owned();
        let found: Option<Option<_>> = self.get(CallKind::Request, "listing sessions", path).await?;
        Ok(found.flatten().unwrap_or_default())
    }

    /// The names of all keys with this prefix.
    pub(crate) async fn list_keys(&self, prefix: &str) -> Result<Vec<String>> {
        let (kind, action) = (CallKind::Request, "listing keys");
        match self.get(kind, action, format!("/v1/kv/{}?keys&consistent", encode(prefix))).await {
            // Agents accept fewer keys in a path than in a transaction, which reads the values too.
            Err(error) if is_rejection(&error) => {
                let pairs = self.read_ops(kind, action, &[KvOp::get_tree(prefix)]).await?;
                Ok(pairs.into_iter().map(|pair| pair.key).collect())
            }
            keys => Ok(keys?.unwrap_or_default()),
        }
    }

    /// The answer to a question; `None` for what does not exist.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        kind: CallKind,
        action: &'static str,
        path: String,
    ) -> Result<Option<T>> {
        let call = Call { kind, action, method: Method::GET, path, body: Bytes::new(), is_repeatable: true };
        let reply = self.call(&call).await?;
        if reply.status() == StatusCode::NOT_FOUND { Ok(None) } else { parse(action, reply.body()).map(Some) }
    }

    /// Waits until this key was changed after `index`, or until `wait` is over, and returns its index.
    /// `None` if too many wait already.
    pub(crate) async fn wait_for_change(&self, key: &str, index: u64, wait: Duration) -> Option<Result<u64>> {
        let path = format!("/v1/kv/{}?index={index}", encode(key));
        Some(self.wait("waiting for a change", path, wait).await?.and_then(|reply| index_of(reply.headers())))
    }

    /// Reads a key with the index from which on [`wait_for_change`](Client::wait_for_change) misses
    /// nothing.
    pub(crate) async fn read_with_index(&self, key: &str) -> Result<(Option<Pair>, u64)> {
        let (action, path) = ("reading a key", format!("/v1/kv/{}?consistent", encode(key)));
        let (kind, method) = (CallKind::Request, Method::GET);
        let reply = self.call(&Call { kind, action, method, path, body: Bytes::new(), is_repeatable: true }).await?;
        let index = index_of(reply.headers())?;
        if reply.status() == StatusCode::NOT_FOUND {
            return Ok((None, index));
        }
        Ok((parse::<Vec<Pair>>(action, reply.body())?.into_iter().next().map(with_lasting_hold), index))
    }
}

fn index_of(headers: &HeaderMap) -> Result<u64> {
    let index = headers.get("x-consul-index").and_then(|index| index.to_str().ok()?.parse().ok());
    index.ok_or_else(|| Error::unexpected_reply("a Consul response has no index"))
}

/// The error of a read from which Consul left keys out.
pub(crate) fn unreadable() -> Error {
    let text = "Consul denied reading the lock keys; use an ACL token with key:read and key:write";
    Error::refused(ErrorKind::Denied, text)
}

fn parse<T: DeserializeOwned>(action: &str, body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|error| {
        Error::unexpected_reply(format!("{action}: cannot parse the Consul response")).with_source(error)
    })
}

/// The error of a transaction that was refused for this reason, if the reason is a token.
fn denied(action: &str, what: &str) -> Option<Error> {
    let says = without_quoted(what);
    let is_denied = says.contains("Permission denied") || says.contains("ACL not found");
    is_denied.then(|| Error::refused(ErrorKind::Denied, format!("Consul denied {action}: {what}")))
}

/// The error of a transaction that should not have been refused.
pub(crate) fn refused(action: &str, errors: &[TxnError]) -> Error {
    let what = errors.first().map_or("no reason given", |error| &error.what);
    Error::new(ErrorKind::Protocol, Effect::None, format!("Consul rejected {action}: {what}"))
}
