//! [`NatsDriver`]: opens `nats:`.

use std::sync::Arc;
use std::time::Duration;

use lock_cas::{CasConfig, CasStore, on_background};
use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::admin::guarantees::{SURVIVES, facts};
use crate::admin::init::init;
use crate::client::Stream;
use crate::config::Config;
use crate::store::Bucket;

/// The codes of the store's findings, in order.
pub const FINDING_CODES: &[&str] = &[
    "storage",
    "persistence",
    "durability",
    "conditional-writes",
    "clock",
    "realm",
    "replicas",
    "failover",
    "capacity",
    "record-size",
    "endpoint",
    "version",
    "creation-time",
];

/// Opens a JetStream key-value bucket at `nats://HOST1,HOST2/BUCKET`.
#[derive(Clone, Copy, Debug, Default)]
pub struct NatsDriver;

#[async_trait]
impl Driver for NatsDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["nats"],
            example: "nats://10.0.0.1,10.0.0.2/locks",
            at_best: CasStore::<Bucket>::at_best(SURVIVES, true),
            provided: "sync_interval always, and durable=true",
        }
    }

    fn hints(&self) -> DriverHints {
        let mut hints = DriverHints::default();
        hints.opens_lazily = true;
        hints.selected_by = "account and bucket";
        hints.tls_parameter = Some("tls=true");
        hints
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let (bucket, config) = probe(url, clock).await?;
        let store = CasStore::open(bucket, config, clock).await?;
        store.backend().protect_realm().await;
        Ok(Arc::new(store))
    }

    async fn open_existing(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let (bucket, config) = probe(url, clock).await?;
        Ok(Arc::new(CasStore::open_lazy(bucket, config, clock).await?))
    }

    fn init_script(&self, url: &StoreUrl) -> Result<Option<String>> {
        Config::from_url(url)?;
        Ok(Some(String::new()))
    }

    async fn init(&self, url: &StoreUrl) -> Result<()> {
        let config = Config::from_url(url)?;
        let stream = Stream::new(&config)?;
        on_background(async move { init(&stream, config.response_timeout).await }).await
    }

    async fn prune(&self, url: &StoreUrl, idle: Option<Duration>) -> Result<Option<u64>> {
        let clock = Clock::system();
        let (bucket, config) = probe(url, &clock).await?;
        let store = CasStore::open_lazy(bucket, config, &clock).await?;
        store.prune(idle.unwrap_or(store.default_idle())).await.map(Some)
    }
}

/// Connects, and derives the guarantees from the bucket's settings.
async fn probe(url: &StoreUrl, clock: &Clock) -> Result<(Bucket, CasConfig)> {
    let config = Config::from_url(url)?;
    let bucket = Bucket::new(Stream::new(&config)?, config.response_timeout);
    let mut cas = CasConfig::new("nats");
    cas.probes_writes = false;
    cas.is_notified = true;
    cas.response_timeout = config.response_timeout;
    cas.clock_resolution = Duration::from_millis(1);
    cas.clock_skew = config.clock_skew;
    cas.prune_after = config.prune_after;
    // A temporary store makes the first read, so that it has the same time limit and retries as any other.
    CasStore::open_lazy(bucket.clone(), cas.clone(), clock).await?;
    cas.facts = facts(bucket.first_config().expect("BUG: opening a store reads a record"), config.durable);
    Ok((bucket, cas))
}
