//! [`Connection`]: requests on one connection to one server.
//!
//! The server does not reply to a request that the user may not publish, and `async-nats` keeps a request waiting when
//! its connection breaks. Both show only as events, which this type turns into errors of the requests.

use std::future::ready;

use async_nats::{
    Client, ConnectError, ConnectOptions, Event, Message, Request, RequestErrorKind, ServerError, Subscriber,
};
use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::sync::{broadcast, watch};

/// A request that misses its refusal, because more than this many arrive at once, is sent again after a while.
const MAX_UNREAD_REFUSALS: usize = 256;

pub(super) struct Connection {
    client: Client,
    events: Events,
}

/// What a server says about itself.
pub(crate) struct ServerDetails {
    pub(crate) version: String,
    pub(crate) max_payload: usize,
}

impl ServerDetails {
    pub(crate) fn version_numbers(&self) -> Vec<u32> {
        self.version.split(['.', '-', '+']).map_while(|part| part.parse().ok()).collect()
    }
}

#[derive(Clone)]
struct Events {
    server: String,
    /// Why the connection can no longer be used.
    failure: watch::Sender<Option<Error>>,
    /// The subjects that the user was not permitted to publish to.
    refused_publications: broadcast::Sender<String>,
    refused_subscriptions: broadcast::Sender<String>,
}

impl Connection {
    pub(super) async fn open(server: &str, options: ConnectOptions) -> Result<Connection, ConnectError> {
        let events = Events {
            server: server.to_owned(),
            failure: watch::Sender::new(None),
            refused_publications: broadcast::Sender::new(MAX_UNREAD_REFUSALS),
            refused_subscriptions: broadcast::Sender::new(MAX_UNREAD_REFUSALS),
        };
        let listener = events.clone();
        let client = options
            .name("leasehold")
            .request_timeout(None)
            .ignore_discovered_servers()
            // A broken connection is replaced, with the current credentials. Zero would mean no limit.
            .max_reconnects(1)
            .event_callback(move |event| {
                listener.handle(event);
                ready(())
            })
            .connect(format!("nats://{server}"))
            .await?;
        Ok(Connection { client, events })
    }

    pub(super) fn is_open(&self) -> bool {
        self.events.failure.borrow().is_none()
    }

    pub(super) fn server(&self) -> ServerDetails {
        let info = self.client.server_info();
        ServerDetails { version: info.version, max_payload: info.max_payload }
    }

    /// Fails if the server is older than 2.10.23, before which a crash could lose a stream.
    pub(super) fn check_version(&self) -> Result<()> {
        let details = self.server();
        if details.version_numbers() >= vec![2, 10, 23] {
            return Ok(());
        }
        let version = details.version;
        let server = &self.events.server;
        Err(Error::invalid_config(format!("NATS at {server} has version {version:?}; upgrade it to 2.10.23 or later")))
    }

    /// Sends a request and waits for the reply, without a time limit. `effect` is that of a request without a reply.
    pub(super) async fn request(&self, subject: &str, request: Request, effect: Effect) -> Result<Message> {
        let server = &self.events.server;
        // Subscribed before the request is sent, so that its refusal is not missed.
        let refusals = self.events.refused_publications.subscribe();
        let reply = tokio::select! {
            biased;
            reply = self.client.send_request(subject.to_owned(), request) => reply,
            failure = self.failure() => return Err(Error::new(failure.kind(), effect, failure.to_string())),
            () = refusal_of(subject, refusals) => {
                // The refusal may belong to another request on the same subject.
                let text = format!("this NATS user may not publish to {subject}; allow that in its permissions");
                return Err(Error::new(ErrorKind::Denied, effect, text));
            }
        };
        reply.map_err(|error| match error.kind() {
            RequestErrorKind::NoResponders => Error::refused(
                ErrorKind::Unavailable,
                format!(
                    "JetStream at {server} does not answer; it has no leader, or the server was started without -js"
                ),
            ),
            RequestErrorKind::MaxPayloadExceeded => {
                Error::invalid_config(format!("a record is too large for NATS at {server}; raise max_payload to 1MB"))
            }
            _ => Error::new(ErrorKind::Unavailable, effect, format!("a request to NATS at {server} failed: {error}")),
        })
    }

    /// Runs `listen` on a subscription, and fails if that is refused or the connection breaks.
    pub(super) async fn with_subscription<F>(&self, subject: &str, listen: impl FnOnce(Subscriber) -> F) -> Result<()>
    where
        F: Future<Output = Result<()>>,
    {
        let refusals = self.events.refused_subscriptions.subscribe();
        let subscriber = self.client.subscribe(subject.to_owned()).await.map_err(|_| self.events.disconnected())?;
        tokio::select! {
            result = listen(subscriber) => result,
            failure = self.failure() => Err(failure),
            () = refusal_of(subject, refusals) => Err(subscription_denied(subject)),
        }
    }

    async fn failure(&self) -> Error {
        let mut failure = self.events.failure.subscribe();
        let reason = failure.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(|| self.events.disconnected())
    }
}

impl Events {
    fn handle(&self, event: Event) {
        match event {
            Event::Disconnected | Event::Closed => self.fail(self.disconnected()),
            Event::ServerError(ServerError::Other(text)) => self.handle_error(&text),
            _ => {}
        }
    }

    fn handle_error(&self, text: &str) {
        let Some(violation) = text.strip_prefix("Permissions Violation for ") else { return };
        let Some(subject) = violation.split('"').nth(1) else { return };
        // Sending fails only if nobody is waiting.
        if violation.starts_with("Publish") {
            let _ = self.refused_publications.send(subject.to_owned());
        } else if subject.starts_with("_INBOX.") {
            // No reply can arrive on this connection.
            self.fail(subscription_denied("_INBOX.>"));
        } else {
            let _ = self.refused_subscriptions.send(subject.to_owned());
        }
    }

    fn fail(&self, reason: Error) {
        self.failure.send_replace(Some(reason));
    }

    fn disconnected(&self) -> Error {
        Error::refused(ErrorKind::Unavailable, format!("the connection to NATS at {} was lost", self.server))
    }
}

async fn refusal_of(subject: &str, mut refusals: broadcast::Receiver<String>) {
    // The channel cannot close, because the connection has its sender.
    while refusals.recv().await.as_deref() != Ok(subject) {}
}

fn subscription_denied(subject: &str) -> Error {
    let text = format!("this NATS user may not subscribe to {subject}; allow that in its permissions");
    Error::refused(ErrorKind::Denied, text)
}
