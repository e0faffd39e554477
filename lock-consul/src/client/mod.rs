//! [`Client`]: HTTP requests to the agents.

pub(crate) mod api;
pub(crate) mod batch;
pub(crate) mod connect;
pub(crate) mod keep_alive;
pub(crate) mod session;
pub(crate) mod tls;
pub(crate) mod watch;

use std::fmt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use lock_core::kit::{ConcurrencyLimit, ConcurrencyPermit, IdleConnections, host_and_port};
use lock_core::runtime::PerRuntime;
use lock_core::{CredentialsProvider, Effect, Error, ErrorKind, Result};

use crate::client::connect::{Connection, SendError};
use crate::client::tls::Connector;
use crate::config::ConsulConfig;
use crate::error::{Failure, classify_reply, classify_transport};

/// HTTP requests to the agents, which are asked one after the other until one answers.
pub(crate) struct Client {
    agents: Vec<Agent>,
    token: Option<HeaderValue>,
    /// Asked for the token of each new connection.
    credentials: Option<CredentialsProvider>,
    datacenter: Option<String>,
    tls: Option<Connector>,
    connect_timeout: Duration,
    response_timeout: Duration,
    /// The agent that answered last.
    preferred: AtomicUsize,
    /// Number of times that an agent was sent a call and left its outcome unknown.
    lost_calls: AtomicU64,
    /// The idle connections to each agent.
    connections: PerRuntime<Vec<Idle>>,
    request_limit: ConcurrencyLimit,
    release_limit: ConcurrencyLimit,
    heartbeat_limit: ConcurrencyLimit,
    wait_limit: ConcurrencyLimit,
}

/// Renewals have separate connections, which no other call can occupy or break.
struct Idle {
    renewals: IdleConnections<Connection>,
    others: IdleConnections<Connection>,
}

struct Agent {
    host: String,
    port: u16,
    address: String,
}

/// The purpose of a call. Each has a limit of its own, so that renewals and releases never wait for
/// requests, nor any of them for waiters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// Requests for locks, and the questions of operators.
    Request,
    /// Releases.
    Release,
    /// Renewals.
    Heartbeat,
}

/// Maximum numbers of calls in flight. Each has a connection, and an agent takes 200 of them from one
/// address, for all processes of that host.
const MAX_REQUESTS: usize = 16;
const MAX_RELEASES: usize = 16;
const MAX_HEARTBEATS: usize = 8;
const MAX_WAITS: usize = 8;
/// Time after which an idle connection is closed: an agent takes a limited number of them from all
/// processes of a host.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for the connections of renewals.
pub(crate) const RENEWAL_IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Number of response time-outs for which a call waits until it is sent.
const PERMIT_TIMEOUTS: u32 = 4;

/// A request. It is cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) kind: CallKind,
    /// What it does, for the text of an error.
    pub(crate) action: &'static str,
    pub(crate) method: Method,
    /// The path and query, encoded.
    pub(crate) path: String,
    pub(crate) body: Bytes,
    /// It may be sent again after its reply was lost.
    pub(crate) is_repeatable: bool,
}

impl Client {
    pub(crate) fn new(config: &ConsulConfig) -> Result<Client> {
        let agents = config.endpoints.iter().map(|address| Agent::parse(address)).collect::<Result<Vec<_>>>()?;
        if agents.is_empty() {
            return Err(Error::invalid_config("Consul needs the address of an agent, as host:port"));
        }
        let count = agents.len();
        let idle = |_| Idle {
            renewals: IdleConnections::new(RENEWAL_IDLE_TIMEOUT),
            others: IdleConnections::new(IDLE_TIMEOUT),
        };
        Ok(Client {
            agents,
            token: config.token.as_deref().map(token_header).transpose()?,
            credentials: config.credentials.clone(),
            datacenter: config.datacenter.clone(),
            tls: config.tls.as_ref().map(|tls| Connector::new(tls, config.tls_server_name.as_deref())).transpose()?,
            connect_timeout: config.connect_timeout,
            response_timeout: config.response_timeout,
            preferred: AtomicUsize::new(0),
            lost_calls: AtomicU64::new(0),
            connections: PerRuntime::new(move || (0..count).map(idle).collect()),
            request_limit: ConcurrencyLimit::new(MAX_REQUESTS),
            release_limit: ConcurrencyLimit::new(MAX_RELEASES),
            heartbeat_limit: ConcurrencyLimit::new(MAX_HEARTBEATS),
            wait_limit: ConcurrencyLimit::new(MAX_WAITS),
        })
    }

    /// The addresses of the agents.
    pub(crate) fn addresses(&self) -> impl ExactSizeIterator<Item = &str> {
        self.agents.iter().map(|agent| agent.address.as_str())
    }

    /// The configured datacenter; `None` for the agent's.
    pub(crate) fn datacenter(&self) -> Option<&str> {
        self.datacenter.as_deref()
    }

    /// A counter that rises whenever a call may still be applied later, even if another agent then answered
    /// it. If it is unchanged after a call, no copy of that call is on its way.
    pub(crate) fn lost_calls(&self) -> u64 {
        self.lost_calls.load(Ordering::Acquire)
    }

    /// Uses or opens a connection for renewals, to the agent that the next one will ask.
    pub(crate) async fn ping(&self) {
        let (kind, action, path) = (CallKind::Heartbeat, "keeping a connection open", "/v1/status/leader".to_owned());
        let call = Call { kind, action, method: Method::GET, path, body: Bytes::new(), is_repeatable: true };
        // Renewals report failures.
        drop(self.call_agent(self.preferred.load(Ordering::Relaxed), &call, self.response_timeout).await);
    }

    pub(crate) fn close_renewal_connections(&self) {
        self.connections.all().iter().flat_map(|agents| agents.iter()).for_each(|idle| idle.renewals.clear());
    }

    /// Sends a call to the agents in turn until one answers, beginning with the one that answered
    /// last. A call whose reply was lost goes to another one only if it is repeatable.
    ///
    /// Any status below 500 is an answer, except that of a refused token.
    pub(crate) async fn call(&self, call: &Call) -> Result<Response<Bytes>> {
        let _permit = self.acquire_permit(call).await?;
        let first = self.preferred.load(Ordering::Relaxed);
        let mut effect = Effect::None;
        let mut tried = 0;
        loop {
            let index = (first + tried) % self.agents.len();
            let failure = match self.call_agent(index, call, self.response_timeout).await {
                Ok(reply) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok(reply);
                }
                Err(failure) => failure,
            };
            tried += 1;
            if failure.error.may_have_taken_effect() {
                effect = Effect::Unknown;
                self.lost_calls.fetch_add(1, Ordering::AcqRel);
            }
            let may_repeat = call.is_repeatable || !failure.error.may_have_taken_effect();
            if !failure.fail_over || !may_repeat || tried == self.agents.len() {
                // The next call begins with another agent.
                let next = if failure.fail_over { index + 1 } else { index };
                self.preferred.store(next % self.agents.len(), Ordering::Relaxed);
                return Err(with_effect(failure.error, effect));
            }
        }
    }

    /// Waits for the permission for a call; callers get theirs in the order in which they asked.
    async fn acquire_permit(&self, call: &Call) -> Result<ConcurrencyPermit> {
        let limit = match call.kind {
            CallKind::Request => &self.request_limit,
            CallKind::Release => &self.release_limit,
            CallKind::Heartbeat => &self.heartbeat_limit,
        };
        if let Some(permit) = limit.try_acquire() {
            return Ok(permit);
        }
        let timeout = self.response_timeout * PERMIT_TIMEOUTS;
        // Every agent is asked once.
        let longest = self.response_timeout * self.agents.len() as u32;
        Box::pin(limit.acquire(timeout, longest)).await.ok_or_else(|| {
            let text = format!(
                "{} failed: not sent to Consul within {timeout:?} because this process has too many calls in flight",
                call.action
            );
            Error::refused(ErrorKind::Unavailable, text)
        })
    }

    /// Sends a blocking query, which the agent answers when something has changed, or after `wait`.
    /// `None` if too many wait already.
    pub(crate) async fn wait(
        &self,
        action: &'static str,
        path: String,
        wait: Duration,
    ) -> Option<Result<Response<Bytes>>> {
        let _permit = self.wait_limit.try_acquire()?;
        let path = format!("{path}&wait={}ms", wait.as_millis());
        let call = Call {
            kind: CallKind::Request,
            action,
            method: Method::GET,
            path,
            body: Bytes::new(),
            is_repeatable: true,
        };
        let index = self.preferred.load(Ordering::Relaxed);
        // Consul adds up to a sixteenth, so that not all answers come at once.
        let timeout = wait + wait / 8 + self.response_timeout;
        Some(self.call_agent(index, &call, timeout).await.map_err(|failure| failure.error))
    }

    /// Sends a call to one agent, over an idle connection or a new one.
    pub(crate) async fn call_agent(
        &self,
        index: usize,
        call: &Call,
        timeout: Duration,
    ) -> Result<Response<Bytes>, Failure> {
        let agent = &self.agents[index];
        let connections = self.connections.get().map_err(Failure::permanent)?;
        let Idle { renewals, others } = &connections[index];
        let pool = if call.kind == CallKind::Heartbeat { renewals } else { others };
        let mut request = self.request(agent, call);
        let send = async {
            loop {
                let idle = std::iter::from_fn(|| pool.take()).map(|(connection, _)| connection);
                let (mut connection, is_new) = match { idle }.find(Connection::is_open) {
                    Some(connection) => (connection, false),
                    None => (self.connect(agent, call.action).await?, true),
                };
                match connection.send(request).await {
                    // The token of the connection may have ended; a new one asks for another.
                    Ok(reply) if reply.status() == StatusCode::FORBIDDEN && self.credentials.is_some() && !is_new => {
                        pool.clear();
                        request = self.request(agent, call);
                    }
                    Ok(reply) => {
                        pool.put_back(connection);
                        return Ok(reply);
                    }
                    Err(SendError::NotSent(unsent)) if !is_new => request = *unsent,
                    Err(SendError::NotSent(_)) => {
                        let closed = match connection.failure().await {
                            Some(error) => std::io::Error::other(error),
                            None => std::io::Error::other("the agent closed the connection immediately"),
                        };
                        return Err(classify_transport(call.action, &agent.address, &closed, Effect::None));
                    }
                    Err(SendError::Broken(error)) => {
                        let cause = if is_new && error.is_canceled() { connection.failure().await } else { None };
                        let error = cause.unwrap_or(error);
                        return Err(classify_transport(call.action, &agent.address, &error, Effect::Unknown));
                    }
                }
            }
        };
        let reply = tokio::time::timeout(timeout, send).await.unwrap_or_else(|_| {
            let what = format_args!("the Consul agent {}: {}", agent.address, call.action);
            Err(Failure { error: Error::no_answer(what, timeout, Effect::Unknown), fail_over: true })
        })?;
        match classify_reply(call.action, &agent.address, &reply) {
            None => Ok(reply),
            Some(failure) => Err(Failure { error: self.explain_denial(failure.error), ..failure }),
        }
    }

    /// Adds the likely cause to a denial by Consul's ACLs.
    pub(crate) fn explain_denial(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::Denied || self.token.is_some() || self.credentials.is_some() {
            return error;
        }
        let text =
            format!("{error}; no ACL token was given: set CONSUL_HTTP_TOKEN, or put it in the URL before the host");
        Error::refused(ErrorKind::Denied, text)
    }

    async fn connect(&self, agent: &Agent, action: &str) -> Result<Connection, Failure> {
        let token = self.token().await.map_err(Failure::permanent)?;
        let opened = Connection::open(&agent.host, agent.port, self.tls.as_ref(), token);
        match tokio::time::timeout(self.connect_timeout, opened).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) => Err(classify_transport(action, &agent.address, &error, Effect::None)),
            Err(_) => {
                let what = format_args!("connecting to the Consul agent {}", agent.address);
                let error = Error::no_answer(what, self.connect_timeout, Effect::None);
                Err(Failure { error, fail_over: true })
            }
        }
    }

    /// The ACL token for a new connection.
    async fn token(&self) -> Result<Option<HeaderValue>> {
        match &self.credentials {
            None => Ok(self.token.clone()),
            Some(provider) => token_header(provider.credentials(self.connect_timeout).await?.password()).map(Some),
        }
    }

    fn request(&self, agent: &Agent, call: &Call) -> Request<Full<Bytes>> {
        let mut path = call.path.clone();
        if let Some(datacenter) = &self.datacenter {
            let joint = if path.contains('?') { '&' } else { '?' };
            path = format!("{path}{joint}dc={}", encode(datacenter));
        }
        let mut request = Request::new(Full::new(call.body.clone()));
        *request.method_mut() = call.method.clone();
        *request.uri_mut() = path.parse().expect("BUG: a path is encoded");
        let headers = request.headers_mut();
        headers.insert(HOST, HeaderValue::from_str(&agent.address).expect("BUG: an address was parsed"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        request
    }
}

fn token_header(token: &str) -> Result<HeaderValue> {
    let mut value =
        HeaderValue::from_str(token).map_err(|_| Error::invalid_config("the ACL token contains invalid characters"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// The text for a path or query.
pub(crate) fn encode(text: &str) -> impl fmt::Display + '_ {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC)
}

/// An error of a later attempt tells nothing of an earlier one whose reply was lost.
pub(crate) fn with_effect(error: Error, effect: Effect) -> Error {
    match effect == Effect::Unknown && !error.may_have_taken_effect() {
        true => Error::new(error.kind(), effect, error.to_string()),
        false => error,
    }
}

impl Agent {
    fn parse(address: &str) -> Result<Agent> {
        let parse = || {
            let (host, port) = address.rsplit_once(':')?;
            let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
            let port = port.parse().ok()?;
            let address = host_and_port(&host, port);
            HeaderValue::from_str(&address).ok().filter(|_| !host.is_empty())?;
            Some(Agent { host, port, address })
        };
        parse().ok_or_else(|| {
            Error::refused(ErrorKind::InvalidConfig, format!("invalid address {address}: expected host:port"))
        })
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.addresses()).finish()
    }
}
