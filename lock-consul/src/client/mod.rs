//! The Consul HTTP API: agents, failover between them, and limits on concurrent calls.

mod batch;
mod call;
mod connect;
mod kv;
mod login;
mod pool;
mod session;
mod watch;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Request, Response, StatusCode};
use lock_core::kit::{
    ConcurrencyLimit, ConcurrencyPermit, LastAccepted, Reloading, ServerFailures, host_and_port, locked,
};
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Result, runtime};
use serde::de::DeserializeOwned;

pub(crate) use self::batch::Batches;
pub(crate) use self::call::{Call, CallKind};
use self::connect::{Connector, SendError};
use self::pool::{IDLE_TIMEOUT, Pool, RENEWAL_IDLE_TIMEOUT};
pub(crate) use self::session::{NODE, NewSession, REMEDY, SessionInfo};
pub(crate) use self::watch::SeenKey;
use crate::config::ConsulConfig;
use crate::error::{Failure, after_success, classify_reply, classify_transport, is_full, with_effect};

/// The most calls in flight for each [`CallKind`]. Each call needs a connection, and an agent accepts 200 from
/// all processes of a host together.
const MAX_IN_FLIGHT: [usize; 4] = [16, 16, 8, 8];
/// How many response timeouts a call may wait before it is sent.
const PERMIT_TIMEOUTS: u32 = 4;
/// How long a renewal waits for a new connection before it also tries one that is open for other calls.
const BORROW_DELAY: Duration = Duration::from_millis(300);

pub(crate) struct Client {
    pub(crate) config: ConsulConfig,
    pub(crate) agents: Vec<Agent>,
    token: Option<HeaderValue>,
    accepted_tokens: LastAccepted<Option<HeaderValue>>,
    tls: Option<Reloading<Connector>>,
    /// The agent that answered last.
    preferred: AtomicUsize,
    lost_calls: AtomicU64,
    /// An agent has answered a call successfully.
    has_worked: AtomicBool,
    limits: [ConcurrencyLimit; 4],
    /// The handle that [`keep_alive`](Client::keep_alive) shares, while its task runs.
    kept_alive: Mutex<Option<Arc<()>>>,
    /// The last seen index of each polled key. A task polls them while there are any.
    polled: Mutex<BTreeMap<String, tokio::sync::watch::Sender<u64>>>,
}

pub(crate) struct Agent {
    host: String,
    port: u16,
    pub(crate) address: String,
    pool: Arc<Pool>,
}

impl Client {
    pub(crate) fn new(config: &ConsulConfig) -> Result<Client> {
        let agents = config.endpoints.iter().map(|address| Agent::parse(address)).collect::<Result<Vec<_>>>()?;
        if agents.is_empty() {
            return Err(Error::invalid_config("Consul needs the address of an agent, as host:port"));
        }
        Ok(Client {
            config: config.clone(),
            agents,
            token: config.token.as_deref().map(token_header).transpose()?,
            accepted_tokens: LastAccepted::default(),
            tls: config.tls.as_ref().map(|tls| Connector::load(tls, config.tls_server_name.as_deref())).transpose()?,
            preferred: AtomicUsize::new(0),
            lost_calls: AtomicU64::new(0),
            has_worked: AtomicBool::new(false),
            limits: MAX_IN_FLIGHT.map(ConcurrencyLimit::new),
            kept_alive: Mutex::default(),
            polled: Mutex::default(),
        })
    }

    /// A counter that increases whenever a call may still be applied later, even if another agent then answered it. If
    /// it is unchanged after a call, no copy of that call is in flight.
    pub(crate) fn lost_calls(&self) -> u64 {
        self.lost_calls.load(Ordering::Acquire)
    }

    /// Keeps a connection open for renewals until all returned handles are dropped. A client that connected for
    /// each renewal would lose its sessions when other processes on its host use up the agent's connections.
    pub(crate) fn keep_alive(self: &Arc<Self>) -> Arc<()> {
        let start = || {
            // A connection belongs to a runtime, and renewals run on this one.
            if let Ok(background) = runtime::background() {
                background.spawn(Client::ping_while_needed(Arc::downgrade(self)).boxed());
            }
            Arc::default()
        };
        locked(&self.kept_alive).get_or_insert_with(start).clone()
    }

    async fn ping_while_needed(client: Weak<Client>) {
        let ping = Call::ping(CallKind::Heartbeat, "keeping a connection open");
        while let Some(client) = client.upgrade() {
            if locked(&client.kept_alive).take_if(|handle| Arc::strong_count(handle) == 1).is_some() {
                for agent in &client.agents {
                    agent.pool.close_renewal_connections();
                }
                return;
            }
            // Renewals report failures. A retry comes before an idle connection that it could borrow is closed.
            let is_answered = client.call_preferred(&ping, Duration::ZERO).await.is_ok();
            // Lets a dropped store close its connections at once.
            drop(client);
            tokio::time::sleep(if is_answered { RENEWAL_IDLE_TIMEOUT } else { IDLE_TIMEOUT } / 3).await;
        }
    }

    /// Closes all idle connections but one per agent, apart from those for renewals.
    pub(crate) fn close_spare_connections(&self) {
        for agent in &self.agents {
            agent.pool.close_spare_connections();
        }
    }

    /// Reads and parses a resource; `None` if it does not exist.
    pub(crate) async fn get<T: DeserializeOwned>(&self, call: Call) -> Result<Option<T>> {
        let reply = self.call(&call).await?;
        (reply.status() != StatusCode::NOT_FOUND).then(|| parse(call.action, &reply)).transpose()
    }

    /// Tries the agents in turn, starting with the one that answered last. A call whose reply was lost goes to
    /// another agent only if it is repeatable.
    fn call<'a>(&'a self, call: &'a Call) -> BoxFuture<'a, Result<Response<Bytes>>> {
        Box::pin(async move {
            let _permit = self.acquire_permit(call).await?;
            let mut index = self.preferred.load(Ordering::Relaxed);
            let mut left = self.agents.len();
            let mut is_lost = false;
            let mut failures = ServerFailures::default();
            let outcome = loop {
                let Failure { error, fail_over } =
                    match self.call_agent(index, call, self.config.response_timeout).await {
                        Ok(reply) => break Ok(reply),
                        Err(failure) => failure,
                    };
                if error.may_have_taken_effect() {
                    is_lost = true;
                    self.lost_calls.fetch_add(1, Ordering::AcqRel);
                }
                index = (index + usize::from(fail_over)) % self.agents.len();
                left -= 1;
                if !fail_over {
                    break Err(with_effect(error, is_lost));
                }
                failures.add(error.clone());
                if (is_lost && !call.is_repeatable) || left == 0 {
                    break Err(with_effect(failures.into_error().unwrap_or(error), is_lost));
                }
            };
            self.preferred.store(index, Ordering::Relaxed);
            outcome
        })
    }

    async fn acquire_permit(&self, call: &Call) -> Result<ConcurrencyPermit> {
        let limit = &self.limits[call.kind as usize];
        if let Some(permit) = limit.try_acquire() {
            return Ok(permit);
        }
        let timeout = self.config.response_timeout * PERMIT_TIMEOUTS;
        // A call tries each agent once.
        let longest = self.config.response_timeout * self.agents.len() as u32;
        Box::pin(limit.acquire(timeout, longest)).await.ok_or_else(|| {
            let text = format!(
                "{} failed: not sent to Consul within {timeout:?} because this process has too many calls in flight",
                call.action
            );
            Error::refused(ErrorKind::Unavailable, text)
        })
    }

    /// Sends a call without failover, and extends the response timeout by `extra`.
    async fn call_preferred(&self, call: &Call, extra: Duration) -> Result<Response<Bytes>> {
        let index = self.preferred.load(Ordering::Relaxed);
        let timeout = self.config.response_timeout + extra;
        self.call_agent(index, call, timeout).await.map_err(|failure| failure.error)
    }

    /// Sends a call to one agent.
    pub(crate) fn call_agent<'a>(
        &'a self,
        index: usize,
        call: &'a Call,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response<Bytes>, Failure>> {
        Box::pin(async move {
            let agent = &self.agents[index];
            let send = async {
                let reply = if call.kind == CallKind::Heartbeat && call.is_repeatable {
                    Box::pin(self.send_renewal(agent, call, timeout)).await
                } else {
                    self.send(agent, call).await
                };
                let is_refused = reply.as_ref().map_or_else(Failure::is_refused_connection, is_full);
                // A blocking query would keep the connection from renewals.
                if !is_refused || call.kind == CallKind::Wait {
                    return reply;
                }
                Box::pin(self.send_borrowed(agent, call, timeout)).await.unwrap_or(reply)
            };
            let reply = tokio::time::timeout(timeout, send).await.unwrap_or_else(|_| {
                let what = format_args!("the Consul agent {}: {}", agent.address, call.action);
                Err(Failure { error: Error::no_answer(what, timeout, Effect::Unknown), fail_over: true })
            })?;
            let Some(mut failure) = classify_reply(call.action, &agent.address, &reply) else {
                self.has_worked.store(true, Ordering::Relaxed);
                return Ok(reply);
            };
            if self.has_worked.load(Ordering::Relaxed) {
                let is_for_holder = matches!(call.kind, CallKind::Heartbeat | CallKind::Release);
                failure = after_success(failure, reply.status(), is_for_holder);
            }
            Err(Failure { error: self.explain_denial(failure.error), ..failure })
        })
    }

    /// Like [`send`](Client::send), but does not depend on a new connection, which may open and then stay silent.
    async fn send_renewal(&self, agent: &Agent, call: &Call, timeout: Duration) -> Result<Response<Bytes>, Failure> {
        if agent.pool.local().is_ok_and(|idle| idle.has(call.kind)) {
            return self.send(agent, call).await;
        }
        let borrowed = async {
            tokio::time::sleep(BORROW_DELAY).await;
            self.send_borrowed(agent, call, timeout).await
        };
        tokio::select! {
            biased;
            reply = self.send(agent, call) => reply,
            Some(Ok(reply)) = borrowed => Ok(reply),
        }
    }

    /// Sends a call over any open connection. Returns `None` if none was usable.
    async fn send_borrowed(
        &self,
        agent: &Agent,
        call: &Call,
        timeout: Duration,
    ) -> Option<Result<Response<Bytes>, Failure>> {
        match agent.pool.clone().send_borrowed(call.kind, self.request(agent, call), timeout).await? {
            Ok(reply) if self.may_have_expired_token(&reply) => None,
            Ok(reply) => Some(Ok(reply)),
            Err(error) => Some(Err(classify_transport(call.action, &agent.address, &error, Effect::Unknown))),
        }
    }

    /// Sends a call over an idle connection or a new one.
    async fn send(&self, agent: &Agent, call: &Call) -> Result<Response<Bytes>, Failure> {
        let idle = agent.pool.local().map_err(Failure::permanent)?;
        while let Some(mut connection) = idle.take(call.kind) {
            match connection.send(self.request(agent, call)).await {
                // A new connection fetches another token.
                Ok(reply) if self.may_have_expired_token(&reply) => idle.clear(call.kind),
                Ok(reply) if is_full(&reply) => return Ok(reply),
                Ok(reply) => {
                    if self.proves_token(call, &reply) {
                        self.accepted_tokens.accept(&agent.address, connection.token.clone());
                    }
                    idle.put_back(call.kind, connection);
                    return Ok(reply);
                }
                Err(SendError::NotSent) => {}
                Err(SendError::Broken(error)) => {
                    return Err(classify_transport(call.action, &agent.address, &error, Effect::Unknown));
                }
            }
        }
        let (connection, reply) = Box::pin(self.send_on_new(agent, call)).await?;
        if !is_full(&reply) {
            idle.put_back(call.kind, connection);
        }
        Ok(reply)
    }

    fn may_have_expired_token(&self, reply: &Response<Bytes>) -> bool {
        self.config.credentials.is_some() && reply.status() == StatusCode::FORBIDDEN
    }

    /// Adds the likely cause to a denial by Consul's ACLs.
    fn explain_denial(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::Denied || self.token.is_some() || self.config.credentials.is_some() {
            return error;
        }
        let text =
            format!("{error}; no ACL token was given: set CONSUL_HTTP_TOKEN, or put it in the URL before the host");
        Error::refused(ErrorKind::Denied, text).with_causes_of(&error)
    }

    fn request(&self, agent: &Agent, call: &Call) -> Request<Full<Bytes>> {
        let mut path = call.path.clone();
        if let Some(datacenter) = &self.config.datacenter {
            let separator = if path.contains('?') { '&' } else { '?' };
            path = format!("{path}{separator}dc={}", encode(datacenter));
        }
        let request = Request::builder().method(&call.method).uri(path).header(HOST, &agent.address);
        let request = request.header(CONTENT_TYPE, "application/json").body(Full::new(call.body.clone()));
        request.expect("BUG: the path is encoded and the address was parsed")
    }
}

fn token_header(token: &str) -> Result<HeaderValue> {
    let mut value =
        HeaderValue::from_str(token).map_err(|_| Error::invalid_config("the ACL token contains invalid characters"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Encodes text for a path or query.
fn encode(text: &str) -> impl fmt::Display + '_ {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC)
}

fn parse<T: DeserializeOwned>(action: &str, reply: &Response<Bytes>) -> Result<T> {
    serde_json::from_slice(reply.body()).map_err(|error| {
        Error::unexpected_reply(format!("{action}: cannot parse the Consul response")).with_source(error)
    })
}

impl Agent {
    fn parse(address: &str) -> Result<Agent> {
        let parse = || {
            let (host, port) = address.rsplit_once(':')?;
            let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
            let port = port.parse().ok()?;
            let address = host_and_port(&host, port);
            if host.is_empty() {
                return None;
            }
            HeaderValue::from_str(&address).ok()?;
            Some(Agent { host, port, address, pool: Arc::new(Pool::new()) })
        };
        parse().ok_or_else(|| Error::invalid_config(format!("invalid address {address}: expected host:port")))
    }
}
