//! Opening a store.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::future::join_all;
use lock_core::runtime::PerRuntime;
use lock_core::{Error, Guarantees, Result};

use crate::config::RedisConfig;
use crate::connections::Connections;
use crate::connector::Connector;
use crate::guarantees::assess;
use crate::keys::Keys;
use crate::sentinel_watch::SentinelWatch;
use crate::server_info::ServerInfo;
use crate::store::RedisStore;
use crate::tokens::Tokens;
use crate::topology::Topology;
use crate::value::InfoSuffixCache;

impl RedisStore {
    /// Connects, reads the server's state, settings and realm, and logs warnings for anything that endangers
    /// locks.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for invalid settings, or a server that is too
    /// old or is a replica; [`Denied`](lock_core::ErrorKind::Denied) for wrong credentials or missing
    /// privileges; [`Unavailable`](lock_core::ErrorKind::Unavailable) or
    /// [`TimedOut`](lock_core::ErrorKind::TimedOut) within the connect timeout.
    ///
    /// # Cancel safety
    ///
    /// At most, the realm key is created. The next call reuses it.
    pub async fn connect(config: RedisConfig) -> Result<RedisStore> {
        config.check()?;
        let connector = Connector::new(&config)?;
        if let Some(tls) = connector.tls() {
            tls.warn();
        }
        RedisStore::over(config, connector).await
    }

    pub(crate) async fn over(config: RedisConfig, connector: Connector) -> Result<RedisStore> {
        let keys = Keys::new(&config.prefix, matches!(config.topology, Topology::Cluster(_)))?;
        let tokens = Arc::new(Tokens::default());
        let connections = {
            let (config, connector, keys, tokens) = (config.clone(), connector.clone(), keys.clone(), tokens.clone());
            Arc::new(PerRuntime::new(move || Connections::new(&config, &connector, &keys, &tokens)))
        };
        let mut store = RedisStore {
            config,
            keys,
            tokens,
            connections,
            guarantees: Guarantees::NONE,
            facts: Vec::new(),
            sentinel_watch: SentinelWatch::default(),
            info_suffixes: InfoSuffixCache::default(),
            has_warned_of_token: AtomicBool::new(false),
            is_background_warm: AtomicBool::new(false),
        };
        let servers = store.query_servers().await?;
        if let Some(replica) = servers.iter().find(|server| server.is_replica) {
            let text = format!("{} is a read-only replica; use the address of its master", replica.name);
            return Err(Error::invalid_config(text));
        }
        store.sentinel_watch.start(&connector)?;
        (store.facts, store.guarantees) = assess(&servers, &store.config);
        for finding in servers.iter().flat_map(|server| server.warnings(&store.config)) {
            tracing::warn!(target: "leasehold", store = "redis", "{finding}");
        }
        let id = store.read_realm(false).await?;
        store.tokens.adopt(&id);
        Ok(store)
    }

    /// Queries all masters. One that is down costs a cluster only the locks of its slots, and promises nothing.
    async fn query_servers(&self) -> Result<Vec<ServerInfo>> {
        let nodes = self.connections()?.router.all().await?;
        let answers = join_all(nodes.iter().map(|node| async move {
            node.connection().await?;
            Ok::<_, Error>(node.server_info().await.ok())
        }))
        .await;
        let is_any_up = answers.iter().any(Result::is_ok);
        let servers = nodes.iter().zip(answers).map(|(node, answer)| match answer {
            Ok(Some(server)) => Ok(server),
            Err(error) if !is_any_up || !error.is_retryable() => Err(error),
            _ => Ok(ServerInfo::parse(node.name(), Vec::new())),
        });
        servers.collect()
    }
}
