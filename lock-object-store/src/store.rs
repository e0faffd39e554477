//! [`Bucket`]: the backend, and its guarantees.

use std::time::{Duration, SystemTime};

use lock_cas::{Backend, CasConfig, CasStore, Page, Read, Stamp, Stored, Update, read_pages};
use lock_core::{Clock, Fact, Fault, Faults, Finding, Result, StoreHints, async_trait};

use crate::client::Client;
use crate::config::S3Config;
use crate::retention;

/// The codes of the store's findings, in order.
pub const FINDING_CODES: &[&str] = &["durability", "conditional-writes", "clock", "realm", "lifecycle", "versioning"];

pub(crate) const SURVIVES: Faults = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]);

/// A lock store on the objects under one prefix. [`connect`] opens it.
pub type S3Store = CasStore<Bucket>;

/// The backend of an [`S3Store`], and of the Azure store.
#[derive(Debug)]
pub struct Bucket {
    client: Client,
    /// How far an earlier reply's `Date` may be ahead of a later one's.
    date_error: Duration,
}

/// Connects to the bucket, and creates the store's realm if it has none. A custom endpoint is first tested for
/// conditional writes.
///
/// # Errors
///
/// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for a missing bucket or a server that ignores conditions,
/// [`Denied`](lock_core::ErrorKind::Denied) for a missing privilege, or a failure to reach the server.
///
/// # Cancel safety
///
/// Dropping the future leaves at most the objects `lh-probe` and `lh-realm`.
pub async fn connect(config: S3Config, clock: &Clock) -> Result<S3Store> {
    let (bucket, cas) = backend(config).await?;
    CasStore::open(bucket, cas, clock).await
}

pub(crate) async fn backend(config: S3Config) -> Result<(Bucket, CasConfig)> {
    config.check()?;
    let client = Client::s3(&config).await?;
    let mut cas = CasConfig::new("s3");
    cas.facts.push(durability(&client, "Amazon S3 acknowledges a write after storing it redundantly", config.durable));
    cas.response_timeout = config.response_timeout;
    cas.clock_skew = config.clock_skew;
    Ok(Bucket::configure(client, cas))
}

impl Bucket {
    pub(crate) fn configure(client: Client, mut cas: CasConfig) -> (Bucket, CasConfig) {
        cas.probes_writes = !client.is_vendor;
        (Bucket { client, date_error: cas.clock_resolution + cas.clock_skew }, cas)
    }
}

pub(crate) fn durability(client: &Client, vendor_promise: &str, declared: Option<bool>) -> Fact {
    let fact = if client.is_vendor {
        Fact::documented("durability", vendor_promise)
    } else {
        Fact::unknown(
            "durability",
            "the storage behind a custom endpoint cannot be checked",
            "add durable=true if an acknowledged write survives a crash, a power loss and a failover",
        )
    };
    fact.protects(SURVIVES).declared_durable(declared)
}

/// Tokens start at the server's time in microseconds, so that they keep rising after an object is deleted.
fn stamp(date: SystemTime, ahead: Duration) -> Stamp {
    let floor = date.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default() + ahead;
    Stamp { date: Some(date), token_floor: u64::try_from(floor.as_micros()).unwrap_or_default() }
}

#[async_trait]
impl Backend for Bucket {
    /// The ETag.
    type Version = String;

    async fn read(&self, key: &str) -> Result<Read<String>> {
        let (object, date) = self.client.get(key).await?;
        let stamp = stamp(date, if object.is_some() { Duration::ZERO } else { self.date_error });
        Ok(Read { stored: object.map(|object| Stored::new(object.e_tag, Some(object.text))), stamp })
    }

    async fn write(&self, key: &str, before: Option<&String>, update: &Update) -> Result<Option<(String, Stamp)>> {
        let written = self.client.put(key, before.cloned(), update.body.clone()).await?;
        Ok(written.map(|(e_tag, date)| (e_tag, stamp(date, Duration::ZERO))))
    }

    async fn keys(&self) -> Result<Vec<String>> {
        Ok(read_pages(|cursor| self.list_page(cursor)).await?.into_keys().collect())
    }

    async fn list_page(&self, cursor: Option<String>) -> Result<Page<String>> {
        let (names, next) = self.client.list(cursor).await?;
        Ok(Page::of_keys(names, next))
    }

    fn reset_connections(&self) {
        self.client.transport.reset();
    }

    fn hints(&self) -> StoreHints {
        let mut hints = StoreHints::default();
        hints.bounds_diagnosis = true;
        hints
    }

    async fn diagnose(&self) -> Vec<Finding> {
        retention::diagnose(&self.client).await
    }
}
