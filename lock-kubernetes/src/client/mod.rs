//! [`Client`]: requests for the Leases of one namespace. The typed API of `kube` would hide the `Date` header.

#[cfg(feature = "kubeconfig")]
mod connect;
mod transport;

use std::fmt;
use std::time::{Duration, SystemTime};

use http::{Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use lock_core::{Effect, Error, ErrorKind, Result};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::transport::Body;
pub(crate) use self::transport::Transport;
use crate::error;
use crate::layout::Lease;

const FAILED_WATCH_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct Client {
    transport: Transport,
    /// The host and port, for messages.
    pub(crate) server: String,
    pub(crate) namespace: String,
    /// The path of the namespace's Leases.
    leases: String,
}

#[derive(serde::Deserialize)]
struct Page {
    items: Option<Vec<Lease>>,
    metadata: Value,
}

struct Reply {
    status: StatusCode,
    date: Option<SystemTime>,
    body: Vec<u8>,
}

impl Client {
    pub(crate) fn new(transport: Transport, server: String, namespace: String) -> Client {
        let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases");
        Client { transport, server, namespace, leases }
    }

    /// Reads from the cluster's storage, since the request allows no cached version.
    pub(crate) async fn get(&self, name: &str) -> Result<(Option<Lease>, Option<SystemTime>)> {
        let reply = self.call(Method::GET, &format!("{}/{name}", self.leases), Value::Null).await?;
        match reply.status {
            StatusCode::NOT_FOUND => Ok((None, reply.date)),
            _ => Ok((Some(self.parse(&reply, "get")?), reply.date)),
        }
    }

    /// Updates the Lease on its UID and version, or creates it if it has none. Returns `None` after a conflict.
    pub(crate) async fn put(&self, name: &str, mut lease: Lease) -> Result<Option<(Lease, Option<SystemTime>)>> {
        let (path, is_new) = (format!("{}/{name}", self.leases), lease.metadata.uid.is_none());
        let mut reply = match is_new {
            true => self.call(Method::POST, &self.leases, json!(lease)).await?,
            false => self.call(Method::PUT, &path, json!(lease)).await?,
        };
        if is_new && reply.status == StatusCode::FORBIDDEN {
            // A Role with `resourceNames` allows no POST. A PUT on a version that no Lease has can only create.
            lease.metadata.resource_version = Some("1".to_owned());
            reply = self.call(Method::PUT, &path, json!(lease)).await?;
        }
        match reply.status {
            StatusCode::CONFLICT => Ok(None),
            StatusCode::NOT_FOUND if !is_new => Ok(None),
            _ => Ok(Some((self.parse(&reply, if is_new { "create" } else { "update" })?, reply.date))),
        }
    }

    /// Deletes the Lease if it is unchanged, and returns true if it did.
    pub(crate) async fn delete(&self, name: &str, lease: &Lease) -> Result<bool> {
        let unchanged = json!({ "uid": lease.metadata.uid, "resourceVersion": lease.metadata.resource_version });
        let path = format!("{}/{name}", self.leases);
        let reply = self.call(Method::DELETE, &path, json!({ "preconditions": unchanged })).await?;
        match reply.status {
            StatusCode::CONFLICT | StatusCode::NOT_FOUND => Ok(false),
            _ => self.parse::<Value>(&reply, "delete").map(|_| true),
        }
    }

    /// Returns the names of the Leases that have this label.
    pub(crate) async fn list(&self, label: &str) -> Result<Vec<String>> {
        let (mut names, mut next) = (Vec::new(), String::new());
        loop {
            let path = format!("{}?labelSelector={label}&limit=500&continue={next}", self.leases);
            let page: Page = self.parse(&self.call(Method::GET, &path, Value::Null).await?, "list")?;
            names.extend(page.items.into_iter().flatten().filter_map(|lease| lease.metadata.name));
            next = page.metadata["continue"].as_str().unwrap_or_default().to_owned();
            if next.is_empty() {
                return Ok(names);
            }
        }
    }

    /// Waits for the first event after this version of a Lease.
    pub(crate) async fn watch(&self, name: &str, lease: &Lease) -> Result<()> {
        let version = lease.metadata.resource_version.as_deref().unwrap_or_default();
        let path = format!("{}?watch=true&fieldSelector=metadata.name%3D{name}&resourceVersion={version}", self.leases);
        let mut response = self.send(Method::GET, &path, Value::Null).await?;
        let event = response.body_mut().frame().await.and_then(|frame| frame.ok()?.into_data().ok());
        // A version that is too old gives an error event in a successful response. The caller then polls.
        if !response.status().is_success() || event.is_none_or(|event| event.starts_with(br#"{"type":"ERROR""#)) {
            tokio::time::sleep(FAILED_WATCH_DELAY).await;
        }
        Ok(())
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
        let date = head.headers.get(header::DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        let body = body.collect().await.map_err(|error| error::of_client(&self.server, &error, effect))?;
        Ok(Reply { status: head.status, date, body: body.to_bytes().into() })
    }

    fn parse<T: DeserializeOwned>(&self, reply: &Reply, verb: &str) -> Result<T> {
        if reply.status.is_success() {
            let unexpected = |_| Error::unexpected_reply(format!("unexpected response from {}", self.server));
            return serde_json::from_slice(&reply.body).map_err(unexpected);
        }
        let status: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let message = status["message"].as_str().unwrap_or_default();
        let effect = if matches!(verb, "get" | "list") { Effect::None } else { Effect::Unknown };
        Err(error::of_status(reply.status, message, verb, &self.namespace, effect))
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
