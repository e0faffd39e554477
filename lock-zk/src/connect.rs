//! Connecting: the ensemble and its realm are checked before a store is there.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use lock_core::kit::Sessions;
use lock_core::{Clock, Result};
use zookeeper_client::Client;

use crate::acl::node_acls;
use crate::config::ZkConfig;
use crate::ensemble::{
    Ensemble, estimate_standalone_tick, estimate_tick, is_standalone, is_tick_doubtful, read_voters,
};
use crate::error::classify;
use crate::factory::SessionFactory;
use crate::handshake;
use crate::layout::Layout;
use crate::opener::{SessionOpener, retry_unavailable};
use crate::realm::RealmNode;
use crate::server_time::ServerTime;
use crate::store::ZkStore;

impl ZkStore {
    /// Connects and checks the servers and their realm. `clock` timestamps the sessions, and must be the
    /// clock that the locks use.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig),
    /// [`Unavailable`](lock_core::ErrorKind::Unavailable),
    /// [`TimedOut`](lock_core::ErrorKind::TimedOut), [`Denied`](lock_core::ErrorKind::Denied) or
    /// [`Protocol`](lock_core::ErrorKind::Protocol).
    ///
    /// # Cancel safety
    ///
    /// At most, the realm node is created. The next call reuses it.
    pub async fn connect(config: ZkConfig, clock: &Clock) -> Result<ZkStore> {
        let layout = Layout::new(&config.prefix)?;
        let opener = SessionOpener::new(config, clock, RealmNode::new(&layout))?;
        let ensemble = probe(&opener).await?;
        let acls = node_acls(&opener, &layout).await?;
        let (own, base) = (opener.clone(), layout.base().to_owned());
        let prepare = move |client: Client| {
            let (opener, base) = (own.clone(), base.clone());
            async move {
                // Renewals need this request; servers before 3.6 do not have it.
                client.list_ephemerals(&base).await.map_err(|failure| classify("connecting", failure, false))?;
                Ok(opener.realm_node().load_or_create(&client, &base, acls).await?)
            }
        };
        opener.read_retrying(prepare).await?;
        opener.check_one_ensemble().await?;
        let factory = Arc::new(SessionFactory::new(opener.clone(), ensemble.tick, layout.clone(), acls));
        let server_time = ServerTime::new(opener.clone(), layout.sessions_path(), acls);
        Ok(ZkStore {
            layout,
            clock: clock.clone(),
            opener,
            factory,
            sessions: Sessions::new(),
            guarantees: ensemble.guarantees(),
            ensemble,
            acls,
            server_time,
            has_ttl_nodes: Arc::new(AtomicBool::new(true)),
        })
    }
}

/// Learns what it can about the servers. It fails only if no session can be opened.
async fn probe(opener: &SessionOpener) -> Result<Ensemble> {
    let config = opener.config();
    if let Err(error) = opener.reader().await {
        return Err(handshake::explain(error, config).await);
    }
    let longest = retry_unavailable(config.connect_timeout / 2, || opener.longest_session()).await.ok();
    let tick = match config.tick {
        Some(tick) => tick,
        None => probe_tick(opener, longest).await?,
    };
    let voters = opener.read_retrying(read_voters).await.unwrap_or_else(|error| Err(error.to_string()));
    Ok(Ensemble { voters, tick, longest_session: longest, durable: config.durable })
}

async fn probe_tick(opener: &SessionOpener, longest: Option<Duration>) -> Result<Duration> {
    let shortest = retry_unavailable(opener.config().connect_timeout / 2, || opener.shortest_session()).await?;
    let (tick, standalone) = (estimate_tick(shortest, longest), estimate_standalone_tick(shortest, longest));
    if tick != standalone && opener.read_retrying(is_standalone).await.unwrap_or(false) {
        return Ok(standalone);
    }
    if is_tick_doubtful(shortest, longest) {
        tracing::warn!(
            target: lock_core::kit::MISTAKE_TARGET,
        "cannot derive ZooKeeper's tickTime from its session timeouts, and assuming {tick:?} is unsafe if it is \
             more than twice that; set tick= in the URL"
        );
    }
    Ok(tick)
}
