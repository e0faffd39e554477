//! The steps in the life of a lease, and the state that they share.

pub(crate) mod acquire;
mod batch;
mod claim;
pub(crate) mod convert;
pub(crate) mod passing;
pub(crate) mod plain_read;
pub(crate) mod publish;
mod queue;
pub(crate) mod quorum;
pub(crate) mod realm;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod runs;
pub(crate) mod tokens;
pub(crate) mod wait;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::runtime::PerRuntime;
use lock_core::{Effect, Error, ErrorKind, Result};

use self::batch::Batchers;
use self::queue::Queue;
use self::tokens::Tokens;
use crate::client::Client;
use crate::client::connect::Connector;
use crate::client::connection::Reply;
use crate::client::server::Servers;
use crate::config::RedisConfig;
use crate::layout::keys::Keys;
use crate::layout::record::InfoSuffixCache;

/// What the user was allowed to do when that was last probed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rights {
    Write,
    Read,
    /// As with `+@read`, which has no scripts, or with `%R~*`, under which a script counts as a write.
    ReadWithoutScripts,
}

pub(crate) struct Context {
    pub(crate) rights_at_connect: Rights,
    /// A user who could only read at connect has been allowed to write since.
    is_promoted: AtomicBool,
    pub(crate) config: Arc<RedisConfig>,
    pub(crate) keys: Keys,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) queue: Arc<Queue>,
    /// The batchers of each runtime, with its client.
    batchers: PerRuntime<Batchers>,
    pub(crate) servers: Arc<Servers>,
    must_poll: Arc<AtomicBool>,
    info_suffixes: InfoSuffixCache,
    has_warned_of_token: AtomicBool,
}

impl Context {
    pub(crate) fn new(connector: &Connector) -> Result<Context> {
        let config = connector.config.clone();
        let keys = Keys::new(&config.prefix, config.is_cluster())?;
        let tokens = Arc::new(Tokens::default());
        let queue = Arc::new(Queue::new(&keys));
        let servers = Arc::new(Servers::default());
        let batchers = {
            let servers = servers.clone();
            let connector = connector.clone();
            let keys = keys.clone();
            let tokens = tokens.clone();
            let queue = queue.clone();
            PerRuntime::new(move || {
                Batchers::new(Client::new(&connector, &servers), keys.clone(), tokens.clone(), queue.clone())
            })
        };
        let (info_suffixes, has_warned_of_token) = Default::default();
        Ok(Context {
            rights_at_connect: Rights::Write,
            is_promoted: AtomicBool::new(false),
            config,
            keys,
            tokens,
            queue,
            batchers,
            servers,
            must_poll: connector.must_poll.clone(),
            info_suffixes,
            has_warned_of_token,
        })
    }

    pub(crate) fn rights(&self) -> Rights {
        if self.is_promoted.load(Ordering::Acquire) { Rights::Write } else { self.rights_at_connect }
    }

    /// Notes that the user may write now.
    pub(crate) fn promote(&self) {
        self.is_promoted.store(true, Ordering::Release);
    }

    /// The client of the current runtime.
    pub(crate) fn client(&self) -> Result<Arc<Client>> {
        Ok(self.batchers.get()?.client.clone())
    }

    /// False once any connection has turned out to receive no push messages.
    pub(crate) fn is_notified(&self) -> bool {
        !self.must_poll.load(Ordering::Relaxed)
    }

    /// Counts the replicas that have the write behind `reply`; 0 without `wait`.
    async fn count_replicas(&self, reply: &Reply) -> Result<u32> {
        match self.config.wait {
            0 => Ok(0),
            _ => self.client()?.replicas.count(&reply.connection, self.keys.ack_marker(reply.slot)).await,
        }
    }

    /// Like [`acknowledge`](Context::acknowledge), after a read. A read-only user has no write to confirm.
    async fn acknowledge_read(&self, what: &str, reply: &Reply) -> Result<()> {
        match self.acknowledge(what, reply).await {
            Err(error) if error.kind() == ErrorKind::Denied && self.rights() == Rights::Read => Ok(()),
            acknowledged => acknowledged,
        }
    }

    /// Waits for the replicas after a change. If too few acknowledge it, it may or may not persist.
    async fn acknowledge(&self, what: &str, reply: &Reply) -> Result<()> {
        let RedisConfig { wait, wait_timeout, .. } = *self.config;
        let replicas = self.count_replicas(reply).await?;
        if replicas >= wait {
            return Ok(());
        }
        let server = &reply.connection.endpoint;
        let text = format!("{server}: {replicas} of {wait} replicas acknowledged {what} within {wait_timeout:?}");
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    }
}
