//! The catalog node to which sessions belong.
//!
//! Consul ends all sessions of a node when the node leaves the catalog. An agent's node does so whenever the
//! agent leaves the cluster, or autopilot removes it after a crash. A node without an agent stays.

use hyper::Method;
use lock_core::{Error, ErrorKind, Fact, Fault, Faults, Result};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::client::api::NewSession;
use crate::client::{Call, CallKind, Client};
use crate::error::MISSING_NODE;

/// The node that all clients share.
pub(crate) const NODE: &str = "leasehold-sessions";

/// How to make [`NODE`] available.
pub(crate) const REMEDY: &str = "connect once with a token that has node:write on \"leasehold-sessions\", and give \
     every client session:write on that node";

/// Registers the node unless it exists.
pub(crate) async fn ensure(client: &Client) -> Result<()> {
    let path = format!("/v1/catalog/node/{NODE}");
    if let Ok(Some(Some(IgnoredAny))) = client.get(CallKind::Request, "reading the catalog", path).await {
        return Ok(());
    }
    register(client).await
}

/// With `SkipNodeUpdate`, this needs no privilege if the node exists.
async fn register(client: &Client) -> Result<()> {
    let datacenter = client.datacenter().unwrap_or_default();
    let body = json!({ "Node": NODE, "Datacenter": datacenter, "SkipNodeUpdate": true }).to_string().into();
    let (action, path) = ("registering the node for sessions", "/v1/catalog/register".to_owned());
    let call = Call { kind: CallKind::Request, action, method: Method::PUT, path, body, is_repeatable: true };
    match client.call(&call).await?.status() {
        status if status.is_success() => Ok(()),
        status => Err(Error::unexpected_reply(format!("{action} failed: {status}"))),
    }
}

/// Opens a session, and returns its id.
pub(crate) async fn open_session(client: &Client, kind: CallKind, session: &NewSession) -> Result<String> {
    match client.create_session(kind, session).await {
        Err(error) if error.to_string().contains(MISSING_NODE) => {
            if session.node.is_none() {
                let text = format!("{error}; if the agent is in another datacenter, {REMEDY}");
                return Err(Error::refused(ErrorKind::Unavailable, text));
            }
            register(client).await?;
            client.create_session(kind, session).await
        }
        opened => opened,
    }
}

/// The fact that sessions outlive their agents, given whether the node can be used.
pub(crate) fn fact(usable: Result<()>) -> Fact {
    const CODE: &str = "leaving";
    let fact = match usable {
        Ok(()) => Fact::confirmed(CODE, format!("sessions belong to the node {NODE}, and outlive every agent")),
        Err(error) => {
            let reason = format!(
                "sessions end when their agent leaves or is removed, so TTLs and minimum hold times are limited to \
                 the 60s that a lock-delay can cover ({error})"
            );
            match error.kind() {
                ErrorKind::Denied => Fact::refuted(CODE, reason, REMEDY),
                _ => Fact::unknown(CODE, reason, REMEDY),
            }
        }
    };
    fact.protects_records(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::MinorityLoss]))
}
