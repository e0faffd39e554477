//! The Azure Blob Storage store. Each lock is a blob, changed with conditional writes.

mod account;
mod client;
mod config;

use std::sync::Arc;

use lock_cas::{CasConfig, CasStore};
use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

pub use self::config::{AzureConfig, AzureCredentials};
pub use crate::store::{Bucket, FINDING_CODES};
use crate::store::{SURVIVES, durability};

/// A lock store on the blobs under one prefix. [`connect`] opens it.
pub type AzureStore = CasStore<Bucket>;

/// Connects to the container, and creates the store's realm if it has none. A custom endpoint is first tested for
/// conditional writes.
///
/// # Errors
///
/// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for a missing container or unusable credentials,
/// [`Denied`](lock_core::ErrorKind::Denied) for a missing privilege, or a failure to reach the server.
///
/// # Cancel safety
///
/// Dropping the future leaves at most the blobs `lh-probe` and `lh-realm`.
pub async fn connect(config: AzureConfig, clock: &Clock) -> Result<AzureStore> {
    let (container, cas) = backend(config).await?;
    CasStore::open(container, cas, clock).await
}

async fn backend(config: AzureConfig) -> Result<(Bucket, CasConfig)> {
    config.check()?;
    let client = client::build(&config).await?;
    let mut cas = CasConfig::new("azure");
    let promise = "Azure acknowledges a write after storing it redundantly in the primary region";
    cas.facts.push(durability(&client, promise, config.durable));
    cas.response_timeout = config.response_timeout;
    cas.clock_skew = config.clock_skew;
    Ok(Bucket::configure(client, cas))
}

/// Opens a container at `az://CONTAINER/PREFIX`.
#[derive(Clone, Copy, Debug, Default)]
pub struct AzureDriver;

#[async_trait]
impl Driver for AzureDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["az"],
            example: "az://my-container/locks",
            at_best: AzureStore::at_best(SURVIVES, false),
            provided: "Azure, or durable=true",
        }
    }

    fn hints(&self) -> DriverHints {
        let mut hints = DriverHints::default();
        hints.realm_kind = Some("azure");
        hints.opens_lazily = true;
        hints.has_host_and_port = false;
        hints
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(connect(AzureConfig::from_url(url)?, clock).await?))
    }

    async fn open_existing(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let (container, cas) = backend(AzureConfig::from_url(url)?).await?;
        Ok(Arc::new(CasStore::open_lazy(container, cas, clock).await?))
    }
}
