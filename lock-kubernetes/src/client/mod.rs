//! [`Client`]: requests for the Leases of one namespace. The typed API of `kube` would hide the `Date` header.

#[cfg(feature = "kubeconfig")]
mod cluster;
#[cfg(feature = "kubeconfig")]
mod connect;
#[cfg(feature = "kubeconfig")]
mod kubeconfig;
#[cfg(feature = "kubeconfig")]
mod login;
#[cfg(feature = "kubeconfig")]
mod stack;
mod transport;

use std::fmt;
use std::time::SystemTime;

use http::{Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use lock_cas::with_retry_after;
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Result};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::transport::Body;
pub(crate) use self::transport::Transport;
use crate::error;
use crate::layout::{LABEL, Lease};

pub(crate) struct Client {
    pub(crate) transport: Transport,
    /// The host and port, for messages.
    server: String,
    pub(crate) namespace: String,
    /// The path of the namespace's Leases.
    leases: String,
}

#[derive(serde::Deserialize)]
pub(crate) struct LeaseList {
    pub(crate) items: Option<Vec<Lease>>,
    metadata: Value,
}

impl LeaseList {
    /// The token of the next page, if there is one.
    pub(crate) fn continue_token(&self) -> Option<String> {
        self.metadata["continue"].as_str().filter(|token| !token.is_empty()).map(str::to_owned)
    }
}

struct Reply {
    status: StatusCode,
    date: Option<SystemTime>,
    retry_after: Option<String>,
    body: Vec<u8>,
}

impl Reply {
    /// A proxy without a route answers with the same status, but does not mean that the Lease is missing.
    fn is_not_found(&self) -> bool {
        self.status == StatusCode::NOT_FOUND
            && serde_json::from_slice::<Value>(&self.body).is_ok_and(|status| status["reason"] == "NotFound")
    }
}

impl Client {
    pub(crate) fn new(transport: Transport, server: String, namespace: String) -> Client {
        let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases");
        Client { transport, server, namespace, leases }
    }

    /// Reads from the cluster's storage, since the request allows no cached version.
    pub(crate) async fn get(&self, name: &str) -> Result<(Option<Lease>, Option<SystemTime>)> {
        let reply = self.call(Method::GET, &format!("{}/{name}", self.leases), Value::Null).await?;
        Ok((if reply.is_not_found() { None } else { Some(self.parse(&reply, "get")?) }, reply.date))
    }

    /// Updates the Lease on its UID and version, or creates it if it has none. Returns `None` after a conflict.
    pub(crate) async fn put(&self, name: &str, mut lease: Lease) -> Result<Option<(Lease, Option<SystemTime>)>> {
        let path = format!("{}/{name}", self.leases);
        let is_new = lease.metadata.uid.is_none();
        let mut reply = if is_new {
            self.call(Method::POST, &self.leases, json!(lease)).await?
        } else {
            self.call(Method::PUT, &path, json!(lease)).await?
        };
        if is_new && reply.status == StatusCode::FORBIDDEN {
            // A Role with `resourceNames` allows no POST. A PUT on a version that no Lease has can only create.
            lease.metadata.resource_version = Some("1".to_owned());
            reply = self.call(Method::PUT, &path, json!(lease)).await?;
        }
        match reply.status {
            StatusCode::CONFLICT => Ok(None),
            _ if !is_new && reply.is_not_found() => Ok(None),
            _ => Ok(Some((self.parse(&reply, if is_new { "create" } else { "update" })?, reply.date))),
        }
    }

    /// Deletes the Lease if it is unchanged, and returns true if it did.
    pub(crate) async fn delete(&self, name: &str, lease: &Lease) -> Result<bool> {
        let unchanged = json!({ "uid": lease.metadata.uid, "resourceVersion": lease.metadata.resource_version });
        let path = format!("{}/{name}", self.leases);
        let reply = self.call(Method::DELETE, &path, json!({ "preconditions": unchanged })).await?;
        match reply.status {
            StatusCode::CONFLICT => Ok(false),
            _ if reply.is_not_found() => Ok(false),
            _ => self.parse::<Value>(&reply, "delete").map(|_| true),
        }
    }

    /// Returns one page of leasehold's Leases, and the server's time. All pages show the same snapshot.
    pub(crate) async fn list(&self, limit: usize, token: Option<&str>) -> Result<(LeaseList, Option<SystemTime>)> {
        let reply = self.list_reply(limit, token).await?;
        Ok((self.parse(&reply, "list")?, reply.date))
    }

    /// Like [`list`](Client::list), but continues in the current state if the token's snapshot has expired, which takes
    /// only minutes.
    pub(crate) async fn resume_list(
        &self,
        limit: usize,
        token: Option<&str>,
    ) -> Result<(LeaseList, Option<SystemTime>)> {
        let reply = self.list_reply(limit, token).await?;
        // The refusal has a new token for the same position.
        if reply.status == StatusCode::GONE
            && let Ok(refusal) = serde_json::from_slice::<LeaseList>(&reply.body)
        {
            return self.list(limit, refusal.continue_token().as_deref()).await;
        }
        Ok((self.parse(&reply, "list")?, reply.date))
    }

    async fn list_reply(&self, limit: usize, token: Option<&str>) -> Result<Reply> {
        let path =
            format!("{}?labelSelector={LABEL}&limit={limit}&continue={}", self.leases, token.unwrap_or_default());
        self.call(Method::GET, &path, Value::Null).await
    }

    /// Waits until a Lease no longer has this version.
    pub(crate) async fn watch(&self, name: &str, lease: &Lease) -> Result<()> {
        let version = lease.metadata.resource_version.as_deref().unwrap_or_default();
        let mut status = self.watch_from(version, name, version).await?;
        // After a restart or a compaction, the server's history begins later than an unchanged Lease's version.
        if status == StatusCode::GONE {
            status = self.watch_from("", name, version).await?;
        }
        if status.is_success() {
            Ok(())
        } else {
            Err(error::of_status(status, "", "watch", &self.namespace, Effect::None))
        }
    }

    /// Returns the status of the watch. An empty `start` makes the current state its first event.
    async fn watch_from(&self, start: &str, name: &str, known: &str) -> Result<StatusCode> {
        let path = format!("{}?watch=true&fieldSelector=metadata.name%3D{name}&resourceVersion={start}", self.leases);
        let (head, mut body) = self.send(Method::GET, &path, Value::Null).await?.into_parts();
        if !head.status.is_success() {
            return Ok(head.status);
        }
        let mut unread = Vec::new();
        while let Some(Ok(frame)) = body.frame().await {
            unread.extend_from_slice(&frame.into_data().unwrap_or_default());
            while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
                let event: Value = serde_json::from_slice(&unread[..end]).unwrap_or_default();
                unread.drain(..=end);
                match event["type"].as_str() {
                    Some("ADDED") if event["object"]["metadata"]["resourceVersion"] == known => {}
                    Some("ADDED" | "MODIFIED" | "DELETED") => return Ok(StatusCode::OK),
                    _ if event["object"]["code"] == 410 => return Ok(StatusCode::GONE),
                    _ => return Ok(StatusCode::INTERNAL_SERVER_ERROR),
                }
            }
        }
        Err(Error::refused(ErrorKind::Unavailable, format!("{} ended a watch", self.server)))
    }

    /// Returns true if this user may apply the verb to all Leases of the namespace.
    pub(crate) async fn may(&self, verb: &str) -> Result<bool> {
        let what =
            json!({ "group": "coordination.k8s.io", "resource": "leases", "namespace": self.namespace, "verb": verb });
        let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
        let reply = self.call(Method::POST, path, json!({ "spec": { "resourceAttributes": what } })).await?;
        Ok(self.parse::<Value>(&reply, "use").is_ok_and(|review| review["status"]["allowed"] == true))
    }

    async fn send(&self, method: Method, path: &str, body: Value) -> Result<Response<Body>> {
        let effect = effect_of(&method);
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let request = Request::builder().method(method).uri(path).header(header::CONTENT_TYPE, "application/json");
        let request = request.header(header::USER_AGENT, "leasehold").body(body);
        let request =
            request.map_err(|error| Error::refused(ErrorKind::Protocol, format!("invalid request: {error}")))?;
        self.transport.send(request).await.map_err(|error| error::of_client(&self.server, &error, effect))
    }

    async fn call(&self, method: Method, path: &str, body: Value) -> Result<Reply> {
        let effect = effect_of(&method);
        let (head, body) = self.send(method, path, body).await?.into_parts();
        let text = |name| head.headers.get(name)?.to_str().ok();
        let date = text(header::DATE).and_then(|date| httpdate::parse_http_date(date).ok());
        let retry_after = text(header::RETRY_AFTER).map(str::to_owned);
        let body = body.collect().await.map_err(|error| error::of_client(&self.server, &error, effect))?;
        Ok(Reply { status: head.status, date, retry_after, body: body.to_bytes().into() })
    }

    fn parse<T: DeserializeOwned>(&self, reply: &Reply, verb: &str) -> Result<T> {
        if reply.status.is_success() {
            let unexpected = |_| Error::unexpected_reply(format!("unexpected response from {}", self.server));
            return serde_json::from_slice(&reply.body).map_err(unexpected);
        }
        let status: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let message = status["message"].as_str().unwrap_or_default();
        let effect = if matches!(verb, "get" | "list") { Effect::None } else { Effect::Unknown };
        let error = error::of_status(reply.status, message, verb, &self.namespace, effect);
        Err(with_retry_after(error, reply.retry_after.as_deref()))
    }
}

fn effect_of(method: &Method) -> Effect {
    if method == Method::GET { Effect::None } else { Effect::Unknown }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.server, self.leases)
    }
}
