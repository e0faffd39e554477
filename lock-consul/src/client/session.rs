//! Consul sessions, and the catalog node that they belong to.
//!
//! Consul ends all sessions of a node when the node leaves the catalog. An agent's node does so whenever the
//! agent leaves the cluster, or autopilot removes it after a crash. A node without an agent stays.

use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::StatusCode;
use lock_core::kit::Cause;
use lock_core::{Error, ErrorExt as _, ErrorKind, Result};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Call, CallKind, Client, parse};

/// The node that all clients share.
pub(crate) const NODE: &str = "leasehold-sessions";
/// How to make [`NODE`] available.
pub(crate) const REMEDY: &str = "connect once with a token that has node:write on \"leasehold-sessions\", and give \
     every client session:write on that node";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NewSession {
    name: String,
    /// `None` for the agent's node.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'static str>,
    #[serde(rename = "TTL")]
    pub(crate) ttl: String,
    lock_delay: String,
    /// By default, keys are deleted with the session, so that a crashed holder leaves nothing.
    pub(crate) behavior: &'static str,
    /// Empty, because a health check could end the session before its TTL.
    node_checks: [&'static str; 0],
}

impl NewSession {
    pub(crate) fn new(name: String, node: Option<&'static str>, ttl: Duration, lock_delay: Duration) -> NewSession {
        let ttl = format!("{}ms", ttl.as_millis());
        let lock_delay = format!("{}ms", lock_delay.as_millis());
        NewSession { name, node, ttl, lock_delay, behavior: "delete", node_checks: [] }
    }
}

#[derive(Deserialize)]
pub(crate) struct SessionInfo {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    #[serde(rename = "Name", default)]
    pub(crate) name: String,
    /// A Go duration, such as `30s` or `1m0s`.
    #[serde(rename = "TTL", default)]
    pub(crate) ttl: String,
}

impl Client {
    /// Registers [`NODE`] unless it exists.
    pub(crate) fn ensure_node(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match self
                .get(Call::get(CallKind::Request, "reading the catalog", format!("/v1/catalog/node/{NODE}")))
                .await
            {
                Ok(Some(Some(IgnoredAny))) => Ok(()),
                _ => self.register_node().await,
            }
        })
    }

    /// With `SkipNodeUpdate`, this needs no privilege if the node exists.
    async fn register_node(&self) -> Result<()> {
        let action = "registering the node for sessions";
        let datacenter = self.config.datacenter.as_deref();
        let body = json!({ "Node": NODE, "Datacenter": datacenter.unwrap_or_default(), "SkipNodeUpdate": true });
        let call = Call::put(CallKind::Request, action, "/v1/catalog/register", body.to_string().into());
        match self.call(&call).await?.status() {
            status if status.is_success() => Ok(()),
            status => Err(Error::unexpected_reply(format!("{action} failed: {status}"))),
        }
    }

    /// Like [`create_session`](Client::create_session), but registers [`NODE`] again if it is missing.
    pub(crate) fn open_session<'a>(&'a self, kind: CallKind, session: &'a NewSession) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            match self.create_session(kind, session).await {
                Err(error) if error.has_cause(Cause::MissingNode) => {
                    if session.node.is_none() {
                        let text = format!("{error}; if the agent is in another datacenter, {REMEDY}");
                        return Err(Error::refused(ErrorKind::Unavailable, text));
                    }
                    self.register_node().await?;
                    self.create_session(kind, session).await
                }
                opened => opened,
            }
        })
    }

    /// Returns the new session's ID. If the reply is lost, the session has no keys and expires.
    pub(crate) async fn create_session(&self, kind: CallKind, session: &NewSession) -> Result<String> {
        let body = serde_json::to_vec(session).expect("BUG: strings are JSON");
        let call = Call::put(kind, "opening a session", "/v1/session/create", body);
        Ok(parse::<SessionInfo>(call.action, &self.call(&call).await?)?.id)
    }

    /// Returns false if the session has ended.
    pub(crate) fn renew_session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let call =
                Call::put(CallKind::Heartbeat, "renewing a session", format!("/v1/session/renew/{id}"), Vec::new());
            let is_renewed = self.call(&call).await?.status() != StatusCode::NOT_FOUND;
            // A loss is final, and a newly elected leader may not know the session yet.
            if !is_renewed && self.session_info(CallKind::Heartbeat, id).await?.is_some() {
                let text = "renewing a session failed: the Consul leader was just elected";
                return Err(Error::refused(ErrorKind::Unavailable, text));
            }
            Ok(is_renewed)
        })
    }

    pub(crate) fn destroy_session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let call =
                Call::put(CallKind::Release, "ending a session", format!("/v1/session/destroy/{id}"), Vec::new());
            if let Err(error) = self.call(&call).await {
                tracing::debug!(%error, "could not destroy an unused session; it will expire");
            }
        })
    }

    /// Returns `None` if the session has ended or the token may not read it.
    pub(crate) fn session_info<'a>(
        &'a self,
        kind: CallKind,
        id: &'a str,
    ) -> BoxFuture<'a, Result<Option<SessionInfo>>> {
        Box::pin(async move {
            let call = Call::get(kind, "reading a session", format!("/v1/session/info/{id}?consistent"));
            Ok(self.get::<Vec<_>>(call).await?.unwrap_or_default().pop())
        })
    }

    /// Returns all sessions that the token may read.
    pub(crate) async fn list_sessions(&self) -> Result<Vec<SessionInfo>> {
        let call = Call::get(CallKind::Request, "listing sessions", "/v1/session/list?consistent");
        Ok(self.get::<Option<_>>(call).await?.flatten().unwrap_or_default())
    }
}
