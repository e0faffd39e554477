//! Servers that all cases share, each with a separate prefix.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, LockStore, QuorumDriver, Registry, StoreUrl};
#[cfg(feature = "redis-connection")]
use lock_redis::RedisConfig;
use lock_redis::{RedisDriver, RedisStore};
use lock_testkit::{RedisUser, unique_prefix};

/// A URL to which each case adds its prefix.
pub(crate) struct Shared {
    url: String,
    open: Open,
}

struct Prefix {
    url: String,
    open: Open,
}

/// Opens a store at a URL.
type Open = fn(StoreUrl) -> BoxFuture<'static, lock_core::Result<Arc<dyn LockStore>>>;

fn by_url(url: StoreUrl) -> BoxFuture<'static, lock_core::Result<Arc<dyn LockStore>>> {
    let known = Registry::new().with(RedisDriver).with(QuorumDriver::redlock());
    Box::pin(async move { known.open(&url, &Clock::system()).await })
}

/// Opens a store over an application connection, with the URL's prefix and timeout.
#[cfg(feature = "redis-connection")]
fn over_connection(url: StoreUrl) -> BoxFuture<'static, lock_core::Result<Arc<dyn LockStore>>> {
    Box::pin(async move {
        let all = RedisConfig::from_url(&url)?;
        let server = url.reveal().split('?').next().unwrap_or_default().to_owned();
        let refused = |error: redis::RedisError| lock_core::Error::invalid_config(error.to_string());
        let client = redis::Client::open(server).map_err(refused)?;
        let timeouts = redis::aio::ConnectionManagerConfig::new().set_response_timeout(Some(all.response_timeout));
        let connection = client.get_connection_manager_with_config(timeouts).await;
        let mut config = RedisConfig::default();
        (config.prefix, config.response_timeout) = (all.prefix, all.response_timeout);
        Ok(Arc::new(RedisStore::from_connection(connection.map_err(refused)?, config).await?) as _)
    })
}

impl Shared {
    /// Uses the servers at `url`. `keys` are extra URL parameters, each followed by `&`.
    pub(crate) fn at(url: &str, keys: &str) -> Arc<dyn Factory> {
        Arc::new(Shared { url: format!("{}?{keys}", RedisUser::login(url)), open: by_url })
    }

    /// Uses the server at `url`, which has no ACL users.
    pub(crate) fn without_login(url: &str) -> Arc<dyn Factory> {
        Arc::new(Shared { url: format!("{url}?"), open: by_url })
    }

    /// Uses the server at `url` over application connections.
    #[cfg(feature = "redis-connection")]
    pub(crate) fn over_connection(url: &str) -> Arc<dyn Factory> {
        Arc::new(Shared { url: format!("{}?", RedisUser::login(url)), open: over_connection })
    }
}

#[async_trait]
impl Factory for Shared {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        // Generous, for a busy machine.
        let timeouts = "connect_timeout=30s&response_timeout=30s";
        let url = format!("{}{timeouts}&prefix=lock:{}", self.url, unique_prefix());
        Ok(Arc::new(Prefix { url, open: self.open }))
    }

    /// Long compared with a sync of a shared disk, on which the members of a Redlock wait for each other.
    fn ttl(&self) -> Duration {
        Duration::from_millis(if self.url.starts_with("redlock:") { 3_000 } else { 1_500 })
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        // A quorum adds finding codes to those of its members.
        if self.url.starts_with("redlock:") { &[] } else { RedisStore::FINDING_CODES }
    }
}

#[async_trait]
impl Deployment for Prefix {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok((self.open)(self.url.parse()?).await?)
    }
}
