//! [`Subscriptions`]: the channels on which releases are published.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use lock_core::kit::locked;
use redis::{PushInfo, PushKind, Value};
use tokio::sync::watch;

/// The channels that one connection is subscribed to. All its waiters share them.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    channels: HashMap<String, Arc<Channel>>,
    /// The connection has ended.
    closed: bool,
}

/// One channel. Its version rises with each message, except one of the form `@recipient[=content]`, which wakes
/// only that recipient. All channels take their versions from one counter.
#[derive(Debug)]
pub(crate) struct Channel {
    version: watch::Sender<u64>,
    last_used: Mutex<Instant>,
    recipients: Mutex<Recipients>,
}

/// The version and last use of each recipient. A message is kept for a while, because it may arrive before its
/// recipient starts to wait.
#[derive(Debug, Default)]
struct Recipients {
    all: HashMap<Vec<u8>, Recipient>,
    /// The size at which unused ones are next removed.
    prune_at: usize,
}

#[derive(Debug)]
struct Recipient {
    version: watch::Sender<u64>,
    last_used: Instant,
    /// The last content that a message had.
    content: Option<String>,
}

/// How long a message is kept for a recipient that is not waiting.
const MESSAGE_TTL: Duration = Duration::from_secs(2);

/// How long a channel without waiters stays subscribed, so that the next waiter can reuse it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

static VERSIONS: AtomicU64 = AtomicU64::new(0);

fn next_version() -> u64 {
    VERSIONS.fetch_add(1, Ordering::Relaxed) + 1
}

/// A version that every later message or subscription exceeds, on any channel.
pub(crate) fn current_version() -> u64 {
    VERSIONS.load(Ordering::Relaxed)
}

impl Subscriptions {
    pub(crate) fn is_idle(&self, channel: &str) -> bool {
        locked(&self.0).channels.get(channel).is_some_and(Channel::is_idle)
    }

    /// A channel that is subscribed to, or about to be.
    pub(crate) fn find(&self, channel: &str) -> Option<Arc<Channel>> {
        locked(&self.0).channels.get(channel).cloned()
    }

    /// Adds a channel, unless it is there already; the caller subscribes.
    pub(crate) fn add(&self, channel: &str) -> Arc<Channel> {
        let new = || {
            Arc::new(Channel {
                version: watch::Sender::new(next_version()),
                last_used: Mutex::new(Instant::now()),
                recipients: Mutex::default(),
            })
        };
        locked(&self.0).channels.entry(channel.to_owned()).or_insert_with(new).clone()
    }

    /// Removes a channel, and wakes its waiters so that they retry.
    pub(crate) fn remove(&self, channel: &str) {
        if let Some(channel) = locked(&self.0).channels.remove(channel) {
            channel.notify();
        }
    }

    /// Removes the idle channels, and returns their names for the caller to unsubscribe from.
    pub(crate) fn remove_idle(&self) -> Vec<String> {
        locked(&self.0).channels.extract_if(|_, channel| channel.is_idle()).map(|(name, _)| name).collect()
    }

    /// Handles a push message of the server.
    pub(crate) fn on_push(&self, push: &PushInfo) {
        match (&push.kind, &push.data[..]) {
            (PushKind::Message, [Value::BulkString(channel), message @ ..]) => {
                let channel = std::str::from_utf8(channel).ok().and_then(|channel| self.find(channel));
                match (channel, message) {
                    (Some(channel), [Value::BulkString(text)]) if text.starts_with(b"@") => channel.deliver(&text[1..]),
                    (Some(channel), _) => channel.notify(),
                    (None, _) => {}
                }
            }
            (PushKind::Disconnection, _) => self.close(),
            _ => {}
        }
    }

    /// Wakes all waiters, so that they retry.
    pub(crate) fn notify_all(&self) {
        for channel in locked(&self.0).channels.values() {
            channel.notify();
        }
    }

    /// Marks the connection as ended, and wakes all waiters so that they retry.
    pub(crate) fn close(&self) {
        let mut state = locked(&self.0);
        state.closed = true;
        for (_, channel) in state.channels.drain() {
            channel.notify();
        }
    }

    /// Prepares for another attempt to connect, after a refusal that may have closed the connection.
    pub(crate) fn reopen(&self) {
        locked(&self.0).closed = false;
    }

    pub(crate) fn is_closed(&self) -> bool {
        locked(&self.0).closed
    }
}

impl Recipients {
    fn get(&mut self, recipient: &[u8]) -> &mut Recipient {
        let now = Instant::now();
        if self.all.len() >= self.prune_at {
            self.all.retain(|_, known| known.version.receiver_count() > 0 || now - known.last_used < MESSAGE_TTL);
            self.prune_at = 2 * self.all.len() + 64;
        }
        let new = || Recipient { version: watch::Sender::new(0), last_used: now, content: None };
        let known = self.all.entry(recipient.to_owned()).or_insert_with(new);
        known.last_used = now;
        known
    }
}

impl Channel {
    fn is_idle(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) == 1 && locked(&self.last_used).elapsed() > IDLE_TIMEOUT
    }

    /// Changes the version, and wakes the waiters.
    pub(crate) fn notify(&self) {
        // Even without waiters, because a claim between its request and its wait must see the change.
        self.version.send_modify(|version| *version = next_version());
    }

    /// Wakes the recipient that `message` names, and keeps its content.
    fn deliver(&self, message: &[u8]) {
        let mut parts = message.splitn(2, |byte| *byte == b'=');
        let mut recipients = locked(&self.recipients);
        let recipient = recipients.get(parts.next().unwrap_or_default());
        if let Some(content) = parts.next() {
            recipient.content = Some(String::from_utf8_lossy(content).into_owned());
        }
        recipient.version.send_replace(next_version());
    }

    /// The last content that was sent to `recipient`.
    pub(crate) fn content_for(&self, recipient: &str) -> Option<String> {
        locked(&self.recipients).all.get(recipient.as_bytes())?.content.clone()
    }

    /// Waits until the version exceeds `seen`; returns at once if it does already.
    ///
    /// # Cancel safety
    ///
    /// Nothing is lost when the future is dropped.
    pub(crate) async fn changed_since(&self, seen: u64) {
        *locked(&self.last_used) = Instant::now();
        let mut versions = self.version.subscribe();
        // This cannot fail, because `self` keeps the sender alive.
        let _ = versions.wait_for(|version| *version > seen).await;
        *locked(&self.last_used) = Instant::now();
    }

    /// Like [`changed_since`](Channel::changed_since), but a message for `recipient` also ends the wait.
    pub(crate) async fn addressed_since(&self, recipient: &str, seen: u64) {
        let mut versions = locked(&self.recipients).get(recipient.as_bytes()).version.subscribe();
        tokio::select! {
            biased;
            () = self.changed_since(seen) => {}
            () = async { drop(versions.wait_for(|version| *version > seen).await) } => {}
        }
    }
}
