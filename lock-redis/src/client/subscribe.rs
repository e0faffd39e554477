//! Subscribing to the channels of a node.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::{BoxFuture, join};
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority};
use lock_core::{Error, ErrorKind, Result};

use super::connection::Connection;
use super::node::Node;
use super::watch::Channel;

impl Node {
    /// Returns the channel, and subscribes to it if necessary. Channels requested while a `SUBSCRIBE` is in flight
    /// share the next one.
    ///
    /// # Cancel safety
    ///
    /// A channel whose subscription is not confirmed is removed, and its waiters retry.
    pub(crate) fn subscribe<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, Result<Arc<Channel>>> {
        Box::pin(async move { self.connection().await?.channel(channel).await })
    }

    /// Like [`subscribe`](Node::subscribe), and stops the messages of `unwanted` if that channel has become idle.
    pub(crate) fn subscribe_instead_of<'a>(
        &'a self,
        channel: &'a str,
        unwanted: &'a str,
    ) -> BoxFuture<'a, Result<Arc<Channel>>> {
        Box::pin(async move {
            let connection = self.connection().await?;
            if connection.subscriptions.is_idle(unwanted) {
                return Batcher::run(&connection, channel.to_owned(), Priority::Normal).await;
            }
            connection.channel(channel).await
        })
    }
}

impl Connection {
    async fn channel(self: &Arc<Self>, channel: &str) -> Result<Arc<Channel>> {
        match self.subscriptions.find(channel) {
            Some(subscribed) => Ok(subscribed),
            None => Batcher::run(self, channel.to_owned(), Priority::Normal).await,
        }
    }

    /// Subscribes to these channels, and unsubscribes from the idle ones.
    async fn subscribe_batch(&self, channels: &[String]) -> Result<Vec<Result<Arc<Channel>>>> {
        match self.subscribe_to(&self.subscriptions.remove_idle(), channels).await {
            // One forbidden channel makes the server refuse the whole command.
            Err(error) if error.kind() == ErrorKind::Denied && channels.len() > 1 => {
                let mut answers = Vec::with_capacity(channels.len());
                for channel in channels.chunks(1) {
                    answers.push(self.subscribe_to(&[], channel).await.map(|one| one[0].clone()));
                }
                Ok(answers)
            }
            subscribed => Ok(subscribed?.into_iter().map(Ok).collect()),
        }
    }

    async fn subscribe_to(&self, idle: &[String], channels: &[String]) -> Result<Vec<Arc<Channel>>> {
        const ACTION: &str = "subscribing";
        // A message that is not a push would be read as the reply to a call, and shift all later replies. The `1` of a
        // release would then pass for a grant. A caller gets here only if it began before this server was met.
        if !self.has_pushes.load(Ordering::Relaxed) {
            let text = format!("{} is not known to send push messages, so waiters poll from now on", self.server);
            return Err(Error::refused(ErrorKind::Unavailable, text));
        }
        let subscribed: Vec<_> = channels.iter().map(|channel| self.subscriptions.add(channel)).collect();
        // In this order, so that an idle channel that is wanted again ends up subscribed.
        let both = async {
            let (_unsubscribed, confirmed) = join(self.unsubscribe(idle), self.subscribe(channels)).await;
            confirmed
        };
        if let Err(failure) = self.within(ACTION, self.response_timeout, Box::pin(both)).await {
            for channel in channels {
                self.subscriptions.remove(channel);
            }
            return Err(failure.classify(&self.server, ACTION));
        }
        // A release may have been published before the subscription, so earlier waiters must retry.
        for channel in &subscribed {
            channel.notify();
        }
        Ok(subscribed)
    }
}

impl BatchExecutor for Connection {
    type Op = String;
    type Reply = Arc<Channel>;

    fn batcher(&self) -> &Batcher<String, Arc<Channel>> {
        &self.subscribing
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<String, Arc<Channel>>>) {
        let (channels, replies): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|pending| (pending.op, pending.reply)).unzip();
        let answers = self.subscribe_batch(&channels).await.unwrap_or_else(|error| vec![Err(error); channels.len()]);
        for (reply, answer) in replies.into_iter().zip(answers) {
            reply.send(answer);
        }
    }
}
