//! [`S3Driver`]: opens `s3:`.

use std::sync::Arc;

use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::config::S3Config;
use crate::store::{S3Store, SURVIVES, backend, connect};

/// Opens a bucket at `s3://BUCKET/PREFIX`.
#[derive(Clone, Copy, Debug, Default)]
pub struct S3Driver;

#[async_trait]
impl Driver for S3Driver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["s3"],
            example: "s3://my-bucket/locks",
            at_best: S3Store::at_best(SURVIVES, false),
            provided: "Amazon S3, or durable=true",
        }
    }

    fn hints(&self) -> DriverHints {
        let mut hints = DriverHints::default();
        hints.opens_lazily = true;
        hints.has_host_and_port = false;
        hints
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(connect(S3Config::from_url(url)?, clock).await?))
    }

    async fn open_existing(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let (bucket, cas) = backend(S3Config::from_url(url)?).await?;
        Ok(Arc::new(S3Store::open_lazy(bucket, cas, clock).await?))
    }
}
