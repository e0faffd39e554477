//! The first call on a connection, which shows whether an agent accepts the certificate and the token.

use std::io;

use hyper::Response;
use hyper::body::Bytes;
use hyper::header::HeaderValue;
use lock_core::{Effect, Error, ErrorExt as _, Result};

use super::call::Call;
use super::connect::{Connection, Connector, SendError};
use super::{Agent, Client, token_header};
use crate::error::{Failure, classify_reply, classify_transport, is_full};

/// A connection and the latest reply on it.
type Exchange = (Connection, Response<Bytes>);

impl Client {
    /// Sends a call over a new connection, with the current token or else the one that worked last.
    pub(super) async fn send_on_new(&self, agent: &Agent, call: &Call) -> Result<Exchange, Failure> {
        let token = self.current_token().await.map_err(Failure::permanent)?;
        let (connection, reply) = self.send_with_token(agent, call, token.as_ref()).await?;
        if self.proves_token(call, &reply) {
            self.accepted_tokens.accept(&agent.address, token);
        } else if self.may_have_expired_token(&reply)
            && let Some(refusal) = classify_reply(call.action, &agent.address, &reply)
        {
            // A refused call has had no effect, so it can be repeated.
            for previous in self.accepted_tokens.fallbacks(&agent.address, &token) {
                let (connection, reply) = self.send_with_token(agent, call, previous.as_ref()).await?;
                if self.proves_token(call, &reply) {
                    self.accepted_tokens.accept_fallback(&agent.address, previous, token.clone(), &refusal.error);
                }
                if !self.may_have_expired_token(&reply) {
                    return Ok((connection, reply));
                }
            }
        }
        Ok((connection, reply))
    }

    /// Returns true if the reply shows that a token from the credentials provider is valid.
    pub(super) fn proves_token(&self, call: &Call, reply: &Response<Bytes>) -> bool {
        self.config.credentials.is_some() && call.checks_token() && reply.status().is_success()
    }

    async fn current_token(&self) -> Result<Option<HeaderValue>> {
        let Some(provider) = &self.config.credentials else { return Ok(self.token.clone()) };
        let credentials = provider.credentials(self.config.connect_timeout).await?;
        token_header(credentials.password()).map(Some)
    }

    /// Sends a call over a new connection, with the current TLS files or else those that worked last.
    async fn send_with_token(
        &self,
        agent: &Agent,
        call: &Call,
        token: Option<&HeaderValue>,
    ) -> Result<Exchange, Failure> {
        let Some(files) = &self.tls else {
            let connection = self.connect(agent, call.action, None, token).await?;
            return self.exchange(agent, connection, call, Effect::Unknown).await;
        };
        // A ping goes first. A full agent can apply a request that arrives with the end of a TLS handshake, and still
        // refuse it.
        let ping = |tls: Connector| async move {
            let connection = self.connect(agent, call.action, Some(&tls), token).await?;
            let pinged = self.exchange(agent, connection, &Call::ping(call.kind, call.action), Effect::None).await?;
            Ok::<_, Failure>((tls, pinged))
        };
        let (tls, (mut connection, reply)) = files.log_in(&agent.address, ping).await?;
        if is_full(&reply) {
            return Ok((connection, reply));
        }
        // A proxy may close the connection after each reply.
        if connection.ready().await.is_none() {
            connection = self.connect(agent, call.action, Some(&tls), token).await?;
        }
        self.exchange(agent, connection, call, Effect::Unknown).await
    }

    async fn connect(
        &self,
        agent: &Agent,
        action: &str,
        tls: Option<&Connector>,
        token: Option<&HeaderValue>,
    ) -> Result<Connection, Failure> {
        let timeout = self.config.connect_timeout;
        let opened = Connection::open(&agent.host, agent.port, timeout, tls, token.cloned());
        match tokio::time::timeout(timeout, opened).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) if error.kind() != io::ErrorKind::TimedOut => {
                Err(classify_transport(action, &agent.address, &error, Effect::None))
            }
            _ => {
                let what = format_args!("connecting to the Consul agent {}", agent.address);
                Err(Failure { error: Error::no_answer(what, timeout, Effect::None), fail_over: true })
            }
        }
    }

    /// Sends a call over a new connection. `effect` is that of a call whose reply is lost.
    async fn exchange(
        &self,
        agent: &Agent,
        mut connection: Connection,
        call: &Call,
        effect: Effect,
    ) -> Result<Exchange, Failure> {
        match connection.send(self.request(agent, call)).await {
            Ok(reply) => Ok((connection, reply)),
            Err(SendError::NotSent) => {
                let closed = match connection.failure().await {
                    Some(error) => io::Error::other(error),
                    None => io::Error::other("the agent closed the connection immediately"),
                };
                Err(classify_transport(call.action, &agent.address, &closed, Effect::None))
            }
            Err(SendError::Broken(error)) => {
                let cause = if error.is_canceled() { connection.failure().await } else { None };
                Err(classify_transport(call.action, &agent.address, &cause.unwrap_or(error), effect))
            }
        }
    }
}
