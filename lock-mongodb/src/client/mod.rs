//! [`Client`]: runs commands on the primary, and replaces a pool that has failed.
//!
//! The driver follows a failover by itself. But it keeps the password and certificates with which it was built, takes
//! many seconds to notice dead connections, and forgets a server that has left the replica set. So after a failure or a
//! silence, one call tries a new [`Pool`].

mod errors;
mod handshakes;
mod heartbeat;
mod lookup;
mod pool;
pub(crate) mod reply;
mod topology;
mod write;
mod writer;

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::{LastAccepted, TimeoutHint, example_url, locked};
use lock_core::{Effect, Error, Result, StoreUrl};
use mongodb::BoxFuture;
use mongodb::bson::Document;
use tokio::time::Instant;

pub(crate) use self::errors::is_existing_collection;
use self::lookup::Lookup;
pub(crate) use self::lookup::{now, only_committed};
use self::pool::{Pool, finish_in_task};
pub(crate) use self::topology::{Member, MemberState};
pub(crate) use self::write::{Outcome, Write};
use self::writer::Writer;
use crate::config::Config;

/// A replaced pool stays open until its calls time out, so a slow server would otherwise get many pools at once.
///
/// A pool keeps its password for this long too. If that changes just after connecting, a call that needs a new
/// connection can be denied although the file has the new one.
const MIN_POOL_AGE: Duration = Duration::from_secs(5);
/// The pause after a failed replacement, so that calls that fail together cause only one.
const REPLACEMENT_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Client {
    pub(crate) config: Arc<Config>,
    /// All pools share it, so it is set once any server has answered.
    pub(crate) timeout_hint: TimeoutHint,
    accepted: LastAccepted<StoreUrl>,
    current: Mutex<Current>,
}

struct Current {
    /// It has the pool.
    writer: Arc<Writer>,
    /// The earliest time for a replacement, or `None` during one.
    replaceable_at: Option<Instant>,
    should_be_replaced: bool,
}

impl Client {
    /// Connects and logs in. It must run on the background runtime, where the driver's tasks then stay.
    pub(crate) async fn connect(config: Config, timeout_hint: TimeoutHint) -> Result<Arc<Client>> {
        let config = Arc::new(config);
        let accepted = LastAccepted::default();
        let pool = log_in(&config, &accepted, &timeout_hint).await?;
        let replaceable_at = Some(Instant::now() + MIN_POOL_AGE);
        let current = Current { writer: Writer::new(pool), replaceable_at, should_be_replaced: false };
        Ok(Arc::new(Client { config, timeout_hint, accepted, current: Mutex::new(current) }))
    }

    /// Runs a command that changes nothing.
    pub(crate) fn read(self: &Arc<Self>, command: Document) -> BoxFuture<'_, Result<Document>> {
        Box::pin(self.run(command, Effect::None))
    }

    /// Reads the document with this key, in one query with concurrent reads.
    pub(crate) async fn look_up(self: &Arc<Self>, key: &str) -> Result<Lookup> {
        self.replace_pool_if_due().await;
        self.pool().look_up(key.to_owned()).await.inspect_err(|_| self.reset())
    }

    /// Writes a record if its condition holds. In a burst, it shares a command with concurrent writes.
    pub(crate) async fn write_record(self: &Arc<Self>, write: Write) -> Result<Outcome> {
        self.replace_pool_if_due().await;
        let writer = locked(&self.current).writer.clone();
        writer.write(write).await.inspect_err(|_| self.reset())
    }

    /// Runs a command with the store's write concern.
    pub(crate) fn write(self: &Arc<Self>, command: Document) -> BoxFuture<'_, Result<Document>> {
        Box::pin(self.run(command, Effect::Unknown))
    }

    /// The servers as the driver last saw them. It waits up to `limit` for those that it has not checked yet.
    pub(crate) async fn members(&self, limit: Duration) -> Vec<Member> {
        self.pool().topology.checked_members(limit).await
    }

    /// The primary's reply to the current pool's first `hello`.
    pub(crate) fn hello(&self) -> Document {
        self.pool().hello.clone()
    }

    /// Returns true if a new client with this URL would use a member that runs outside its replica set.
    pub(crate) fn accepts_standalone(&self) -> bool {
        self.pool().topology.accepts_standalone
    }

    /// Makes the next call try a new pool. The old one stays in use until that has opened.
    pub(crate) fn reset(&self) {
        let mut current = locked(&self.current);
        if current.replaceable_at.is_some_and(|earliest| Instant::now() >= earliest) {
            current.should_be_replaced = true;
        }
    }

    fn pool(&self) -> Arc<Pool> {
        locked(&self.current).writer.pool.clone()
    }

    async fn replace_pool_if_due(self: &Arc<Self>) {
        if self.begin_replacement() {
            // After a failure, the old pool may still work, and otherwise reports the reason itself.
            let _ = tokio::spawn(self.clone().replace_pool()).await;
        }
    }

    async fn run(self: &Arc<Self>, command: Document, effect: Effect) -> Result<Document> {
        self.replace_pool_if_due().await;
        let pool = self.pool();
        let call = async move { pool.run(command, effect).await };
        finish_in_task(call, effect).await.inspect_err(|_| self.reset())
    }

    /// Returns true for the one call that must replace the pool.
    fn begin_replacement(&self) -> bool {
        let mut current = locked(&self.current);
        if !current.should_be_replaced {
            return false;
        }
        current.should_be_replaced = false;
        current.replaceable_at = None;
        true
    }

    async fn replace_pool(self: Arc<Self>) {
        let opened = log_in(&self.config, &self.accepted, &self.timeout_hint).await;
        let mut current = locked(&self.current);
        current.replaceable_at = Some(Instant::now() + REPLACEMENT_PAUSE);
        let Ok(pool) = opened else { return };
        // A member that runs alone for maintenance has an outdated copy of the locks.
        if pool.is_standalone() && !current.writer.pool.is_standalone() {
            return;
        }
        current.writer = Writer::new(pool);
        current.replaceable_at = Some(Instant::now() + MIN_POOL_AGE);
    }
}

/// Opens a pool with the current credentials, or else with those that have worked before.
fn log_in<'a>(
    config: &'a Arc<Config>,
    accepted: &'a LastAccepted<StoreUrl>,
    timeout_hint: &'a TimeoutHint,
) -> BoxFuture<'a, Result<Arc<Pool>>> {
    Box::pin(async move {
        let mut url = config.driver_url.clone();
        if let Some(provider) = config.driver_url.credentials() {
            let given = provider.credentials(config.connect_timeout).await?;
            let Some(user) = given.user().or(config.driver_url.user()) else {
                let example = example_url(&url, "USER@HOST/DATABASE");
                return Err(Error::invalid_config(format!("the password needs a user; use {example}")));
            };
            url = url.with_user(user, Some(given.password().to_owned()));
        }
        accepted.log_in(&config.hosts, url, |url| Pool::open(config.clone(), url, timeout_hint.clone())).await
    })
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("config", &self.config).finish_non_exhaustive()
    }
}
